//go:build integration && unix

package show

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// flood is what hostile players send, each within the limit of 60 frames a second.
type flood struct {
	name    string
	sockets int
	frame   func(ref int) string
}

var longList = "[" + strings.Repeat(`"0123456",`, 3999) + `""]`

var floods = []flood{
	{"large casts", 60, func(int) string { return `[3,0,"echo:","x",` + longList + "]\n" }},
	{"answers", 500, func(ref int) string {
		return fmt.Sprintf(`[3,%d,%q,"answer",{"q":1,"choice":%d}]`+"\n", ref, topic, ref%2)
	}},
	{"deposits", 500, func(ref int) string { return fmt.Sprintf(`[3,%d,"bank:","deposit",{"amount":1}]`+"\n", ref) }},
}

// runOnePlayer joins the show and floods until ctx is canceled. It reconnects when its socket is closed.
func (f flood) runOnePlayer(ctx context.Context, addr, name string, begin <-chan struct{}) {
	tick := time.NewTicker(time.Second / 55)
	defer tick.Stop()
	for ; ctx.Err() == nil; <-tick.C {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		if err != nil {
			continue
		}

		var reader sync.WaitGroup
		reader.Go(func() { _, _ = io.Copy(io.Discard, conn) })
		release := context.AfterFunc(ctx, func() { conn.Close() })
		_, err = fmt.Fprintf(conn, `[1,{"v":1,"name":%q}]`+"\n"+`[3,1,%q,"join",{}]`+"\n", name, topic)
		select {
		case <-begin:
		case <-ctx.Done():
		}
		for ref := 2; err == nil; ref++ {
			<-tick.C
			_, err = io.WriteString(conn, f.frame(ref))
		}

		release()
		conn.Close()
		reader.Wait()
	}
}

// awaitCalmly polls the status as often as the host's page does. A flooded node would reject faster polling.
func (m member) awaitCalmly(isReached func(status) bool) (s status) {
	m.t.Helper()
	for deadline := time.Now().Add(3 * time.Minute); time.Now().Before(deadline) && wait.Sleep(m.t.Context(), 500*time.Millisecond); {
		m.call("status", nil, &s)
		if isReached(s) {
			return s
		}
	}
	m.t.Fatalf("timed out waiting for the show to advance; stage = %+v", s.Stage)
	return s
}

// dialPlayer logs a player in. wasAsked reports whether a question has been pushed to it. Polling the status instead could miss the whole
// question, because a flooded node rejects or delays those calls.
func dialPlayer(t *testing.T, addr, name string) (m member, wasAsked func() bool) {
	t.Helper()
	var hasQuestion atomic.Bool
	c, err := client.Dial(t.Context(), []string{addr}, client.Options{Name: name, CallTimeout: 2 * time.Minute, OnPush: func(p client.Push) {
		if p.Event == "question" {
			hasQuestion.Store(true)
		}
	}})
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return member{Client: c, t: t, topic: topic}, hasQuestion.Load
}

// Members of a show flood its node during a question. That must neither cost an honest player her answer, nor buy a cheater time.
func TestFlood_DoesNotStopClock(t *testing.T) {
	for _, f := range floods {
		t.Run(f.name, func(t *testing.T) {
			f.sockets = tier.Pick(f.sockets/10, f.sockets/10, f.sockets)
			addr := testkit.StartNodes(t, cluster.NodesOptions{Count: 1}).Process("a").Players
			host := dial(t, addr, "host")
			ann, wasAsked := dialPlayer(t, addr, "ann")
			question := trivia.Question{Text: "?", Choices: []string{"yes", "no", "ann's"}, Seconds: tier.Pick(3.0, 3, 10)}
			host.call("open", trivia.Show{Questions: []trivia.Question{question}, IsManual: true}.Payload(), nil)
			ann.call("join", nil, nil)

			var hostile sync.WaitGroup
			ctx, stop := context.WithCancel(t.Context())
			defer hostile.Wait()
			defer stop()

			begin := make(chan struct{})
			for i := range f.sockets {
				hostile.Go(func() { f.runOnePlayer(ctx, addr, fmt.Sprint("eve", i), begin) })
			}
			host.awaitCalmly(func(s status) bool { return s.Stage.Players > f.sockets })

			host.call("start", nil, nil)
			close(begin)
			testkit.Await(t, "Ann to receive the question", wasAsked)
			time.Sleep(500 * time.Millisecond) // her reaction time, in which the flood builds up
			ann.call("answer", map[string]int{"q": 1, "choice": 2}, nil)
			got := host.awaitCalmly(func(s status) bool { return s.Stage.Phase == "result" }).Stage.Result
			if got.Counts[2] != 1 {
				t.Errorf("result = %+v, want Ann's answer counted once", got)
			}

			stoppage := time.Duration(got.StoppageMS) * time.Millisecond
			t.Logf("%d sockets: a stoppage of %v in a question of %v s", f.sockets, stoppage, question.Seconds)
			tier.CheckTime(t, "the stoppage", stoppage, 2*time.Second)
		})
	}
}
