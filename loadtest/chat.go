package loadtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

// ChatOptions configure a chat scenario. The zero value of a field means its default.
type ChatOptions struct {
	Nodes    *Nodes        // the cluster to play on, or
	Addrs    []string      // players' addresses of a cluster that is running already
	Rooms    int           // default 8
	Members  int           // members of each room, default 6
	Slow     int           // further members of each room who stop reading
	Duration time.Duration // how long players talk, default 15 s
	Pause    time.Duration // mean pause between a player's words, default 1.5 s; with a shorter one a room's history may be too short
	Settle   time.Duration // how long to wait for the last words, default 1 min
	Load     Load          // with stages it replaces Duration and Pause

	// Trouble does something to the nodes. Players talk until it returns. If it returns an error, the scenario ends.
	Trouble func(context.Context) error
	// Forks returns the times in which both sides of a split may have served players. A merge may drop words from these times. It is
	// called after the talk. nil: there were none.
	Forks func() []Span

	Seed uint64 // seed of the players' random choices; 0: random
}

// wordPause is the default mean pause between two words of a player.
const wordPause = 1500 * time.Millisecond

// Words is the summary of a chat scenario.
type Words struct {
	Slow  int64 `json:"slow_closed,omitempty"` // how often the server closed the connection of a member who did not read
	Said  int64 `json:"said"`                  // acknowledged words
	Heard int64 `json:"heard"`                 // pushes received by all members
}

// newParty checks the options.
func newParty(o ChatOptions) (*party, error) {
	if o.Rooms == 0 {
		o.Rooms = 8
	}
	if o.Members == 0 {
		o.Members = 6
	}
	if o.Pause == 0 {
		o.Pause = wordPause
	}
	s, err := newStage(stage{nodes: o.Nodes, addrs: o.Addrs, duration: o.Duration, settle: o.Settle, trouble: o.Trouble, seed: o.Seed, load: o.Load})
	switch {
	case err != nil:
		return nil, err
	case o.Rooms < 1 || o.Members < 1 || o.Pause < 0:
		return nil, errors.New("rooms, members and pause: want no negative ones")
	}
	return &party{stage: s, o: o, members: map[string][]*talker{}}, nil
}

// Chat lets players say numbered words in rooms while something happens to the nodes. It returns an error when the scenario could not be
// played. Broken promises are in the report.
func Chat(ctx context.Context, o ChatOptions) (*Report, error) {
	c, err := newParty(o)
	if err != nil {
		return nil, fmt.Errorf("chat: %w", err)
	}
	var works []work
	for i := range c.o.Rooms * c.o.Members {
		works = append(works, c.newTalker(i).talk)
	}
	for i := range c.o.Rooms * c.o.Slow {
		works = append(works, c.drowse(i))
	}
	if err := c.open(ctx); err != nil {
		return nil, fmt.Errorf("chat: %w", err)
	}
	err = c.play(ctx, works, c.hearOut)
	c.close()
	if err != nil {
		return nil, fmt.Errorf("chat: %w", err)
	}
	r := c.report("chat", len(c.talkers))
	c.complete(r, JudgeChat(c.enter(r)))
	return r, nil
}

// party is a running chat scenario.
type party struct {
	stage
	o       ChatOptions
	talkers []*talker
	members map[string][]*talker // by room

	slowClosed atomic.Int64
}

func (c *party) newTalker(i int) *talker {
	t := &talker{party: c, line: c.newLine(), number: uint64(i), random: c.random(uint64(i)), fresh: make(chan struct{}, 1)}
	t.who = c.load.identify(i, "talker-"+c.run+"-"+strconv.Itoa(i), "")
	t.rec = TalkerRecord{Name: t.who.name, Room: "chat:party-" + c.run + "-" + strconv.Itoa(i%c.o.Rooms)}
	c.talkers = append(c.talkers, t)
	c.members[t.rec.Room] = append(c.members[t.rec.Room], t)
	return t
}

// open lets all players join. close lets them leave.
func (c *party) open(ctx context.Context) error {
	if err := c.reach(ctx); err != nil {
		return err
	}
	ctx, stop := context.WithTimeout(ctx, settleLimit)
	defer stop()
	each(c.talkers, func(t *talker) { t.enter(ctx) })
	return nil
}

func (c *party) close() { each(c.talkers, func(t *talker) { t.leave() }) }

// hearOut waits until every member has heard the last word of every other member in the room, but not for ever.
func (c *party) hearOut(ctx context.Context) {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for ctx.Err() == nil {
		if !slices.ContainsFunc(c.talkers, func(t *talker) bool { return !t.heardAll() }) {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// enter adds the summary to a report and returns the record for the judge.
func (c *party) enter(r *Report) *ChatRecord {
	rec, sum := &ChatRecord{Died: c.died()}, &Words{Slow: c.slowClosed.Load()}
	for _, t := range c.talkers {
		t.mu.Lock()
		one := t.rec
		t.mu.Unlock()
		rec.Talkers = append(rec.Talkers, &one)
		for _, s := range one.Said {
			if s.Acknowledged {
				sum.Said++
			}
		}
		sum.Heard += int64(len(one.Heard))
	}
	if c.o.Forks != nil {
		rec.Forks = c.o.Forks()
	}
	r.Words = sum
	return rec
}
