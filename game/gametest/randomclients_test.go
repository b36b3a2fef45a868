package gametest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/games"
	"gamed/internal/base/budget"
	"gamed/internal/cli/catalog"
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/protocol"
)

// event is something that a client can send to a game. The events come from the games' own descriptions, so a new one is tried too.
type event struct {
	game, name string
	payload    reflect.Type // nil: unknown or empty
}

func allEvents() (all []event) {
	for _, g := range catalog.Of(games.All()...) {
		types := map[string]reflect.Type{"join": nil, "leave": nil, delta.Event: nil, strings.Repeat("\x01", 32): nil}
		for _, id := range []string{"", "a"} {
			if g.TopicExists(id) {
				api := part.APIOf(&g, id)
				types["join"] = api.Join
				for name, call := range api.Calls {
					types[name] = call.In
				}
			}
		}
		for _, name := range slices.Sorted(maps.Keys(types)) {
			all = append(all, event{game: g.Name, name: name, payload: types[name]})
		}
	}
	return all
}

// The choices that make a habit. Those that occur twice are twice as likely.
var (
	places   = []string{"the game", "a shared room", "a shared room", "an own room", "invented rooms", "the lobby's room"}
	contents = []string{"short", "short", "long", "garbage"}
	framings = []string{"call", "call", "call", "call", "cast", "retry", "reserved ref", "rate limited", "resume", "new session", "bye",
		"new name", "visitor"}
)

// habit is one kind of thing that the clients of a run do again and again.
type habit struct {
	event
	place, content, framing string
	joinsFirst              bool
}

func (h habit) String() string {
	return fmt.Sprintf("%s %.12q in %s (%s, %s, joined: %t)", h.game, h.name, h.place, h.content, h.framing, h.joinsFirst)
}

func choose[T any](random *rand.Rand, list []T) T { return list[random.IntN(len(list))] }

// randomHabits returns up to four habits, of which the first has this event. Most others are of the same game.
func randomHabits(random *rand.Rand, first event, all []event) (habits []habit) {
	ofGame := slices.DeleteFunc(slices.Clone(all), func(e event) bool { return e.game != first.game })
	for e := first; len(habits) == 0 || len(habits) < 4 && random.IntN(2) == 0; e = choose(random, choose(random, [][]event{all, ofGame})) {
		habits = append(habits, habit{event: e, place: choose(random, places), content: choose(random, contents),
			framing: choose(random, framings), joinsFirst: random.IntN(4) > 0})
	}
	return habits
}

const (
	crowdSize  = 40
	crowdLimit = 4 << 20 // bytes; about a 75th of 256 MiB, as the crowd is of the 3,000 sockets that one address may have

	// A client takes a new name about every 5 s. For 3,000 sockets that is the 600 connections a second that three nodes allow one address.
	framesPerName = 50
)

// crowd is a node with a memory budget, and clients that follow random habits.
type crowd struct {
	*World
	random    *rand.Rand
	memory    *budget.Budget
	clients   []*Player
	habits    []habit
	role      string
	addresses int
	found     map[*Player]string // the topic that a lobby has named last
	serial    int
	base      int // the heap without the clients, in bytes
}

func newCrowd(t *testing.T, random *rand.Rand, habits []habit, addresses int) *crowd {
	c := &crowd{World: New(t, games.All()...), random: random, memory: budget.New(crowdLimit), habits: habits, found: map[*Player]string{}}
	for _, deps := range []*entity.Deps{&c.playerDeps.Deps, &c.roomDeps.Deps} {
		deps.Memory = c.memory
		deps.Audit, deps.OnSymptom, deps.WatchHandler = nil, func(entity.Symptom) {}, nil // these take memory that no server needs
	}

	question := object{"text": "?", "choices": []string{"a", "b"}, "answer": 0, "seconds": 20}
	c.Player("host").OK("trivia:shared-0", "open", object{"questions": []object{question}, "prize": 0, "pages": true})
	c.base = c.heapOfNode()

	c.role, c.addresses = choose(random, []string{"", "", part.GuestRole}), addresses
	for i := range crowdSize {
		p := c.newClient(fmt.Sprint("eve-", i), i, "")
		p.Resume()
		p.Call("bank:", "deposit", object{"amount": 1_000_000})
		p.SetRole(c.role)
		c.clients = append(c.clients, p)
	}
	return c
}

// newClient returns a player at the address of the client with index i. It has not logged in yet.
func (c *crowd) newClient(name string, i int, role string) *Player {
	p := c.addPlayer(name)
	p.role = role
	p.mirrors = nil // they would count as the node's memory
	p.SetNetwork(netip.AddrFrom4([4]byte{192, 0, 2, byte(i % c.addresses)}))
	return p
}

// logIn connects a client if necessary, and reports whether it has a socket.
func (c *crowd) logIn(p *Player) bool {
	if p.session != "" || c.memory.Level() < budget.Shedding { // otherwise the listener rejects the login
		p.Resume()
	}
	return p.conn != 0
}

// play lets each client send ten frames a second. A census follows each second.
func (c *crowd) play(d time.Duration) {
	for range d / time.Second {
		for range 10 {
			for i, p := range c.clients {
				c.act(i, p, choose(c.random, c.habits))
			}
			c.Advance(time.Second / 10)
		}
		c.takeCensus()
	}
}

func (c *crowd) act(i int, p *Player, h habit) {
	if !c.logIn(p) {
		return
	}

	c.serial++
	topic := h.game + ":"
	switch h.place {
	case "a shared room":
		topic += fmt.Sprint("shared-", i/20)
	case "an own room":
		topic += p.name
	case "invented rooms":
		topic += fmt.Sprintf("%050d", c.serial)
	case "the lobby's room":
		if !strings.HasPrefix(c.found[p], topic) || c.random.IntN(50) == 0 {
			c.found[p] = new(p.Start(topic, "find", nil).payload.Fields()).Text("topic")
		}
		topic = max(topic, c.found[p])
	}
	c.joinIfHabit(p, topic, h)
	if h.framing == "visitor" { // the client stays silent, and a throwaway player of its address makes the call
		p = c.newClient(fmt.Sprint("visitor-", c.serial), i, c.role)
		defer c.forget(p)
		if !c.logIn(p) {
			return
		}
		c.joinIfHabit(p, topic, h)
	}

	p.lastRef++
	ref := p.lastRef
	switch h.framing {
	case "cast":
		ref = 0
	case "retry":
		ref = 1 + c.random.Uint64N(ref)
	case "reserved ref":
		ref = c.random.Uint64()
	case "rate limited": // the gateway reports the calls that it has rejected
		p.sendToEntity(envelope.NewFrames(p.entityKey(), p.conn, wire.AppendReplyError(nil, ref, protocol.CodeBusy, "", 1)))
		return
	}
	_ = p.enqueueCall(ref, topic, h.name, c.randomPayload(h)) // the listener rejects it too
	c.runUntilIdle()

	switch h.framing {
	case "resume":
		p.Drop()
	case "new session":
		p.Drop()
		p.session = ""
	case "bye", "visitor":
		p.End()
		p.session = ""
	case "new name":
		p.End()
		p.session = ""
		if c.random.IntN(framesPerName) == 0 {
			c.forget(p)
			c.clients[i] = c.newClient(fmt.Sprint("eve-", i, "-", c.serial), i, c.role)
		}
	}
}

func (c *crowd) joinIfHabit(p *Player, topic string, h habit) {
	if _, isMember := c.streams[topic][p.conn]; h.joinsFirst && !isMember {
		p.Start(topic, "join", nil)
	}
}

// forget frees the memory of a client that will not return.
func (c *crowd) forget(p *Player) {
	delete(c.players, p.login)
	delete(c.lastLogins, p.name)
	delete(c.found, p)
}

func (c *crowd) randomPayload(h habit) any {
	if h.content == "garbage" {
		return object{c.randomText(h): []any{c.randomText(h), c.serial}}
	}
	if h.payload == nil || h.payload.Kind() != reflect.Struct {
		return nil
	}

	v := reflect.New(h.payload).Elem()
	c.fill(v, h, 3)
	return v.Interface()
}

func (c *crowd) randomText(h habit) string {
	if h.content != "short" {
		return fmt.Sprintf("%0*d", choose(c.random, []int{60, 2000}), c.serial)
	}
	return choose(c.random, []string{choose(c.random, c.clients).name, fmt.Sprint("n", c.serial)})
}

// fill sets most fields of v to small numbers and random texts.
func (c *crowd) fill(v reflect.Value, h habit, depth int) {
	switch kind := v.Kind(); {
	case !v.CanSet() || depth == 0 || v.Type() == reflect.TypeFor[game.Payload]():
	case kind == reflect.String:
		v.SetString(c.randomText(h))
	case kind == reflect.Bool:
		v.SetBool(c.random.IntN(2) == 0)
	case v.CanInt():
		v.SetInt(c.random.Int64N(4))
	case v.CanFloat():
		v.SetFloat(c.random.Float64())
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		c.fill(v.Index(0), h, depth-1)
		c.fill(v.Index(1), h, depth-1)
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			if c.random.IntN(8) > 0 {
				c.fill(field, h, depth-1)
			}
		}
	}
}

// takeCensus does what a node's sweep does, and returns the bytes that all addresses are charged. Memory that is counted for no address
// gets nobody limited.
func (c *crowd) takeCensus() (charged int) {
	c.evictIdle()

	var census budget.Census
	c.playerDeps.CountEvicted(c.Now(), func(uint16) bool { return true }, &census)
	c.worker.EachEntity(func(key string, e shard.Entity) bool {
		if p, isPlayer := e.(*player.Entity); isPlayer && p.HasHistoryToTrim(c.Now()) {
			c.worker.Worker.WithEntity(key, func(shard.Entity) { p.TrimHistory(c.worker.Worker) })
		}
		e.(interface {
			CountMemory(*shard.Worker, *budget.Census)
		}).CountMemory(c.worker.Worker, &census)
		return true
	})
	for _, address := range c.memory.SetCensus(&census).Addresses {
		charged += int(address.Bytes)
	}
	return charged
}

// evictIdle evicts what a node evicts from 50 % on. A World has no lease, so Worker.EvictEarly would do nothing.
func (c *crowd) evictIdle() {
	w := c.worker.Worker
	c.worker.EachEntity(func(key string, _ shard.Entity) bool {
		w.WithEntity(key, func(e shard.Entity) {
			if e.(shard.EarlyEvicter).CanEvictEarly(w) {
				w.Evict()
			}
		})
		return true
	})
}

// heapOfNode returns the live heap of the owner of all entities, or that of their copy if it is larger. It frees the clients' own memory.
func (c *crowd) heapOfNode() int {
	for _, p := range c.players {
		p.unreadPushes = nil
		p.lastPushes, p.lastReplies = map[string]game.Payload{}, map[string]game.Payload{}
		p.calls, p.offsets = map[uint64]*Pending{}, map[string]uint64{"": p.offsets[""]}
	}
	c.queue = nil
	c.local.Shrink()
	owner := heap()

	var copies []state.Packed
	c.worker.EachEntity(func(_ string, e shard.Entity) bool {
		var whole state.Change
		e.SnapshotCommitted(&whole)
		copies = append(copies, state.Packed{})
		if err := copies[len(copies)-1].Apply(whole.Append(nil)); err != nil {
			c.tb.Fatal(err)
		}
		return true
	})
	ofCopy := heap() - owner
	runtime.KeepAlive(copies)
	return max(owner, c.base+ofCopy)
}

// measure returns what the average session holds and is charged, in bytes.
func (c *crowd) measure() (held, charged int) {
	c.takeCensus() // the next one has the players' shares of the rooms
	return (c.heapOfNode() - c.base) / crowdSize, c.takeCensus() / crowdSize
}

// TestRandomClients_StayWithinBudget has no list of attacks. In each run, all clients repeat a few random habits. First memory is ample,
// and then it is so short that the budget must stop them. In the full tier, every event of the built-in games leads several runs.
func TestRandomClients_StayWithinBudget(t *testing.T) {
	all := allEvents()
	order := rand.New(rand.NewPCG(tier.Seed(t), 0)).Perm(len(all))
	for run := range tier.Pick(6, 12, 5*len(all)) {
		random := rand.New(rand.NewPCG(tier.Seed(t), uint64(run+1)))
		habits := randomHabits(random, all[order[run%len(all)]], all)

		// A large address has ceilings from 60 % on. Others may not grow beyond the allowance from 85 % on, and have a history besides.
		t.Run(fmt.Sprint(run, " from one address"), func(t *testing.T) { newCrowd(t, random, habits, 1).check(62, budget.Allowance/2) })
		t.Run(fmt.Sprint(run, " from twenty"), func(t *testing.T) { newCrowd(t, random, habits, 20).check(86, budget.Allowance) })
	}
}

// Few seeds have this habit: silent members keep rooms in memory that throwaway players of their address fill.
func TestRandomClients_PayForRoomsThatVisitorsFill(t *testing.T) {
	all := allEvents()
	say := all[slices.IndexFunc(all, func(e event) bool { return e.game == "chat" && e.name == "say" })]
	habits := []habit{{event: say, place: "an own room", content: "long", framing: "visitor", joinsFirst: true}}
	newCrowd(t, rand.New(rand.NewPCG(tier.Seed(t), 0)), habits, 1).check(62, budget.Allowance/2)
}

// Few seeds have this habit either: each player opens a match and says BYE, and the match waits for it.
func TestRandomClients_PayForRoomsThatTheyLeave(t *testing.T) {
	habits := []habit{{game: "duel", name: "strike", place: "the lobby's room", content: "short", framing: "new name", joinsFirst: true}}
	newCrowd(t, rand.New(rand.NewPCG(tier.Seed(t), 0)), habits, 1).check(62, budget.Allowance/2)
}

// check lets the clients play while the node uses this percentage of its limit. slack is how many bytes the average session may then be
// charged beyond the allowance, or beyond its earlier size. A call that passes may still open a room, and a room may push.
func (c *crowd) check(percent uint64, slack int) {
	measure := func(after time.Duration) (held, charged int) {
		c.play(after)
		held, charged = c.measure()
		if held > 2*charged+4<<10 {
			c.tb.Errorf("a session holds %d KiB, and is charged only %d KiB; habits: %v", held>>10, charged>>10, c.habits)
		}
		return held, charged
	}

	_, atFirst := measure(2 * time.Second)
	c.memory.SetUsed(crowdLimit * percent / 100)
	heldBefore, chargedBefore := measure(10 * time.Second)
	held, charged := measure(4 * time.Second)
	if limit := max(atFirst, budget.Allowance) + slack; charged > limit {
		c.tb.Errorf("at %d %% a session has grown from %d to %d KiB, want at most %d KiB; habits: %v", percent, atFirst>>10, charged>>10,
			limit>>10, c.habits)
	}
	if held-heldBefore > max(charged-chargedBefore, 0)+slack {
		c.tb.Errorf("at %d %% a session grows without a charge, from %d to %d KiB in 4 s; habits: %v", percent, heldBefore>>10, held>>10,
			c.habits)
	}
}
