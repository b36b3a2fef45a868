package sim

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/games/trivia"
	"gamed/internal/base/budget"
	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

// fillMemory makes all nodes use about 80 % of their limit, whatever they evict.
func (w *world) fillMemory() {
	w.actors = append(w.actors, func() {
		for _, n := range w.slots {
			entities, _ := n.core.Workers.Entities()
			w.disks[n.slot].gray.leakedPercent = 80 - min(30+entities, 55)
		}
	})
	if !w.run(5*time.Second, func() bool { return w.slots[0].memory.Level() == budget.Critical }) {
		w.fail("memory level = %d, want %d", w.slots[0].memory.Level(), budget.Critical)
	}
}

// makeGuests lets the players with these names log in as guests from one address.
func (w *world) makeGuests(address netip.Addr, names ...string) {
	for _, name := range names {
		w.guests[name] = part.Identity{IsGuest: true, Network: address, ExpiresAt: time.Now().Add(24 * time.Hour).Unix()}
	}
}

func (w *world) addGuests(address netip.Addr, prefix, topic string, count int) (phones []*phone) {
	for i := range count {
		name := fmt.Sprint(prefix, i)
		w.makeGuests(address, name)
		phones = append(phones, w.addPhone(name, branchOf(topic, name), 0))
	}
	return phones
}

func quiz(questions int) trivia.Show {
	question := trivia.Question{Text: "?", Choices: []string{"a", "b"}, Seconds: 20}
	return trivia.Show{Prize: 1000, Pause: 0.5, Questions: slices.Repeat([]trivia.Question{question}, questions),
		Kind: trivia.Elimination, HasPages: true, HasExport: true}
}

func (w *world) awaitPhase(host *phone, phase string) {
	for deadline := w.now() + 2*time.Minute; !w.failed; w.run(200*time.Millisecond, nil) {
		if stage := w.callAll("stage", nil, host)[0].Fields(); stage.Text("phase") == phase {
			return
		} else if w.now() > deadline {
			w.fail("%s is in the phase %q after two minutes, want %q", host.topic, stage.Text("phase"), phase)
		}
	}
}

// returnWithNewSessions lets two players join their rooms again: one replaces its session, and that of the other has ended.
func (w *world) returnWithNewSessions(phones []*phone) {
	w.callAll("join", nil, phones[:2]...)
	phones[0].leave(false)
	phones[1].leave(true)
	w.run(time.Second, nil)
	for i, p := range phones[:2] {
		phones[i] = w.addPhone(p.name, p.topic, 0)
		w.callAll("join", nil, phones[i])
	}
}

// checkQuotaBoundsReturns uses up the quota of a large address. Then not even a contestant may get a new session.
func (w *world) checkQuotaBoundsReturns(address netip.Addr, p *phone) {
	for _, n := range w.slots {
		for !n.dead && n.memory.AdmitGuest(time.Now(), address) {
		}
	}
	p.leave(true)
	w.run(time.Second, nil)

	p = w.addPhone(p.name, p.topic, 0)
	if w.run(3*time.Second, func() bool { return p.sessions > 0 }) {
		w.fail("%s has got a session beyond the quota of its address", p.name)
	}
	p.leave(true)
}

// An address has had more guests than its quota would allow. Then a failover fills the memory during a question and a match.
func TestSimGuests_PlayOnWhenFailoverFillsMemory(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		nat, hall := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
		w.memoryLimit = 2 << 20
		w.buildCluster(3, 0, true, "files")
		for _, n := range w.slots {
			for range 1000 {
				n.memory.AdmitGuest(time.Now(), nat)
				n.memory.AdmitGuest(time.Now(), hall)
			}
		}

		host := w.addPhone("host", "trivia:live", 0)
		w.callAll("open", quiz(1), host)
		fans := w.addGuests(hall, "fan", host.topic, 30)
		w.callAll("join", nil, fans...)
		fighters := w.addGuests(nat, "fighter", "duel:", 3)
		for _, p := range fighters {
			found := w.callAll("find", nil, p)[0].Fields()
			p.topic = found.Text("topic")
			w.callAll("join", nil, p)
		}
		w.callAll("start", nil, host)
		w.awaitPhase(host, "question")

		w.do("kill 3")
		w.fillMemory()
		if !w.run(5*time.Second, func() bool { return w.slots[0].memory.Limits(hall) }) {
			w.fail("the hall is not a large address")
		}
		for _, p := range slices.Concat(fans, fighters) {
			p.disconnect(0)
		}
		w.returnWithNewSessions(fighters) // they have no state in a player part
		w.callAll("strike", nil, fighters...)
		w.returnWithNewSessions(fans)
		w.callAll("answer", answer{Q: 1}, fans...)
		w.checkQuotaBoundsReturns(hall, fans[0])
		fans = fans[1:]

		w.awaitPhase(host, "over")
		for i, reply := range w.callAll("me", nil, fans...) {
			if me := reply.Fields(); me.Text("role") != "winner" {
				w.fail("%s has the role %q, want winner", fans[i].name, me.Text("role"))
			}
		}
		for _, p := range slices.Concat(fans, fighters, []*phone{host}) {
			p.leave(true)
		}
		w.skip(time.Hour) // the match ticks until it expires
	})
}

// A host has prepared a large show, which is only in the store. A guest keeps asking for it, so the host's call waits behind its load.
func TestSimHost_LoadsShowWhileMemoryIsShort(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.memoryLimit = 8 << 20
		w.idleTimeout = time.Second
		w.buildCluster(3, 0, true, pick(w.rnd, "files", "database"))
		show := quiz(100)
		for i := range show.Questions {
			show.Questions[i].Text = strings.Repeat("?", 200)
		}
		host := w.addPhone(roleHolder, "trivia:friday", 0)
		w.callAll("open", show, host)
		if !w.run(5*time.Minute, func() bool { return !slices.Contains(w.keysInMemory(), envelope.RoomKey(host.topic)) }) {
			w.fail("the show is still in memory")
		}

		guest := w.addGuests(netip.MustParseAddr("192.0.2.1"), "eve", host.topic, 1)[0]
		w.fillMemory()
		w.actors = append(w.actors, func() { guest.cast(host.topic, "stage", nil) })
		hasJoined := false
		guest.call("join", nil, func(code protocol.Code, _ part.Payload) { hasJoined = code == protocol.CodeOK })
		if w.run(3*time.Second, func() bool { return hasJoined }) {
			w.fail("a guest has loaded a large room at 80 %%")
		}

		w.callAll("join", nil, host)
		w.callAll("abort", nil, host)
		host.leave(true)
		guest.leave(true)
	})
}

func (w *world) countInMemory(prefix string) int {
	keys := slices.DeleteFunc(w.keysInMemory(), func(key string) bool { return !strings.HasPrefix(key, prefix) })
	slices.Sort(keys)
	return len(slices.Compact(keys))
}

func (w *world) countPlayersInMemory() int { return w.countInMemory(envelope.PlayerPrefix) }

func (w *world) leakMemory(percent int) {
	for _, d := range w.disks {
		d.gray.leakedPercent = percent
	}
}

// restartWithLeak cuts the power, and starts all nodes with less memory. The clients stay away.
func (w *world) restartWithLeak(percent int, phones []*phone) {
	w.run(5*time.Second, nil)
	w.do("cut-power")
	for _, p := range phones {
		p.disconnect(time.Hour)
	}
	w.leakMemory(percent)
	w.startDeadNodes()
	w.run(time.Minute, nil)
}

// The power fails, and the nodes start while memory is short. Two clients return, and the others never do.
func TestSimStart_PostponesSessionsWhileMemoryIsShort(t *testing.T) {
	seeds(t, 2, 10, func(w *world) {
		w.memoryLimit = 8 << 20
		w.buildCluster(3, 0, true, pick(w.rnd, "files", "database"))
		phones := w.addGuests(netip.MustParseAddr("192.0.2.1"), "fan", "chat:hall", 40)
		for i, p := range phones[20:] {
			p.topic = fmt.Sprint("chat:corner-", i)
		}
		w.callAll("join", nil, phones...)
		w.restartWithLeak(25, phones)
		if loaded := w.countPlayersInMemory(); loaded > 0 {
			w.fail("%d sessions are in memory, want all to wait in the store", loaded)
		}

		returning := []*phone{phones[0], phones[20]}
		for _, p := range returning {
			p.retryAt = w.now()
		}
		w.callAll("who", nil, returning...)
		w.run(min(w.sessionTTL*3/2, timing.DisplacedGrace-time.Minute/2), nil) // the rooms ask about their absent members
		if loaded := w.countPlayersInMemory(); loaded != len(returning) {
			w.fail("%d players are in memory, want only the %d who have returned", loaded, len(returning))
		}

		w.run(w.sessionTTL+timing.DisplacedGrace, nil)
		for i, reply := range w.callAll("who", nil, returning...) {
			if count := new(reply.Fields()).Int("count"); count != 1 || returning[i].sessions != 1 {
				w.fail("%s has %d members, and %s has had %d sessions; want 1 and 1", returning[i].topic, count, returning[i].name,
					returning[i].sessions)
			}
		}
		for _, p := range phones {
			p.leave(true)
		}
	})
}

// Anybody can be a member of a show that nobody has opened. So its members come first, but not whatever it takes.
func TestSimStart_LoadsMembersOfShowWhileTheyFit(t *testing.T) {
	const fans = 20
	for leakedPercent, want := range map[int]int{25: fans, 60: 0} {
		seeds(t, 1, 5, func(w *world) {
			w.memoryLimit = 8 << 20
			w.buildCluster(3, 0, true, "files")
			phones := w.addGuests(netip.MustParseAddr("192.0.2.1"), "fan", "trivia:unopened", fans)
			w.callAll("join", nil, phones...)
			w.restartWithLeak(leakedPercent, phones)
			if loaded := w.countPlayersInMemory(); loaded != want {
				w.fail("%d members are in memory after a leak of %d %%, want %d", loaded, leakedPercent, want)
			}
		})
	}
}

// A room above 16 KiB cannot be loaded from 70 % on. The sessions expire meanwhile, and their rooms learn it when there is memory again.
func TestSimStart_PostponesLargeRooms(t *testing.T) {
	seeds(t, 1, 5, func(w *world) {
		w.memoryLimit = 8 << 20
		w.buildCluster(3, 0, true, "files")
		phones := w.addGuests(netip.MustParseAddr("192.0.2.1"), "fan", "chat:own", 10)
		for i, p := range phones {
			p.topic = fmt.Sprint("chat:own-", i)
		}
		w.callAll("join", nil, phones...)
		for range 12 {
			w.callAll("say", map[string]any{"text": strings.Repeat("x", 2000)}, phones...)
		}

		w.restartWithLeak(45, phones)
		if loaded := w.countInMemory(envelope.RoomKey("chat:own")); loaded > 0 {
			w.fail("%d idle rooms are in memory, want all to wait in the store", loaded)
		}

		w.run(w.sessionTTL+timing.DisplacedGrace, nil)
		if waiting := w.countPlayersInMemory(); waiting != len(phones) {
			w.fail("%d players wait to leave their rooms, want %d", waiting, len(phones))
		}
		w.leakMemory(0)
		w.run(30*time.Second, nil)
		for i, p := range phones {
			visitor := w.addPhone(fmt.Sprint("visitor", i), p.topic, 0)
			if count := new(w.callAll("join", nil, visitor)[0].Fields()).Int("count"); count != 1 {
				w.fail("%s has %d members, want only the visitor", p.topic, count)
			}
			visitor.leave(true)
			p.leave(true)
		}
	})
}

// The stake of these contestants is settled, so they wait in the store. The export must still have their rows.
func TestSimStart_PostponesContestantsOfFinishedShow(t *testing.T) {
	seeds(t, 1, 5, func(w *world) {
		host, fans := w.finishShow()
		w.callAll("leave", nil, fans[:10]...)
		w.restartWithLeak(45, append(fans, host))
		if loaded := w.countInMemory(envelope.PlayerPrefix + "fan"); loaded > 0 {
			w.fail("%d contestants of a finished show are in memory, want all to wait in the store", loaded)
		}

		w.leakMemory(0)
		host.retryAt = w.now()
		if rows := strings.Count((&liveShow{w: w, host: host}).export().CSV, "\nfan"); rows != len(fans) {
			w.fail("the export has %d rows, want %d", rows, len(fans))
		}
		for _, p := range append(fans, host) {
			p.leave(true)
		}
	})
}

func TestSimStart_ExpiresSessionsOfFinishedShow(t *testing.T) {
	seeds(t, 1, 5, func(w *world) {
		host, fans := w.finishShow()
		w.restartWithLeak(45, append(fans, host))
		w.run(w.sessionTTL+timing.DisplacedGrace, nil)
		w.leakMemory(0)
		w.run(time.Second, nil)

		fans[0].retryAt = w.now()
		me := w.callAll("join", nil, fans[0])[0].Fields()
		if role := new(part.Payload(me.Raw("me")).Fields()).Text("role"); role != "winner" || fans[0].sessions != 2 {
			w.fail("%s has the role %q, and has had %d sessions; want winner and 2", fans[0].name, role, fans[0].sessions)
		}
		for _, p := range append(fans, host) {
			p.leave(true)
		}
	})
}

// The contestants have settled in the first run of the show, and the power fails during the second.
func TestSimStart_LoadsContestantsOfRunningShow(t *testing.T) {
	seeds(t, 1, 5, func(w *world) {
		host, fans := w.finishShow()
		w.playFirstQuestion(quiz(20), host, fans)
		w.restartWithLeak(45, append(fans, host))
		if loaded := w.countInMemory(envelope.PlayerPrefix + "fan"); loaded != len(fans) {
			w.fail("%d contestants of a running show are in memory, want %d", loaded, len(fans))
		}
		for _, p := range append(fans, host) {
			p.leave(true)
		}
	})
}

// finishShow builds a cluster, and lets twenty guests win a show.
func (w *world) finishShow() (host *phone, fans []*phone) {
	w.memoryLimit = 8 << 20
	w.buildCluster(3, 0, true, "files")
	host = w.addPhone(roleHolder, "trivia:friday", 0)
	fans = w.addGuests(netip.MustParseAddr("192.0.2.1"), "fan", host.topic, 20)
	w.playFirstQuestion(quiz(1), host, fans)
	w.awaitPhase(host, "over")
	return host, fans
}

func (w *world) playFirstQuestion(show trivia.Show, host *phone, fans []*phone) {
	w.callAll("open", show, host)
	w.callAll("join", nil, fans...)
	w.callAll("start", nil, host)
	w.awaitPhase(host, "question")
	w.callAll("answer", answer{Q: 1}, fans...)
}
