package player

import (
	"gamed/internal/shard"
)

// step is the work of one feature at the end of a message. It runs for every message, so it must return at once if it has nothing to do.
type step func(*Entity, *shard.Worker)

// beforeCommit has the steps that may still change the state or write to the client. Those that can close parts come first, so that views
// and derived pushes show the result.
var beforeCommit = []step{
	(*Entity).CloseIfAsked,
	continueAccount,
	(*Entity).closePartsIfEnded,
	continueRoomChecks,
	(*Entity).sendDueViews,
	(*Entity).sendDerivedPushes,
	updatePlays,
	trimHistoryIfDue,
}

// afterCommit has the steps that run when the message's change and output are in the outbox. They must not add to either.
var afterCommit = []step{
	trackTallies,
	scheduleSessionTimers,
}

func continueAccount(p *Entity, w *shard.Worker) {
	if p.account != nil {
		p.account.AfterMessage(w)
	}
}

func continueRoomChecks(p *Entity, w *shard.Worker) {
	if p.roomChecks != nil {
		p.roomChecks.AfterMessage(w)
	}
}

func trackTallies(p *Entity, _ *shard.Worker) { p.local.Recorder.Track(&p.Runtime, &p.contributions) }

func scheduleSessionTimers(p *Entity, w *shard.Worker) {
	if p.session != nil {
		p.session.offsetQuery.Schedule(w)
	}
	if at, ok := p.nextSessionDeadline(); ok {
		w.WakeAt(at)
	}
}
