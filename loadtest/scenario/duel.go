package scenario

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"gamed/client"
	"gamed/games/duel"
	"gamed/internal/part"
	"gamed/internal/wait"
	"gamed/loadtest/check"
	"gamed/loadtest/report"
	"gamed/loadtest/report/measure"
)

// Duel lets players find matches and run around. Each move must count once, nobody may see an enemy, and every match must still tick at the
// end.
func Duel() Scenario {
	return Scenario{
		Name: "duel", Short: "Matches of ten at 20 ticks a second: the time from a tick to the players", Players: 200, Stages: "15s:400",
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			d := &duels{fighters: make([]fighter, max(s.Players, 0)), delays: measure.NewHistogram(), isLocal: s.Nodes != nil}
			r, err := Crowd(ctx, "duel", s, Moves{Enter: d.enter, Turn: d.move, Push: d.push, After: d.after})
			if err == nil {
				r.Ticks = new(d.delays.Latency())
			}
			return r, err
		},
	}
}

type duels struct {
	fighters  []fighter
	teams     sync.Map // player → topic and team
	delays    *measure.Histogram
	isLocal   bool // the nodes have this machine's clock, which is more exact than a client's estimate
	isPlaying atomic.Bool
}

type fighter struct {
	topic         string
	moves, unsure int64 // acknowledged, and without an answer since then
	ticks         atomic.Int64
}

func (d *duels) enter(ctx context.Context, v *Visitor) error {
	var found struct{ Topic, Team string }
	if err := callInto(ctx, v, duel.Lobby, "find", nil, &found); err != nil {
		return err
	}

	d.fighters[v.Number].topic = found.Topic
	view, err := v.Join(ctx, found.Topic)
	if err == nil {
		err = view.Decode(&found)
		d.teams.Store(v.Name, found)
	}
	return err
}

func (d *duels) move(ctx context.Context, v *Visitor) error {
	d.isPlaying.Store(true)
	f := &d.fighters[v.Number]
	var got struct{ Moves int64 }
	if err := callInto(ctx, v, f.topic, "move", part.NewMap().Int("dx", v.Random.Int64N(3)-1).Int("dy", v.Random.Int64N(3)-1),
		&got); err != nil {
		if code, ok := client.CodeOf(err); ok && !report.IsError(string(code)) {
			v.Wrong(check.CallRefused, "move: %v", err)
		}
		f.unsure++
		return err
	}

	if got.Moves <= f.moves || got.Moves > f.moves+f.unsure+1 {
		v.Wrong(check.ReplyWrong, "move %d was counted as %d", f.moves+1, got.Moves)
	}

	f.moves = got.Moves
	f.unsure = 0
	return nil
}

func (d *duels) push(v *Visitor, p client.Push) {
	if p.Event != "tick" {
		return
	}

	if fields := p.Payload.Fields(); d.isPlaying.Load() {
		now := time.Now()
		if !d.isLocal {
			now = v.ServerTime()
		}
		d.delays.Add(now.Sub(time.UnixMicro(fields.Int("at_us"))))
	}

	if d.fighters[v.Number].ticks.Add(1)%10 != 0 { // decoding all would make the generator the bottleneck
		return
	}

	var tick duel.Tick
	if err := p.Payload.Decode(&tick); err != nil {
		v.Wrong(check.EventWrong, "tick: %v", err)
	}

	mine, hasTeam := d.teams.Load(v.Name)
	for _, mate := range tick.Mates {
		if team, ok := d.teams.Load(mate.Name); ok && hasTeam && team != mine {
			v.Wrong(check.EventWrong, "is in %v and sees %s of %v", mine, mate.Name, team)
		}
	}
}

func (d *duels) after(ctx context.Context, all []*Visitor) {
	d.isPlaying.Store(false)
	for i := range d.fighters {
		d.fighters[i].ticks.Store(0)
	}
	end := time.Now().Add(settleFor)
	for _, v := range all {
		if f := &d.fighters[v.Number]; !wait.Within(ctx, time.Until(end), func() bool { return f.ticks.Load() > 1 }) {
			v.Wrong(check.Stalled, "gets no ticks of %s any more", f.topic)
		}
	}
}

// settleFor is how long the end of a scenario waits for what is still on its way.
const settleFor = 20 * time.Second

func callInto(ctx context.Context, v *Visitor, topic, event string, payload, answer any) error {
	p, err := v.Call(ctx, topic, event, payload)
	if err != nil {
		return err
	}
	return p.Decode(answer)
}
