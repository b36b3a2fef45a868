//go:build integration && unix

package show

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

const topic = "trivia:show"

type result struct {
	Counts           []int64
	Alive, Uncounted int64
	Islands          []string
	StoppageMS       int64 `msgpack:"stoppage_ms"`
}

// status holds the fields that the tests need from the reply to the host's status call.
type status struct {
	Stage struct {
		Phase      string
		Q, Players int
		Result     result
	}
	Best []struct {
		Rank, Points int
		Player       string
	}
	Winners struct{ Count, Share int64 }
}

// member is a client in a test.
type member struct {
	*client.Client
	t     *testing.T
	topic string
}

func dial(t *testing.T, addr, name string) member {
	t.Helper()
	c, err := client.Dial(t.Context(), []string{addr}, client.Options{Name: name, CallTimeout: 2 * time.Minute})
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return member{c, t, topic}
}

func (m member) call(event string, payload, answer any) {
	m.t.Helper()
	p, err := m.Call(m.t.Context(), m.topic, event, payload)
	testkit.Must(m.t, err)
	if answer != nil {
		testkit.Must(m.t, p.Decode(answer))
	}
}

func (m member) await(phase string) (s status) {
	m.t.Helper()
	if !testkit.Within(3*time.Minute, func() bool { m.call("status", nil, &s); return s.Stage.Phase == phase }) {
		m.t.Fatalf("timed out waiting for phase %s; stage = %+v", phase, s.Stage)
	}
	return s
}

// openQuestion asks for question q, and waits for it. During a stoppage it opens some time after the host's call returns.
func (m member) openQuestion(q int) {
	m.t.Helper()
	event := "next"
	if q == 1 {
		event = "start"
	}
	m.call(event, nil, nil)

	var s status
	if !testkit.Within(3*time.Minute, func() bool { m.call("status", nil, &s); return s.Stage.Q == q }) {
		m.t.Fatalf("timed out waiting for question %d; stage = %+v", q, s.Stage)
	}
}

// There are no zones. Two of six nodes fall silent during a question, and have the owner and the copy of some players.
func TestShow_WithSilentMachines(t *testing.T) {
	long(t)
	nodes := testkit.StartNodes(t, cluster.NodesOptions{Count: 6})
	holders := func(key string) (names []string) {
		out := gamed(t, "", "locate", key, "--admin", nodes.Process("a").Admin, "-o", "json")
		return slices.DeleteFunc(nodes.Names(), func(name string) bool { return !strings.Contains(out, `"`+name+`"`) })
	}
	needed := slices.Concat(holders("trivia/show"), holders("player/host"))

	silent := slices.DeleteFunc(nodes.Names(), func(name string) bool { return slices.Contains(needed, name) })[:2]
	gateway := nodes.Process(needed[0]).Players
	var fans []member
	lost := int64(0)
	for i := 0; lost < 3; i++ {
		name := fmt.Sprint("p", i)
		if slices.Equal(holders("player/"+name), silent) {
			lost++
		}
		fans = append(fans, dial(t, gateway, name))
		fans[i].call("join", nil, nil)
	}

	host := dial(t, gateway, "host")
	all := int64(len(fans))
	question := trivia.Question{Text: "?", Choices: []string{"yes", "no"}, Seconds: 120}
	host.call("open", trivia.Show{Questions: []trivia.Question{question, question}, Prize: 1000 * all,
		IsManual: true}.Payload(), nil)

	answerAll := func(q int) {
		for _, fan := range fans {
			fan.call("answer", map[string]int{"q": q, "choice": 0}, nil)
		}
	}

	host.openQuestion(1)
	answerAll(1)
	for _, name := range silent {
		testkit.Must(t, nodes.Freeze(name))
	}

	begun := time.Now()
	host.call("close", nil, nil)
	got := host.await("result").Stage.Result
	took := time.Since(begun)
	tier.CheckTime(t, "the result with silent machines", took, 30*time.Second)

	if got.Counts[0] != all-lost || got.Uncounted != lost {
		t.Errorf("%d players, %d on silent nodes: result after %v = %+v, want exactly those uncounted", all, lost, took, got)
	}

	t.Logf("%d of %d players were not counted; the result came after %v", lost, all, time.Since(begun))
	for _, name := range silent {
		testkit.Must(t, nodes.Thaw(name))
	}

	testkit.Must(t, nodes.AwaitHealthy(t.Context(), testkit.Timeout))
	host.openQuestion(2)
	answerAll(2)
	host.call("close", nil, nil)
	host.await("result")
	host.call("next", nil, nil)

	if won := host.await("over").Winners; won.Count != all || won.Share != 1000 {
		t.Errorf("Winners = %+v, want %d with a share of 1000", won, all)
	}
}
