package gametest

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"gamed/games"
	"gamed/internal/cli/catalog"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

func heap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// One client sends 60 calls per second, which is the rate limit. In the full tier it does so for ten minutes of fake time.
func TestClient_OccupiesLittleMemory(t *testing.T) {
	abuseFor := tier.Pick(15*time.Second, 15*time.Second, 10*time.Minute)
	type caller func(topic, event string, payload any) (foundTopic string)
	text := object{"text": strings.Repeat("x", 2000)}
	turn := 0
	oneOf := func(rooms int) string { turn++; return "chat:" + strconv.Itoa(turn%rooms) }

	labels := func(id string) object { // as many and as long as allowed
		all := object{}
		for i := range 8 {
			all[fmt.Sprintf("%8d", i)] = fmt.Sprintf("%8s", id)
		}
		return object{"labels": all}
	}

	abuses := map[string]func(call caller, invented string){
		"names rooms":      func(call caller, id string) { call("chat:"+id, "who", nil) },
		"joins and leaves": func(call caller, id string) { call("chat:"+id, "join", nil); call("chat:"+id, "leave", nil) },
		"joins rooms":      func(call caller, id string) { call("chat:"+id, "join", nil) },
		"joins shows":      func(call caller, id string) { call("trivia:"+id, "join", nil) },
		"pays strangers":   func(call caller, id string) { call("bank:", "transfer", object{"to": id, "amount": 1}) },
		"finds matches":    func(call caller, id string) { call("duel:", "find", labels(id)) },
		"joins matches": func(call caller, id string) {
			topic := call("duel:", "find", labels(id))
			call(topic, "join", nil)
			call(topic, "invite", object{"player": id})
		},
		"plays matches": func(call caller, id string) {
			topic := call("duel:", "find", labels(id))
			call(topic, "join", nil)
			for range 120 {
				call(topic, "move", nil)
			}
		},
		"talks in turn": func(call caller, _ string) {
			topic := oneOf(128)
			call(topic, "join", nil)
			call(topic, "say", hi)
		},
		"returns to empty rooms": func(call caller, _ string) { // just before they would be evicted
			topic := oneOf(295)
			call(topic, "join", nil)
			call(topic, "leave", nil)
		},
		"leaves often, then stays": func(call caller, id string) {
			for range 64 {
				call("chat:"+id, "leave", nil)
				call("chat:"+id, "join", nil)
			}
		},
		"talks alone": func(call caller, id string) {
			call("chat:"+id, "join", nil)
			for range 64 {
				call("chat:"+id, "say", text)
			}
			call("chat:"+id, "say", object{"text": strings.Repeat("x", 950)}) // as much as the room retains for a lone member
		},
	}

	// A mix first fills most of the session's topics in one way, and then goes on in another.
	mix := func(first, then string) {
		times := 0
		abuses[first+" and "+then] = func(call caller, id string) {
			times++
			if times <= 120 {
				abuses[first](call, id)
			} else {
				abuses[then](call, id)
			}
		}
	}

	abuses["asks for long labels"] = func(call caller, id string) {
		if topic := call("duel:", "find", object{"labels": object{"a": strings.Repeat("x", 64), "b": fmt.Sprintf("%64s", id)}}); topic != "" {
			t.Error("find opened a match with oversized labels, want a rejection")
		}
	}

	mix("joins rooms", "joins and leaves")
	if abuseFor >= 5*time.Minute { // these take four minutes to fill the topics
		mix("plays matches", "joins and leaves")
		mix("plays matches", "returns to empty rooms")
		mix("plays matches", "pays strangers")
		mix("talks alone", "joins and leaves")
	}

	for name, abuse := range abuses {
		t.Run(name, func(t *testing.T) {
			w := New(t, games.All()...)
			for _, g := range games.All() {
				w.games[g.Name] = &catalog.Of(g)[0]
			}

			bad := w.Player("bad")
			bad.OK("bank:", "deposit", object{"amount": 1_000_000})
			before := heap()

			end := w.Now().Add(abuseFor)
			for i := 0; w.Now().Before(end); i++ {
				abuse(func(topic, event string, payload any) string {
					f := bad.Start(topic, event, payload).payload.Fields()
					w.Advance(time.Second / 60)
					bad.unreadPushes = nil // the client's own memory is not measured
					clear(bad.lastPushes)
					clear(bad.offsets)
					return f.Text("topic")
				}, "n"+strconv.Itoa(i))
			}

			bad.mirrors = nil // also client memory, but needed as long as pushes arrive
			grown := heap() - before
			t.Logf("%s: %d KiB", name, grown>>10)
			if grown > 1<<20 {
				t.Fail()
			}
			runtime.KeepAlive(w)
		})
	}
}

func TestTopic_CountsTenSecondsAfterLeave(t *testing.T) {
	w := New(t, games.All()...)
	ann := w.Player("ann")
	for i := range 128 {
		ann.OK("chat:"+strconv.Itoa(i), "join", nil)
	}

	ann.Refused(protocol.CodeForbidden, "chat:new", "join", nil)
	for _, event := range []string{"leave", "join", "leave"} { // rejoining a topic takes no additional slot
		ann.OK("chat:0", event, nil)
	}

	ann.Refused(protocol.CodeBusy, "chat:new", "join", nil)
	w.Advance(10 * time.Second)
	ann.OK("chat:new", "join", nil)
}
