package loadtest

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"gamed/client"
	"gamed/loadtest/measure"
	"gamed/protocol"
)

// BankOptions configure a bank scenario. The zero value of a field means its default.
type BankOptions struct {
	Nodes    *Nodes        // the cluster to play on, or
	Addrs    []string      // players' addresses of a cluster that is running already
	At       []string      // nodes that the players start at; default all
	Players  int           // default 200
	Duration time.Duration // how long players deposit, default 15 s; it lasts longer if the kills do
	Pause    time.Duration // mean pause between two deposits of a player, default 40 ms
	Break    time.Duration // mean time between two breaks of a player's connection, default 2 s; below 0: no connection breaks, and no session is abandoned
	Kills    int           // number of nodes to kill and restart, one after the other; needs Nodes
	Settle   time.Duration // how long to wait for each player's last deposit, default 1 min
	Load     Load          // with stages it replaces Duration and Pause

	// Trouble does something to the nodes, instead of Kills. Players deposit until it returns. If it returns an error, the scenario ends.
	Trouble func(context.Context) error
	// Forks says that both sides of a split may have served players. Answers may then contain the balance of either side, but the final
	// sum must be exact.
	Forks bool
	Seed  uint64 // seed of the players' random choices; 0: random
}

// Time limits of a bank scenario.
const (
	wholeLimit   = 60 * time.Second // from a kill until the cluster is whole again
	depositPause = 40 * time.Millisecond
)

// Deposits is the summary of a bank scenario.
type Deposits struct {
	Acknowledged int64 `json:"acknowledged"`
	Repeated     int64 `json:"repeated"` // deposits sent again with the same id, because the outcome was unknown
	Broken       int64 `json:"broken"`   // connections broken by the test
	Left         int64 `json:"left"`     // sessions that the test abandoned without BYE
	Connects     int64 `json:"connects"` // WELCOMEs, including the first ones
	Sessions     int64 `json:"sessions"` // sessions begun
}

// newVault checks the options.
func newVault(o BankOptions) (*vault, error) {
	if o.Players == 0 {
		o.Players = 200
	}
	if o.Pause == 0 {
		o.Pause = depositPause
	}
	if o.Break == 0 {
		o.Break = 2 * time.Second
	}
	s, err := newStage(stage{nodes: o.Nodes, addrs: o.Addrs, duration: o.Duration, settle: o.Settle, trouble: o.Trouble, seed: o.Seed, load: o.Load})
	switch {
	case err != nil:
		return nil, err
	case o.Players < 1 || o.Pause < 0 || o.Kills < 0:
		return nil, errors.New("players, pause and kills: want no negative ones")
	case o.Kills > 0 && (o.Nodes == nil || len(o.Nodes.Alive()) < 2):
		return nil, errors.New("kills: want at least two nodes that the harness started")
	}
	return &vault{stage: s, o: o}, nil
}

// Bank lets players deposit money while connections break, sessions are abandoned and nodes die. A player sends each deposit with the
// same id until it is acknowledged. Bank returns an error when the scenario could not be played. Broken promises are in the report.
func Bank(ctx context.Context, o BankOptions) (*Report, error) {
	v, err := newVault(o)
	if err != nil {
		return nil, fmt.Errorf("bank: %w", err)
	}
	if v.trouble == nil {
		v.trouble = v.kill
	}
	var works []work
	for i := range v.o.Players {
		works = append(works, v.newSaver(i).save)
	}
	if err := v.open(ctx); err != nil {
		return nil, fmt.Errorf("bank: %w", err)
	}
	if err := v.play(ctx, works, func(context.Context) { v.check(ctx) }); err != nil {
		return nil, fmt.Errorf("bank: %w", err)
	}
	r := v.report("bank", len(v.savers))
	rec := v.enter(r)
	rec.Calm = v.o.Break < 0
	v.complete(r, JudgeBank(rec))
	return r, nil
}

// vault is a running bank scenario.
type vault struct {
	stage
	o      BankOptions
	once   bool // deposits have no id, so only the call's ref prevents a second execution
	savers []*saver
	killed []Killed
	hit    [][]*saver // by kill: the players whose connection or account was on the killed node
	stuck  string     // why the cluster did not become whole again
}

func (v *vault) newSaver(i int) *saver {
	s := &saver{vault: v, line: v.newLine(), number: uint64(i), random: v.random(uint64(i)), who: v.load.identify(i, "saver-"+v.run+"-"+strconv.Itoa(i), "")}
	s.rec.Name = s.who.name
	v.savers = append(v.savers, s)
	return s
}

// open logs all players in, so that the first deposits do not wait for that. A player who does not get in tries again with its first deposit.
func (v *vault) open(ctx context.Context) error {
	if err := v.reach(ctx); err != nil {
		return err
	}
	each(v.savers, func(s *saver) {
		if c, err := s.login(ctx); err == nil {
			s.client = c
		}
	})
	return nil
}

// check reads the balance of every account.
func (v *vault) check(ctx context.Context) {
	ctx, stop := context.WithTimeout(ctx, v.settle)
	defer stop()
	each(v.savers, func(s *saver) { s.check(ctx) })
}

// kill kills nodes and restarts them, one after the other. It kills the next one only when every partition has its copy again.
func (v *vault) kill(ctx context.Context) error {
	r := v.random(1 << 40)
	for i := range v.o.Kills {
		if !waitUntil(ctx, time.Now().Add(time.Second+rand64(r, 2*time.Second))) {
			return fmt.Errorf("kill %d: %w", i+1, ctx.Err())
		}
		names := v.nodes.Alive()
		name := names[r.IntN(len(names))]
		affected := v.affected(ctx, name)
		at, err := v.nodes.Kill(name)
		if err != nil {
			return err
		}
		v.killed = append(v.killed, Killed{Node: name, At: at})
		v.hit = append(v.hit, affected)
		if !waitUntil(ctx, time.Now().Add(time.Second+rand64(r, 4*time.Second))) {
			return fmt.Errorf("kill %d: %w", i+1, ctx.Err())
		}
		if err := v.nodes.Start(ctx, name, Extra{}); err != nil {
			return err
		}
		if err := v.nodes.Whole(ctx, wholeLimit); err != nil {
			v.stuck = err.Error()
			return nil
		}
	}
	return nil
}

// affected returns the players whose connection is on the node, or whose account it owns.
func (v *vault) affected(ctx context.Context, name string) []*saver {
	var mu sync.Mutex
	owned := map[*saver]bool{}
	each(v.savers, func(s *saver) {
		owner, _, err := v.nodes.Locate(ctx, "player/"+s.rec.Name)
		mu.Lock()
		defer mu.Unlock()
		owned[s] = err == nil && owner == name
	})
	var out []*saver
	for _, s := range v.savers {
		if at, _ := s.node.Load().(string); owned[s] || at == name {
			out = append(out, s)
		}
	}
	return out
}

// recoveries returns for each affected player the time from the kill until a deposit succeeded that was begun after it.
func (v *vault) recoveries() (took []time.Duration) {
	for i, k := range v.killed {
		for _, s := range v.hit[i] {
			took = append(took, s.rec.Served(k.At))
		}
	}
	return took
}

// enter adds the summary to a report and returns the record for the judge.
func (v *vault) enter(r *Report) *BankRecord {
	rec := &BankRecord{Stuck: v.stuck, Forks: v.o.Forks, Died: v.died(), Recovered: v.recoveries()}
	sum := &Deposits{}
	for _, s := range v.savers {
		rec.Savers = append(rec.Savers, &s.rec)
		sum.Acknowledged += int64(len(s.rec.Deposits))
		sum.Repeated += s.repeated
		sum.Broken += s.line.ended[endClosed].Load()
		sum.Left += s.left
		sum.Connects += s.rec.Connects
		sum.Sessions += s.rec.Sessions
	}
	if len(v.killed) > 0 {
		recovery := measure.NewHistogram()
		for _, d := range rec.Recovered {
			recovery.Add(d)
		}
		all := recovery.Latency()
		r.Recovery = &all
	}
	r.Deposits, r.Killed, r.Savers = sum, v.killed, rec.Savers
	return rec
}

// outcome is the code of a call for the record.
func outcome(err error) string {
	if err == nil {
		return string(protocol.CodeOK)
	}
	if code, known := client.CodeOf(err); known {
		return string(code)
	}
	return unknown
}
