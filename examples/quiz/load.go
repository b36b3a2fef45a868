package main

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"

	"gamed/client"
	"gamed/loadtest"
	"gamed/protocol"
)

// fullHouse puts all bots of a process into one room. They compare its counts, points and ranks with the answers that it has acknowledged.
var fullHouse = loadtest.Scenario{Name: "crowd", Help: "play a match and a rematch, and check all results",
	Players: 5000, Stages: "90s:5000",
	Play: (&ledger{answers: map[string]map[string]int{}, views: map[string]view{}, totals: map[string]map[int32]int{}}).play}

// ledger is what the bots have seen. All its maps are by round.
type ledger struct {
	mu      sync.Mutex
	players []string
	answers map[string]map[string]int // the acknowledged choice of each player
	views   map[string]view           // the view with the round's leaderboard
	totals  map[string]map[int32]int  // how many players should have each number of points
}

// bot is what one player has received. The ledger's mutex guards it.
type bot struct {
	view   view
	scores map[string]score
}

func (l *ledger) locked(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (l *ledger) play(ctx context.Context, p *loadtest.Player) error {
	topic := "quiz:" + p.Group(math.MaxInt32)
	b := &bot{scores: map[string]score{}}
	if err := p.Login(ctx, l.callbacks(p, b)); err != nil {
		return err
	}
	if _, err := p.Join(ctx, topic); err != nil {
		return err
	}

	var isHost bool
	l.locked(func() {
		isHost = len(l.players) == 0
		l.players = append(l.players, p.Name)
	})

	var now, last view
	for turn := range p.Turns(ctx) {
		l.locked(func() { now = b.view })
		switch {
		case isHost && (now.Phase == waiting || now.Phase == over):
			p.Cast(turn, topic, "start", nil, protocol.CodeConflict)
		case now.Phase == asking && now.Round != last.Round:
			last = now
			in := answer{Round: now.Round, Choice: p.Random.IntN(choices)}
			if _, err := p.Call(turn, topic, "answer", in, protocol.CodeTooLate); err == nil {
				l.locked(func() { l.answers[in.Round][p.Name] = in.Choice })
			}
		}
	}

	if isHost {
		l.locked(func() { l.checkViews(p) })
	}
	l.locked(func() { l.checkScores(p, b) })
	return nil
}

func (l *ledger) callbacks(p *loadtest.Player, b *bot) client.Options {
	onPush := func(push client.Push) {
		var got score
		if push.Event == string(scorePush) && p.Check("pushes decode", push.Payload.Decode(&got) == nil, "%s", push.Payload) {
			l.locked(func() { b.scores[got.Round] = got })
		}
	}
	onSync := func(change client.Sync) {
		var got view
		p.Check("views decode", change.State.Decode(&got) == nil, "%s", change.State)
		l.locked(func() {
			b.view = got
			if l.answers[got.Round] == nil {
				l.answers[got.Round] = map[string]int{}
			}
			if got.Phase == showing || got.Phase == over {
				l.views[got.Round] = got
			}
		})
	}
	return client.Options{OnPush: onPush, OnSync: onSync}
}

func (l *ledger) checkViews(p *loadtest.Player) {
	p.Check("a rematch was played", len(l.views) > len(questions), "only %d questions have closed: lengthen --stages", len(l.views))
	for round, v := range l.views {
		var want [choices]int64
		for _, choice := range l.answers[round] {
			want[choice]++
		}
		got := v.Results[len(v.Results)-1].Counts
		p.Check("counts are exact", got == want, "round %s has %v, want %v", round, got, want)
		p.Check("most answers count", 2*len(l.answers[round]) > len(l.players), "round %s has only %v", round, got)

		p.Check("the leaderboard is full", len(v.Best) == min(boardSize, len(l.players)), "round %s has %v", round, v.Best)
		for i, line := range v.Best {
			want := l.score(round, line.Player)
			p.Check("the leaderboard is exact", line.Score == want.Points && want.Rank <= i+1, "line %d is %+v, want %+v", i+1, line, want)
		}
	}
}

func (l *ledger) checkScores(p *loadtest.Player, b *bot) {
	p.Check("scores arrive", len(b.scores) > 0, "%s has got none", p.Name)
	for _, round := range slices.Sorted(maps.Keys(b.scores)) {
		if _, isShown := l.views[round]; isShown { // the last score may have overtaken its view
			want := l.score(round, p.Name)
			p.Check("points and ranks are exact", b.scores[round] == want, "%s has %+v, want %+v", p.Name, b.scores[round], want)
		}
	}
}

// score returns the score that a player should have after a round.
func (l *ledger) score(round, player string) score {
	if l.totals[round] == nil {
		l.totals[round] = map[int32]int{}
		for _, other := range l.players {
			l.totals[round][l.points(round, other)]++
		}
	}

	want := score{Round: round, Points: l.points(round, player), Rank: 1}
	for points, players := range l.totals[round] {
		if points > want.Points {
			want.Rank += players
		}
	}
	return want
}

func (l *ledger) points(round, player string) (points int32) {
	for i, r := range l.views[round].Results {
		if choice, ok := l.answers[r.Round][player]; ok && choice == questions[i].Correct {
			points += questions[i].Points
		}
	}
	return points
}
