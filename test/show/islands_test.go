//go:build integration && unix

package show

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

const (
	lead            = "trivia:show..8"
	islandQuestions = 6
	islandSeconds   = 10
)

// ticket is what one player on an island has seen. Choice 0 is always correct.
type ticket struct {
	Answers     [islandQuestions]reply
	Solved      [islandQuestions]time.Time
	IsUncounted bool
	Balance     int64
}

type reply struct {
	Choice int
	Asked  time.Time     // when the client got the question
	Delay  time.Duration // how long it meant to wait then. If Sent is much later, its process was starved
	Sent   time.Time     // zero if the player was eliminated
	Err    string
}

func (r reply) isRight() bool { return !r.Sent.IsZero() && r.Choice == 0 }

func players(of *cluster.Nodes) (addrs []string) {
	for _, name := range of.Names() {
		addrs = append(addrs, of.Process(name).Players)
	}
	return addrs
}

// A hub and three islands of three nodes play an elimination, with a fault in each question and one at the payout.
func TestIslands(t *testing.T) {
	long(t)
	islanders := tier.Pick(600, 600, 30_000)
	hub := testkit.StartNodes(t, cluster.NodesOptions{
		Args: []string{"--connections-per-address=off", "--new-connections-per-address=off", "--heartbeat=60s"}})
	var islands [3]*cluster.Nodes
	var bridges [3][]*exec.Cmd
	for i := range islands {
		var err error
		islands[i], err = hub.AddIsland(t.Context())
		testkit.Must(t, err)
		for range 2 {
			b, err := hub.Bridge(t.Context(), islands[i], lead)
			testkit.Must(t, err)
			bridges[i] = append(bridges[i], b)
		}
	}

	signal := func(s syscall.Signal, which ...int) {
		for _, i := range which {
			for _, b := range bridges[i] {
				testkit.Must(t, b.Process.Signal(s))
			}
		}
	}

	killOwner := func(nodes *cluster.Nodes, key string) {
		owner, _, err := nodes.Locate(t.Context(), key)
		testkit.Must(t, err)
		_, err = nodes.Kill(owner)
		testkit.Must(t, err)
	}

	c, err := client.Dial(t.Context(), players(hub), client.Options{Name: "host", CallTimeout: 2 * time.Minute})
	testkit.Must(t, err)
	defer c.Close()

	host := member{c, t, lead}
	question := trivia.Question{Text: "Which is it?", Choices: []string{"this", "that"}, Seconds: islandSeconds}
	const prize = 100_000_007
	host.call("open", trivia.Show{Questions: slices.Repeat([]trivia.Question{question}, islandQuestions), Prize: prize,
		IsManual: true, HasPages: true, NeedsApproval: true, HasExport: true}.Payload(), nil)
	finish := startIslanders(t, islands[:], islanders/3, 0)

	// The sleeps set how long each fault lasts, and when in the question it starts.
	after := func(d time.Duration, fault func()) { time.Sleep(d); fault() }
	faults := [islandQuestions]struct {
		name           string
		before, during func()
	}{
		{"the lead's node dies", nil, func() { after(3*time.Second, func() { killOwner(hub, "trivia/show..8") }) }},
		{"nodes of a head and a branch die", nil, func() {
			after(3*time.Second, func() { killOwner(islands[0], "trivia/show..8"); killOwner(islands[1], "trivia/show..8.3") })
		}},
		{"one bridge dies", nil, func() {
			after(9*time.Second, func() { testkit.Must(t, bridges[0][1].Process.Kill()); bridges[0] = bridges[0][:1] })
		}},
		{"an island gets the question late", func() { signal(syscall.SIGSTOP, 2) }, func() {
			after(6*time.Second, func() { signal(syscall.SIGCONT, 2) })
		}},
		{"nobody reaches the hub", nil, func() {
			after(5*time.Second, func() { signal(syscall.SIGSTOP, 0, 1, 2) })
			after(25*time.Second, func() { signal(syscall.SIGCONT, 0, 1, 2) })
		}},
		{"an island is cut off for long", nil, func() { after(5*time.Second, func() { signal(syscall.SIGSTOP, 2) }) }},
	}

	var results []result
	for q, fault := range faults {
		if fault.before != nil {
			fault.before()
		}
		host.openQuestion(q + 1)
		begun := time.Now()
		fault.during()
		results = append(results, host.await("result").Stage.Result)
		t.Logf("%s: after %.1f s %+v", fault.name, time.Since(begun).Seconds(), results[q])
		if want := 4 - q/5; len(results[q].Islands) != want {
			t.Fatalf("counted clusters = %v, want %d of them", results[q].Islands, want)
		}
		time.Sleep(3 * time.Second) // the pace of a host
	}

	signal(syscall.SIGCONT, 2) // its players were excused from the last question, and are still in
	testkit.Await(t, "the island to reconnect", func() bool {
		var s struct {
			Islands []struct{ Connected, Counted bool }
		}
		host.call("status", nil, &s)
		return !slices.ContainsFunc(s.Islands, func(i struct{ Connected, Counted bool }) bool { return !i.Connected || !i.Counted })
	})
	host.call("next", nil, nil)
	host.await("approval")
	signal(syscall.SIGSTOP, 1) // its winners are counted
	host.call("approve", nil, nil)
	host.call("give_up", map[string]string{"island": "i2"}, nil)
	won := host.await("over").Winners
	signal(syscall.SIGCONT, 1)

	var file string
	var exportErr error // until the island is back, the export is incomplete and the command fails
	if !testkit.Within(time.Minute, func() bool {
		file, exportErr = tryGamed(t, "", "show", "export", "--name", "show..8", "--addr", strings.Join(players(hub), ","), "--as", "producer")
		return exportErr == nil && strings.Count(file, ",winner,") == int(won.Count) && strings.Count(file, "\n") == islanders+1
	}) {
		t.Errorf("export has %d lines and %d winners (error: %v), want all players and %+v",
			strings.Count(file, "\n"), strings.Count(file, ",winner,"), exportErr, won)
	}

	for _, name := range hub.Alive() { // the accounts do not need the hub
		_, err := hub.Kill(name)
		testkit.Must(t, err)
	}
	judgeIslands(t, finish(), results, won.Count, won.Share, prize)
}

func judgeIslands(t *testing.T, tickets [][]ticket, results []result, winners, share, prize int64) {
	t.Helper()
	for q, r := range results {
		var counts [2]int64
		var last, solved time.Time
		for i, island := range tickets {
			for _, p := range island {
				a := p.Answers[q]
				if at := p.Solved[q]; !at.IsZero() && (solved.IsZero() || at.Before(solved)) {
					solved = at
				}
				isIn := q == 0 || p.Answers[q-1].isRight()
				if !isIn || !slices.Contains(r.Islands, cluster.IslandName(i+1)) {
					continue
				} else if a.Sent.IsZero() || a.Err != "" {
					t.Fatalf("question %d: a player on island %d missed it, or a timely answer failed: %+v", q+1, i+1, a)
				}
				counts[a.Choice]++
				if a.Sent.After(last) {
					last = a.Sent
				}
			}
		}

		if !slices.Equal(counts[:], r.Counts) || r.Alive != counts[0] || !last.Before(solved) {
			t.Errorf("question %d: acknowledged %v, last at %v; result %+v at %v; want equal counts, result last", q+1, counts, last, r, solved)
		}
	}

	paid := int64(0)
	for i, island := range tickets {
		for _, p := range island {
			last := p.Answers[islandQuestions-1]
			isWrong := !last.Sent.IsZero() && last.Err == "" && !last.isRight() // an accepted answer stands
			isExcused := i == 2 && p.Answers[islandQuestions-2].isRight() && !isWrong
			isWinner := isExcused || last.isRight()
			paid += p.Balance
			if p.Balance != map[bool]int64{true: share}[isWinner] || p.IsUncounted != isExcused {
				t.Fatalf("share %d, island %d: player has a wrong Balance or IsUncounted: %+v", share, i+1, p)
			}
		}
	}

	t.Logf("%d winners got %d of %d", winners, paid, prize)
	if paid != winners*share || paid > prize || winners == 0 {
		t.Errorf("total paid = %d, want %d winners * %d, at most %d, and at least one winner", paid, winners, share, prize)
	}
}

// startIslanders starts the players, and returns when all have joined. finish returns their tickets, by island.
func startIslanders(t *testing.T, islands []*cluster.Nodes, each, niceness int) (finish func() [][]ticket) {
	var blocks []*bufio.Scanner
	var orders []io.Closer
	for i, island := range islands {
		cmd := exec.CommandContext(t.Context(), "nice", "-n", fmt.Sprint(niceness), os.Args[0], "-test.run=^TestIslandPlayers_Subprocess$")
		cmd.Stderr, cmd.Env = os.Stderr, append(os.Environ(), "GAMED_ISLAND_ADDRS="+strings.Join(players(island), ","),
			fmt.Sprint("GAMED_BLOCK=", i), fmt.Sprint("GAMED_BLOCK_SIZE=", each))
		in, err := cmd.StdinPipe()
		testkit.Must(t, err)
		out, err := cmd.StdoutPipe()
		testkit.Must(t, err)
		testkit.Must(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // it has been killed
		blocks = append(blocks, bufio.NewScanner(out))
		orders = append(orders, in)
	}

	for _, b := range blocks {
		b.Scan()
		if b.Text() != "joined" {
			b.Scan() // the first line only names the test that has failed
			t.Fatalf("player subprocess printed %q, want joined", b.Text())
		}
	}

	return func() (all [][]ticket) {
		for i, b := range blocks {
			testkit.Must(t, orders[i].Close())
			all = append(all, make([]ticket, each))
			for n := range all[i] {
				b.Scan()
				if json.Unmarshal(b.Bytes(), &all[i][n]) != nil {
					b.Scan()
					t.Fatalf("player subprocess printed %q, want a ticket in JSON", b.Text())
				}
			}
		}
		return all
	}
}

// TestIslandPlayers_Subprocess is a subprocess of TestIslands. It prints "joined", and the tickets when its input is closed.
func TestIslandPlayers_Subprocess(t *testing.T) {
	addrs := strings.Split(os.Getenv("GAMED_ISLAND_ADDRS"), ",")
	if addrs[0] == "" {
		return
	}

	var mu sync.Mutex
	size := blockSize(t)
	tickets := make([]ticket, size)
	clients := make([]*client.Client, size)
	topics := make([]string, size)
	ctx := t.Context()

	forAll := func(f func(i int) error) {
		var all errgroup.Group
		all.SetLimit(50)
		for i := range tickets {
			all.Go(func() error { return f(i) })
		}
		testkit.Must(t, all.Wait())
	}

	answer := func(i, q int, a reply) {
		a.Choice, a.Sent = tier.Draw(11, "choice", os.Getenv("GAMED_BLOCK"), i, q)/10, time.Now()
		if _, err := clients[i].Call(ctx, topics[i], "answer", map[string]int{"q": q, "choice": a.Choice}); err != nil {
			a.Err = err.Error()
		}
		mu.Lock()
		defer mu.Unlock()
		tickets[i].Answers[q-1] = a
	}

	forAll(func(i int) (err error) {
		name := fmt.Sprint("p", os.Getenv("GAMED_BLOCK"), "-", i)
		o := client.Options{Name: name, BackoffMax: 500 * time.Millisecond, OnPush: func(p client.Push) {
			mu.Lock()
			defer mu.Unlock()
			fields := p.Payload.Fields()
			switch q := int(fields.IntOr("q", 0)); {
			case p.Event == "result":
				tickets[i].Solved[q-1] = time.Now()
			case p.Event == "question" && (q == 1 || tickets[i].Answers[q-2].isRight()):
				delay := tier.Draw(time.Duration(fields.Int("closes_in_ms")+1)*time.Millisecond*3/4, "delay", name, q)
				a := reply{Asked: time.Now(), Delay: delay}
				time.AfterFunc(delay, func() { answer(i, q, a) })
			}
		}}

		if clients[i], err = client.Dial(ctx, slices.Concat(addrs[i%len(addrs):], addrs[:i%len(addrs)]), o); err != nil {
			return err
		} else if topics[i], err = clients[i].Branch(ctx, lead); err != nil {
			return err
		}

		_, err = clients[i].Join(ctx, topics[i])
		return err
	})

	fmt.Println("joined")
	_, _ = io.Copy(io.Discard, os.Stdin) // an error ends the wait too
	forAll(func(i int) error {
		me, err := clients[i].Call(ctx, topics[i], "me", nil)
		if err != nil {
			return err
		}
		account, err := clients[i].Call(ctx, "bank:", "balance", nil)
		own := me.Fields()
		balance := account.Fields()
		mu.Lock()
		defer mu.Unlock()
		tickets[i].IsUncounted, tickets[i].Balance = own.Bool("uncounted"), balance.Int("balance")
		return err
	})

	for _, p := range tickets {
		testkit.Must(t, json.NewEncoder(os.Stdout).Encode(p))
	}
	select {} // until the parent kills this process
}

// 100,000 players are in the branches of one cluster. The node of the lead is killed, and then that of a branch. Each room must be served
// again within a second, while the killed node's players reconnect.
func TestFailover_RecoversEveryRoom(t *testing.T) {
	tier.Require(t, tier.Full)
	nodes := testkit.StartNodes(t, cluster.NodesOptions{Count: 8,
		Args: []string{"--connections-per-address=off", "--new-connections-per-address=off", "--heartbeat=60s"}})
	host := dial(t, players(nodes)[0], "host")
	host.topic = lead
	host.call("open", trivia.Show{Questions: []trivia.Question{{Text: "?", Choices: []string{"a", "b"}, Seconds: 10}}}.Payload(), nil)
	startIslanders(t, slices.Repeat([]*cluster.Nodes{nodes}, 10), 10_000, 19) // real phones do not compete with the nodes for CPU

	ownerOf := func(key string) string {
		owner, _, err := nodes.Locate(t.Context(), strings.Replace(key, ":", "/", 1))
		testkit.Must(t, err)
		return owner
	}

	for _, room := range []string{lead, lead + ".0"} {
		testkit.Must(t, nodes.AwaitHealthy(t.Context(), 2*time.Minute))
		victim := ownerOf(room)
		gateway := slices.DeleteFunc(nodes.Alive(), func(name string) bool { return name == victim })[0]
		probes := map[string]member{} // by room. Their own entities and sockets are on other nodes
		for i := 0; len(probes) < 9; i++ {
			if name := fmt.Sprint("probe-", victim, i); ownerOf("player/"+name) != victim {
				probe := dial(t, nodes.Process(gateway).Players, name)
				own, err := probe.Branch(t.Context(), lead)
				testkit.Must(t, err)
				probes[own], probes[lead] = probe, probe
			}
		}

		owners := map[string]string{}
		for topic := range probes {
			owners[topic] = ownerOf(topic)
		}

		ended, err := nodes.ExpectExit(victim)
		testkit.Must(t, err)
		killed := time.Now()
		testkit.Must(t, nodes.Process(victim).Signal(os.Kill)) // nodes.Kill would wait for seconds, until the kernel has closed all sockets

		var all sync.WaitGroup
		for topic, probe := range probes {
			all.Go(func() {
				_, err := probe.Call(t.Context(), topic, "stage", nil)
				took := time.Since(killed)
				t.Logf("%s was killed: %s, on %s, replied after %v", victim, topic, owners[topic], took)
				tier.ReportTime(t, "a room's reply after a kill", took, time.Second)
				if err != nil {
					t.Errorf("%s: %v", topic, err)
				}
			})
		}

		all.Wait()
		<-ended // until then AwaitHealthy would wait for that node too
	}
}

// An island loses power just after its winners were counted. They must still be paid.
func TestWinners_SurviveIslandPowerCut(t *testing.T) {
	t.Parallel()
	const lead = "trivia:show..1"
	hub := testkit.StartNodes(t, cluster.NodesOptions{Count: 1, Args: []string{"--data-dir=" + t.TempDir() + "/{node}"}})
	island, err := hub.AddIsland(t.Context())
	testkit.Must(t, err)
	bridge, err := hub.Bridge(t.Context(), island, lead)
	testkit.Must(t, err)
	host := dial(t, players(hub)[0], "host")
	ann := dial(t, players(island)[0], "ann")
	host.topic, ann.topic = lead, lead+".0"
	host.call("open", trivia.Show{Questions: []trivia.Question{{Text: "?", Choices: []string{"a", "b"}, Seconds: 2}}, Prize: 7,
		IsManual: true, NeedsApproval: true}.Payload(), nil)
	ann.call("join", nil, nil)
	var seen struct{ Players int }
	testkit.Await(t, "the hub to know the player", func() bool { host.call("stage", nil, &seen); return seen.Players == 1 })
	host.call("start", nil, nil)
	testkit.Await(t, "the answer to count", func() bool {
		_, err := ann.Call(t.Context(), ann.topic, "answer", map[string]int{"q": 1, "choice": 0})
		return err == nil
	})
	host.await("result")
	host.call("next", nil, nil)
	host.await("approval")
	node := island.Names()[0]
	_, err = island.Kill(node)
	testkit.Must(t, errors.Join(err, bridge.Process.Kill(), island.StartAll(t.Context(), node), island.AwaitHealthy(t.Context(), time.Minute)))

	state := gamed(t, "", "state", "ann", "--admin", island.Process(node).Admin)
	if !strings.Contains(state, `"role": 4`) {
		t.Errorf("ann's state after the power cut = %s, want role 4 (finalist)", state)
	}

	ann = dial(t, players(island)[0], "ann")
	ann.topic = lead + ".0"
	host.call("approve", nil, nil)
	_, err = hub.Bridge(t.Context(), island, lead)
	testkit.Must(t, err)
	ann.call("join", nil, nil)
	ann.topic = "bank:"
	var account struct{ Balance int }
	testkit.Await(t, "the prize", func() bool { ann.call("balance", nil, &account); return account.Balance == 7 })

	_, err = ann.Call(t.Context(), ann.topic, "transfer", map[string]any{"to": "host", "amount": 7})
	if code, _ := client.CodeOf(err); code != protocol.CodeNotFound {
		t.Errorf("transfer to a player of the hub = %v, want not_found", err)
	}
}

// An island is destroyed during the first question, and the hub during the second.
func TestShow_IslandThenHubDestroyed(t *testing.T) {
	tier.Require(t, tier.Full)
	const lead = "trivia:show..1"
	hub := testkit.StartNodes(t, cluster.NodesOptions{Count: 1})
	var islands []*cluster.Nodes
	var fans []member
	for i := range 3 {
		island, err := hub.AddIsland(t.Context())
		testkit.Must(t, err)
		_, err = hub.Bridge(t.Context(), island, lead)
		testkit.Must(t, err)
		islands, fans = append(islands, island), append(fans, dial(t, players(island)[0], fmt.Sprint("fan", i)))
		fans[i].topic = lead + ".0"
	}

	host := dial(t, players(hub)[0], "host")
	host.topic = lead
	question := trivia.Question{Text: "?", Choices: []string{"a", "b"}, Seconds: 3}
	host.call("open", trivia.Show{Questions: []trivia.Question{question, question}, Prize: 8,
		IsManual: true}.Payload(), nil)

	for _, fan := range fans {
		fan.call("join", nil, nil)
	}

	var seen struct{ Players int }
	testkit.Await(t, "the hub to know the players", func() bool { host.call("stage", nil, &seen); return seen.Players == len(fans) })
	answerAndDestroy := func(q int, nodes *cluster.Nodes) {
		for _, fan := range fans {
			testkit.Await(t, "the answer to count", func() bool {
				_, err := fan.Call(t.Context(), fan.topic, "answer", map[string]int{"q": q, "choice": 0})
				return err == nil
			})
		}
		_, err := nodes.Kill(nodes.Names()[0])
		testkit.Must(t, err)
	}

	host.call("start", nil, nil)
	answerAndDestroy(1, islands[2])
	r := host.await("result").Stage.Result
	if r.Counts[0] != 2 || r.Uncounted != 1 || !slices.Equal(r.Islands, []string{"gamed", "i1", "i2"}) {
		t.Errorf("result without the third island = %+v, want 2 answers, 1 uncounted, and the islands gamed, i1 and i2", r)
	}

	fans = fans[:2]
	host.call("next", nil, nil)
	answerAndDestroy(2, hub)

	testkit.Must(t, hub.StartAll(t.Context(), hub.Names()[0]))
	for i, fan := range fans {
		_, err := hub.Bridge(t.Context(), islands[i], lead) // the new hub has other ports
		testkit.Must(t, err)
		var welcome struct{ Phase string }
		testkit.Await(t, "the show to end", func() bool { fan.call("join", nil, &welcome); return welcome.Phase == "lobby" })
		var account struct{ Balance int }
		fan.topic = "bank:"
		fan.call("balance", nil, &account)
		if account.Balance != 0 {
			t.Errorf("balance = %d after a show without winners, want 0", account.Balance)
		}
	}
}

// A node starts from its store while the count of the winners is due. The count must wait until all players are loaded.
func TestCount_WaitsForStore(t *testing.T) {
	t.Parallel()
	const fans = 1000
	nodes := testkit.StartNodes(t, cluster.NodesOptions{Count: 1, Args: []string{"--data-dir=" + t.TempDir()}})
	host := dial(t, players(nodes)[0], "host")
	host.call("open", trivia.Show{Questions: []trivia.Question{{Text: "?", Choices: []string{"a", "b"}, Seconds: 1, IsPoll: true}},
		Pause: 2, Prize: fans, NeedsApproval: true}.Payload(), nil)

	for i := range fans {
		dial(t, players(nodes)[0], fmt.Sprint("p", i)).call("join", nil, nil)
	}

	host.call("start", nil, nil)
	host.await("result")
	due := time.After(2 * time.Second)
	_, _, err := nodes.Terminate("a", time.Minute)
	<-due // the pause ends while the node is down
	testkit.Must(t, errors.Join(err, nodes.StartAll(t.Context(), "a")))
	host = dial(t, players(nodes)[0], "host")
	var s status
	testkit.Await(t, "the count", func() bool { host.call("status", nil, &s); return s.Winners.Count > 0 || s.Stage.Phase == "over" })

	if s.Winners.Count != fans {
		t.Errorf("Winners.Count = %d, want %d", s.Winners.Count, fans)
	}
}

// A bridge between two clusters with tokens and TLS: only the right role gets through, and operators see the island.
func TestBridge_Secured(t *testing.T) {
	dir := t.TempDir()
	for _, line := range []string{"certs ca .", "certs server . players 127.0.0.1", "token --new-key EdDSA --auth-key-file keys.json"} {
		gamed(t, dir, strings.Fields(line)...)
	}

	flags := func(text string) []string { return strings.Fields(strings.ReplaceAll(text, "@", dir+"/")) }
	hub := testkit.StartNodes(t, cluster.NodesOptions{Count: 1,
		Args: flags("--auth jwt --auth-key-file @keys.json --tls-cert @players.pem --tls-key @players.key")})
	island, err := hub.AddIsland(t.Context())
	testkit.Must(t, err)

	start := func(ctx context.Context, role string) (page func(string) string) {
		for file, name := range map[string]string{"hub": "gamed", "island": "i1"} {
			write(t, dir, file+role, gamed(t, dir, "token", "--auth-key-file", "keys.json", "--cluster", name, "--role", role, "as-"+role))
		}

		admin := fmt.Sprint("127.0.0.1:", port.Free(t))
		_, err := hub.Bridge(ctx, island, lead,
			flags("--hub-tls-ca @ca.pem --tls-ca @ca.pem --hub-token-file @hub"+role+" --token-file @island"+role+" --admin "+admin)...)
		testkit.Must(t, err)

		return func(path string) string {
			answer, err := http.Get("http://" + admin + path)
			if err != nil {
				return err.Error()
			}
			defer answer.Body.Close()
			body, _ := io.ReadAll(answer.Body) // a truncated body fails the check
			return answer.Status + " " + string(body)
		}
	}

	shows := func(page func(string) string, path, want string) {
		t.Helper()
		if !testkit.Within(testkit.Timeout, func() bool { return strings.Contains(page(path), want) }) {
			t.Fatalf("%s does not contain %q: %s", path, want, page(path))
		}
	}

	impostor := start(t.Context(), "host")
	bridge := start(t.Context(), "bridge")
	shows(bridge, "/healthz", "200 OK")
	shows(bridge, "/metrics", `gamed_bridge_bytes_total{direction="up"}`)
	shows(impostor, "/metrics", `gamed_bridge_errors_total{direction="down"}`)
	shows(impostor, "/healthz", "503")
	shows(func(string) string {
		out, _ := hub.Command("a", "check").Output() // check fails because the cluster has only one node
		return string(out)
	}, "gamed check", "island i1: 0 players, 0 ms, connected: true, counted: true")
}
