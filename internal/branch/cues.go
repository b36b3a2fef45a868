package branch

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"gamed/internal/part"
	"gamed/protocol"
)

// lead makes a cue of what the game's handler did. The effects from first on are the handler's.
func (r *Room) lead(c *part.Context, first int) {
	out := c.Outcome()
	var q cue
	if out.Changed {
		r.Game = r.RoomPart.Snapshot(nil)
		q.State = r.Game
	}

	own := slices.DeleteFunc(out.Effects[first:], func(e part.Effect) bool { return r.addStep(c, &q, &e) })
	out.Effects = out.Effects[:first+len(own)]
	if out.Changed || len(q.Steps) > 0 {
		r.cue(c, q)
	}
}

// addStep adds an effect to a cue. It returns false if the lead carries the effect out itself.
func (r *Room) addStep(c *part.Context, q *cue, e *part.Effect) bool {
	var s step
	switch cluster, _ := c.Cluster.Island(); {
	case e.Kind == part.EffectBroadcast || e.Kind == part.EffectAnnounce:
		mustFit(r.place, e)
		s.Push = (&push{Event: e.Event, Payload: e.Payload})
		if e.Kind == part.EffectAnnounce {
			s.Push.Outside = &audience{Player: e.Address.Player, Group: e.Group, Except: e.Name, Class: e.Class, Key: e.Key}
		}

	case e.Kind == part.EffectNotify:
		s.Notice, r.NoticeAt = &push{Event: e.Event, Payload: e.Payload}, c.At.UnixNano()
	case e.Kind == part.EffectShare:
		mustFit(r.place, e)
		s.Share = e.Payload
	case e.Kind == part.EffectCollect:
		if _, isRunning := c.Entries.Get(countsTable, e.Name); isRunning {
			return true
		}
		round, isPeek := part.Peeked(e.Name)
		s.Count = &request{ID: newID(c), Round: round, IsPeek: isPeek}
		r.beginCount(c, *s.Count)

	case e.Island != "" && e.Island != cluster:
		s.Question = &question{ID: newID(c), Island: e.Island, To: e.Address, Event: e.Event, Payload: e.Payload}
		r.Questions[s.Question.ID] = openQuestion{Tag: []byte(e.Name), Until: c.At.Add(part.CallTimeout)}
	default:
		return false
	}

	q.Steps = append(q.Steps, s)
	return true
}

// mustFit fails the lead's handler if a branch could not send its push. Otherwise the feed would stop there.
func mustFit(place Place, e *part.Effect) {
	if err := protocol.CheckPayload(e.Payload, len(place.topic(Max))+len(e.Event)); err != nil {
		panic(fmt.Sprintf("game: cannot send %q (%d bytes): %v", e.Event, len(e.Payload), err))
	}
}

// cue adds a cue to the feed of the lead or of a head.
func (r *Room) cue(c *part.Context, q cue) {
	if r.isLead() {
		r.Told = r.members(c)
		r.Audience = r.Told
	}

	for _, s := range q.Steps {
		if len(s.Share) > 0 {
			store(c, lastTable, "share", s.Share)
		}
	}

	q.NoticeAt = r.NoticeAt
	q.Members = r.Audience
	r.Cues.add(c, encode(&q))
	r.Cues.drop(c, len(r.Cues.IDs)-maxChunks)
	c.Changed()
}

// keyframe returns the position from which a follower goes on after a gap.
func (r *Room) keyframe(c *part.Context) int64 {
	if r.Keyframe[1] != r.Cues.end() || len(r.Cues.IDs) == 0 {
		q := cue{IsKeyframe: true, State: r.RoomPart.Snapshot(nil)}
		if value, ok := load[[]byte](c, lastTable, "share"); ok {
			q.Steps = []step{{Share: value}}
		}
		before := r.Cues.end()
		r.cue(c, q)
		r.Keyframe = [2]int64{before, r.Cues.end()}
	}
	return r.Keyframe[0]
}

// follow takes a cue from above.
//
// A follower's clock is set by the notices. An island that gets a question 5 s late is then 5 s behind the lead for the game. So a player
// who joins there gets the same time for it as the others on that island, and no two clocks need to agree.
func (r *Room) follow(c *part.Context, q cue) error {
	if q.IsKeyframe && !r.HasGap {
		return nil
	}

	if len(q.State) > 0 {
		if err := r.restoreGame(q.State); err != nil {
			return refusal{protocol.CodeUnavailable, "this version of the game cannot read the lead's state: " + err.Error()}
		}
		r.Upgrade(c)
	}

	r.Audience = q.Members
	if q.NoticeAt != r.NoticeAt {
		r.NoticeAt, r.Lag = q.NoticeAt, c.At.Sub(time.Unix(0, q.NoticeAt))
	}
	if r.NoticeAt == 0 {
		r.Lag = 0
	}

	r.HasGap = false
	if r.place.isBranch() {
		r.carryOut(c, q)
	} else {
		r.passDown(c, q)
	}
	return nil
}

// passDown gives a cue to a head's branches.
func (r *Room) passDown(c *part.Context, q cue) {
	cluster, _ := c.Cluster.Island()
	hadSteps := len(q.Steps) > 0
	q.Steps = slices.DeleteFunc(q.Steps, func(s step) bool {
		if ask := s.Question; ask != nil && ask.Island == cluster {
			c.Left = 0
			c.Call(ask.To, ask.Event, part.Payload(ask.Payload), questionTag+" "+strconv.FormatInt(ask.ID, 10))
		}
		return s.Question != nil || s.Count != nil && !r.requested(c, cluster, s.Count)
	})

	if hadSteps && len(q.Steps)+len(q.State) == 0 { // such as a page of an export
		return
	}

	if q.IsKeyframe { // the branches have the gap too. They notice it when the feed does not have their position
		r.Cues.drop(c, len(r.Cues.IDs))
		r.Cues.Start = newID(c)
		c.Entries.Delete(lastTable, "share")
	}

	r.cue(c, q)
	if q.IsKeyframe {
		r.Keyframe = [2]int64{r.Cues.Start, r.Cues.end()}
	}
}

// carryOut does for a branch's members what the lead's handler asked for.
func (r *Room) carryOut(c *part.Context, q cue) {
	c.ExpireAfter(keepFor)
	for _, s := range q.Steps {
		switch {
		case s.Push != nil && s.Push.Outside != nil:
			to := s.Push.Outside
			c.Outcome().Effects = append(c.Outcome().Effects, part.Effect{Kind: part.EffectAnnounce, Event: s.Push.Event, Payload: s.Push.Payload,
				Address: part.Address{Player: to.Player}, Group: to.Group, Name: to.Except, Class: to.Class, Key: to.Key})
		case s.Push != nil: // it may be late, like one that a reconnecting member gets
			c.Broadcast(s.Push.Event, r.Replay(c, c.StreamOffset(), s.Push.Event, s.Push.Payload))
		case s.Notice != nil:
			c.Notify(s.Notice.Event, part.Payload(s.Notice.Payload))
		case len(s.Share) > 0:
			c.Share(part.Payload(s.Share))
		case s.Count != nil:
			r.requested(c, c.Me.Topic, s.Count)
		}
	}

	if q.IsKeyframe {
		r.Retell(c, "")
		c.SkipPushes()
	}
}

// keepLocal undoes a follower's handler that did more than concern its own members. The next cue would overwrite what it changed.
func (r *Room) keepLocal(c *part.Context, first int) {
	out := c.Outcome()
	own := slices.DeleteFunc(out.Effects[first:], func(e part.Effect) bool { return e.Kind == part.EffectExpire })
	out.Effects = out.Effects[:first+len(own)]
	isLocal := !out.Changed && !c.Entries.Edited() && !slices.ContainsFunc(own, concernsAll)
	if isLocal {
		return
	}

	why := "only the lead can change a room with branches: call " + r.place.Lead + " on the hub"
	if c.Message == nil {
		panic("game: " + why)
	}
	refuse(c, refusal{protocol.CodeForbidden, why})
}

func concernsAll(e part.Effect) bool {
	isMembers := slices.Contains([]part.EffectKind{part.EffectJoined, part.EffectLeft, part.EffectGroup}, e.Kind)
	return !isMembers && (e.Kind != part.EffectAnnounce || e.Address.Player == "")
}
