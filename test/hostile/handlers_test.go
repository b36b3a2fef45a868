//go:build integration

package hostile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"gamed/internal/admin"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// must calls an event and fails the test when the reply has another status.
func (p *peer) must(t testing.TB, ref uint64, event string, payload []byte, status protocol.Code) wire.Reply {
	t.Helper()
	r, err := p.call(ref, "faulty:", event, payload)
	if err != nil || r.Status != status {
		t.Fatalf("%s: %v %s (%v), want %s", event, r.Status, r.Payload, err, status)
	}
	return r
}

// count calls the event count and returns the part's number.
func (p *peer) count(t testing.TB, ref uint64) int64 {
	t.Helper()
	f := part.Payload(p.must(t, ref, "count", nil, protocol.CodeOK).Payload).Fields()
	return f.Int("n")
}

// page reads a page of the admin API and decodes it, whatever its status.
func page[T any](t testing.TB, n *node, path string) (v T) {
	t.Helper()
	b, err := n.get(path)
	if err == nil {
		err = json.Unmarshal(b, &v)
	}
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return v
}

// TestPanic_FailsOneMessage: a handler panics. The message must fail with internal, and the entity must continue from its last committed
// state. The server must keep a dead letter without the bytes of the payload. The player whose message comes next must not wait a
// millisecond longer than usual.
func TestPanic_FailsOneMessage(t *testing.T) {
	n := startFaulty(t, "--workers", "1")
	bad, _ := mustLogin(t, n.Players, "bad", "")
	if got := bad.count(t, 1); got != 1 {
		t.Fatalf("count = %d, want 1", got)
	}

	began := time.Now()
	bad.must(t, 2, "panic", part.NewMap().Text("secret", "hunter2").Payload(), protocol.CodeInternal)
	if got := bad.count(t, 3); got != 2 {
		t.Errorf("count after the panic = %d, want 2 (its increment is rolled back)", got)
	}

	b, err := n.get("/api/v1/deadletters?node=target")
	if err != nil || bytes.Contains(b, []byte("hunter2")) {
		t.Fatalf("dead letters: error = %v, body = %s, want no error and no payload bytes", err, b)
	}

	letters := page[admin.DeadLettersPage](t, n, "/api/v1/deadletters")
	if l := letters.DeadLetters; letters.Total != 1 || len(l) != 1 || l[0].Key != "player/bad" ||
		l[0].What != "faulty: panic" || l[0].Bytes == 0 ||
		l[0].Cause != "meant" || !strings.Contains(l[0].Stack, "faulty") || l[0].Time.Before(began) || l[0].Node != "target" {
		t.Errorf("dead letters = %+v, want one that describes the panic of player/bad", letters)
	}

	honest, _ := mustLogin(t, n.Players, "honest", "")
	ref := uint64(0)
	crowd := 0

	// behind returns the median time of an honest call that is sent right after a call of another player on the same worker.
	behind := func(event string) time.Duration {
		var took []time.Duration
		for range 20 { // many players with four panics each, so that none is quarantined
			crowd++
			p, _ := mustLogin(t, n.Players, "crowd-"+strconv.Itoa(crowd), "")
			for i := range uint64(4) {
				if _, err := p.Write(wire.AppendCall(nil, i+1, "faulty:", event, nil)); err != nil {
					t.Fatal(err)
				}
				ref++
				at := time.Now()
				if r, err := honest.call(ref, "echo:", "e", part.EmptyMap); err != nil || r.Status != protocol.CodeOK {
					t.Fatalf("honest player's echo: status = %v, %v, want ok", r.Status, err)
				}
				took = append(took, time.Since(at))
			}
			_ = p.Close()
		}
		return percentile(took, 50)
	}

	var cost time.Duration
	for range 5 {
		quiet := behind("count")
		beside := behind("panic")
		t.Logf("behind a call %v, behind a panic %v", quiet, beside)
		cost = beside - quiet
		if cost < time.Millisecond || !tier.IsFull() {
			break
		}
	}
	tier.CheckTime(t, "what a panic costs others", cost, time.Millisecond)
}

// TestPanicLoop: an entity panics at every message. It must be quarantined, for a time that doubles with each quarantine. The reply
// must report that time. A timer that always panics must cost almost no processor time, and others must keep playing.
func TestPanicLoop(t *testing.T) {
	t.Parallel()
	n := startFaulty(t)
	bad, _ := mustLogin(t, n.Players, "bad", "")
	ref := uint64(0)
	var banned []int64 // the first retry_ms of each quarantine
	for quarantine := range 2 {
		for range 5 {
			ref++
			bad.must(t, ref, "panic", nil, protocol.CodeInternal)
		}

		ref++
		r := bad.must(t, ref, "panic", nil, protocol.CodeUnavailable)
		f, ok := wire.ParseFailure(r.Payload)
		if !ok || !f.HasRetry {
			t.Fatalf("failure in quarantine = %s, want retry_ms", r.Payload)
		}

		banned = append(banned, f.RetryMS)
		s := page[admin.Supervision](t, n, "/api/v1/supervision")
		if len(s.Nodes) != 1 || len(s.Nodes[0].Quarantined) != 1 || s.Nodes[0].Quarantined[0].Key != "player/bad" ||
			s.Nodes[0].Quarantines != uint64(quarantine+1) {
			t.Fatalf("supervision = %+v, want player/bad in quarantine, and each quarantine counted", s)
		}
		time.Sleep(time.Duration(f.RetryMS) * time.Millisecond) // wait until the quarantine expires
	}

	isTooShort := banned[0] < 500 || banned[1] < 1500 // the time remaining at the reply; a busy machine leaves less
	if banned[0] > 1000 || banned[1] > 2000 || isTooShort && tier.IsFull() {
		t.Errorf("quarantined for %v ms, want nearly 1000 and 2000", banned)
	}
	if got := bad.count(t, ref+1); got != 1 {
		t.Errorf("count after the quarantine = %d, want 1", got)
	}

	alarmed, _ := mustLogin(t, n.Players, "alarmed", "")
	alarmed.must(t, 1, "alarm", nil, protocol.CodeOK)
	testkit.Await(t, "the panicking timer is quarantined", func() bool { return n.metric("gamed_actor_quarantines_total") >= 3 })
	before := n.cpu(t)
	letters := n.metric("gamed_actor_dead_letters_total")
	const look = 3 * time.Second
	time.Sleep(look) // the processor time of this period is measured

	if used := n.cpu(t) - before; used > look/5 {
		t.Errorf("CPU time with a panicking timer = %v in %v, want at most a fifth", used, look)
	}
	if more := n.metric("gamed_actor_dead_letters_total") - letters; more > 10 {
		t.Errorf("dead letters of one timer = %v in %v, want at most 10", more, look)
	}

	honest, _ := mustLogin(t, n.Players, "honest", "")
	if got := honest.count(t, 1); got != 1 {
		t.Errorf("honest player's count = %d, want 1", got)
	}
}

// cpu is the processor time that the process has used.
func (n *node) cpu(t testing.TB) time.Duration {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.Pid()))
	if err != nil {
		t.Skipf("the processor time of another process cannot be read here: %v", err)
	}

	_, after, _ := strings.Cut(string(b), ") ")
	f := strings.Fields(after)
	ticks := 0
	for _, s := range f[11:13] { // utime and stime, in hundredths of a second on every Linux
		v, err := strconv.Atoi(s)
		if err != nil {
			t.Fatal(err)
		}
		ticks += v
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}

// onWorker returns a player's name that belongs to one of two workers.
func onWorker(worker uint16, name string) string {
	for i := 0; ; i++ {
		if s := name + strconv.Itoa(i); shard.PartitionOf("player/"+s)%2 == worker {
			return s
		}
	}
}

// TestBlockedHandler blocks a handler, which then does not return:
//
//   - The log must contain its stack.
//   - Calls to other entities of the same worker must get busy, and calls to the blocked entity unavailable.
//   - After ten seconds the node must report that it is not ready, until the handler returns.
//   - The players of the other worker must notice nothing.
func TestBlockedHandler(t *testing.T) {
	t.Parallel()
	n := startFaulty(t, "--workers", "2")
	blocks, _ := mustLogin(t, n.Players, onWorker(0, "blocks-"), "")
	same, _ := mustLogin(t, n.Players, onWorker(0, "same-"), "")

	other, _ := mustLogin(t, n.Players, onWorker(1, "other-"), "")
	ref := uint64(0)
	window := func() time.Duration {
		var took []time.Duration
		for range 100 {
			ref++
			at := time.Now()
			if r, err := other.call(ref, "echo:", "e", part.EmptyMap); err != nil || r.Status != protocol.CodeOK {
				t.Fatalf("echo on the other worker: status = %v, %v, want ok", r.Status, err)
			}
			took = append(took, time.Since(at))
		}
		return percentile(took, 99)
	}

	quiet := window()
	began := time.Now()
	if _, err := blocks.Write(wire.AppendCall(nil, 1, "faulty:", "block", part.NewMap().Int("ms", 13_000).Payload())); err != nil {
		t.Fatal(err)
	}

	testkit.Await(t, "the log has the stack of the slow handler", func() bool {
		l := n.Log()
		return strings.Contains(l, "a handler is slow") && strings.Contains(l, "blockHere")
	})
	same.must(t, 1, "count", nil, protocol.CodeBusy)
	tier.CheckTime(t, "the worker's callers are told busy", time.Since(began), 3*time.Second)
	at := time.Now()
	same.must(t, 2, "count", nil, protocol.CodeBusy)
	t.Logf("busy at first after %v, then within %v", at.Sub(began), time.Since(at))
	beside := window()
	tier.CheckTime(t, "the other worker's p99", beside, 2*quiet+moved)

	s := page[admin.Supervision](t, n, "/api/v1/supervision")
	if w := s.Nodes[0].Workers; len(w) != 2 || w[0].State != "stuck" || !strings.HasPrefix(w[0].Key, "player/blocks-") ||
		w[0].RunningMS < 1000 || w[1].State != "fine" {
		t.Errorf("workers = %+v, want worker 0 stuck on the blocking player for at least 1 s, and worker 1 fine", w)
	}
	if _, err := n.get("/readyz"); err != nil {
		t.Errorf("/readyz after %v: %v, want ready for the first 10s", time.Since(began), err)
	}

	testkit.Await(t, "the node is not ready", func() bool {
		r, _ := admin.GetReadiness.Call(t.Context(), n.Client(""), admin.None{})
		return !r.Ready && strings.Contains(strings.Join(r.Reasons, " "), "worker 0 has been blocked by player/blocks-")
	})
	tier.CheckTime(t, "the node is not ready", time.Since(began), 10*time.Second+timerResolution)
	if d := time.Since(began); d < 10*time.Second {
		t.Errorf("the node became unready after %v, want at least 10s", d)
	}

	if b, err := blocks.next(wire.KindReply); err != nil {
		t.Error(err)
	} else if r, _ := wire.ParseReply(b); r.Ref != 1 || r.Status != protocol.CodeUnavailable {
		t.Errorf("reply to the blocked call = %+v, want ref 1 and unavailable", r)
	}

	testkit.Await(t, "the node is ready again", func() bool { _, err := n.get("/readyz"); return err == nil })
	if d := time.Since(began); d < 13*time.Second {
		t.Errorf("the node became ready after %v, want at least 13s", d)
	}
	if got := same.count(t, 3); got != 1 {
		t.Errorf("count = %d, want 1 (rejected calls must not run)", got)
	}

	// A retry of the call gets the reply of the first execution.
	f := part.Payload(blocks.must(t, 1, "block", part.NewMap().Int("ms", 13_000).Payload(), protocol.CodeOK).Payload).Fields()
	if got := f.Int("n"); got != 1 {
		t.Errorf("executions of the blocked call = %d, want 1", got)
	}
}
