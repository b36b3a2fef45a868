//go:build integration && unix

package show

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

const (
	crowdQuestions = 3
	crowdSeconds   = 20
)

// card is what one player of the crowd has seen.
type card struct {
	Name         string
	Answers      [crowdQuestions]string // the acknowledged choices, as letters
	Took         []time.Duration
	Points, Rank int
}

// A crowd on four nodes plays for points, and everybody writes in a chat once a minute. Counts, ranks and the export must be what the
// players have seen. The players are in four processes, because one would exceed the limit of open files.
func TestCrowd_PlaysShow(t *testing.T) {
	long(t)
	crowdSize := tier.Pick(1000, 1000, 40_000)
	nodes := testkit.StartNodes(t, cluster.NodesOptions{Count: 4,
		Args: []string{"--connections-per-address=off", "--new-connections-per-address=off", "--heartbeat=60s"}})
	host := dial(t, nodes.Process("a").Players, "host")
	question := trivia.Question{Text: "Which is it?", Choices: []string{"this", "that", "both", "neither"}, Seconds: crowdSeconds}
	host.call("open", trivia.Show{Questions: slices.Repeat([]trivia.Question{question}, crowdQuestions), Prize: 1e6,
		Kind: trivia.Points, Places: 3, IsManual: true, HasPages: true, HasExport: true}.Payload(), nil)

	players, killPlayers := context.WithCancel(t.Context())
	defer killPlayers()
	var blocks []*bufio.Scanner
	for i, node := range nodes.Names() {
		cmd := exec.CommandContext(players, os.Args[0], "-test.run=^TestCrowd_Subprocess$")
		cmd.Stderr = os.Stderr
		cmd.Env = append(os.Environ(), fmt.Sprint("GAMED_BLOCK=", i, " ", nodes.Process(node).Players),
			fmt.Sprint("GAMED_BLOCK_SIZE=", crowdSize/4))
		out, err := cmd.StdoutPipe()
		testkit.Must(t, err)
		testkit.Must(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // it has been killed
		blocks = append(blocks, bufio.NewScanner(out))
	}

	for _, b := range blocks {
		b.Scan()
		if b.Text() != "joined" {
			b.Scan() // the first line only names the test that has failed
			t.Fatalf("player subprocess printed %q, want joined", b.Text())
		}
	}

	var results []result
	for q := range crowdQuestions {
		host.openQuestion(q + 1)
		begun := time.Now()
		results = append(results, host.await("result").Stage.Result)
		t.Logf("result %d came %v after the question's end", q+1, time.Since(begun)-crowdSeconds*time.Second)
		time.Sleep(5 * time.Second) // the pace of a host; the test does not wait for anything
	}

	begun := time.Now()
	host.call("next", nil, nil)
	end := host.await("over")
	t.Logf("the winners came after %v", time.Since(begun))

	const cardsTimeout = 3 * time.Minute
	defer time.AfterFunc(cardsTimeout, killPlayers).Stop() // that ends a Scan
	cards := map[string]card{}
	for _, b := range blocks {
		for range crowdSize / 4 {
			var c card
			if !b.Scan() {
				t.Fatalf("got %d cards within %v of the winners, want %d", len(cards), cardsTimeout, crowdSize)
			}
			if json.Unmarshal(b.Bytes(), &c) != nil {
				t.Fatalf("player subprocess printed %q, want a card in JSON", b.Text())
			}
			cards[c.Name] = c
		}
	}

	begun = time.Now()
	file := gamed(t, "", "show", "export", "--addr", nodes.Process("b").Players, "--as", "producer")
	tier.ReportTime(t, "the export", time.Since(begun), 10*time.Second)
	judge(t, cards, results, end, file)
}

func judge(t *testing.T, cards map[string]card, results []result, end status, file string) {
	t.Helper()
	rows, err := csv.NewReader(strings.NewReader(file)).ReadAll()
	if err != nil || len(rows) != len(cards)+1 {
		t.Fatalf("export has %d rows for %d players, want a header and one row each (error: %v)", len(rows), len(cards), err)
	}

	var points []int
	var took []time.Duration
	for _, c := range cards {
		points = append(points, -c.Points)
		took = append(took, c.Took...)
	}

	slices.Sort(points)
	slices.Sort(took)
	paid := 0
	for _, row := range rows[1:] {
		c := cards[row[0]]
		sum := 0
		for q, letter := range c.Answers {
			worth, _ := strconv.Atoi(row[8+4*q])
			sum += worth
			if row[5+4*q] != letter || (worth >= 500) != (letter == "A") {
				t.Fatalf("player %+v does not match its exported row %v", c, row)
			} else if letter != "" {
				results[q].Counts[letter[0]-'A']--
			}
		}

		if rank := sort.SearchInts(points, -c.Points) + 1; sum != c.Points || rank != c.Rank {
			t.Fatalf("player = %+v, want %d points and rank %d", c, sum, rank)
		}

		prize, _ := strconv.Atoi(row[4])
		paid += prize
	}

	for q, r := range results {
		if !slices.Equal(r.Counts, make([]int64, 4)) {
			t.Errorf("question %d: counts minus acknowledged answers = %v, want all 0", q+1, r.Counts)
		}
	}

	if len(end.Best) != 100 || end.Best[99].Points != -points[99] || int64(paid) != end.Winners.Count*end.Winners.Share {
		t.Errorf("total paid = %d, final status = %+v; want winners * share paid, and the top 100 players", paid, end)
	}

	p99 := took[len(took)*99/100]
	t.Logf("%d of %d answers were in time; median %v, p99 %v", len(took), crowdQuestions*len(cards), took[len(took)/2], p99)
	tier.ReportTime(t, "p99 of the answers", p99, 500*time.Millisecond)
	if len(took) < crowdQuestions*len(cards) {
		t.Errorf("accepted answers = %d, want %d", len(took), crowdQuestions*len(cards))
	}
}

// TestCrowd_Subprocess is a subprocess of TestCrowd_PlaysShow. It prints "joined", and a card for each player at the end.
func TestCrowd_Subprocess(t *testing.T) {
	block, addr, isChild := strings.Cut(os.Getenv("GAMED_BLOCK"), " ")
	if !isChild {
		return
	}

	var logins errgroup.Group
	logins.SetLimit(50)
	var printing sync.Mutex
	for i := range blockSize(t) {
		logins.Go(func() error {
			pushes := make(chan client.Push, 2*crowdQuestions+1)
			mine := card{Name: fmt.Sprint("p", block, "-", i)}
			c, err := client.Dial(t.Context(), []string{addr}, client.Options{Name: mine.Name, Dialer: dialSkimming, OnPush: func(p client.Push) {
				if p.Topic == topic && p.Event != "stage" {
					pushes <- p
				}
			}})
			if err != nil {
				return err
			}

			go func() {
				mine.play(member{c, t, topic}, pushes)
				printing.Lock()
				defer printing.Unlock()
				_ = json.NewEncoder(os.Stdout).Encode(mine) // the parent notices a missing card
			}()

			if _, err = c.Join(t.Context(), topic); err == nil {
				_, err = c.Join(t.Context(), "chat:show")
			}
			return err
		})
	}

	testkit.Must(t, logins.Wait())
	fmt.Println("joined")
	select {} // until the parent kills this process
}

// skimming is a connection that reads the chat's lines from the socket, but does not pass them to the client library. Real players have a
// phone each. Here, ten callbacks for each of them used two cores for a second, and the answers' acknowledgements waited behind them.
type skimming struct {
	net.Conn
	in   *bufio.Reader
	sign string // the part of signOfLife that Read has not returned yet
	left int    // bytes of the current frame that Read has not returned yet
}

// signOfLife is a frame of an unknown kind that replaces the dropped lines of one write. They count as a heartbeat, so the library
// must see that something arrived. Otherwise the whole crowd sends PING.
const signOfLife = "\x00\x00\x00\x02\x91\x7f"

func dialSkimming(ctx context.Context, addr string) (net.Conn, error) {
	c, err := (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp", addr)
	return &skimming{Conn: c, in: bufio.NewReaderSize(c, 2048)}, err
}

func (s *skimming) Read(b []byte) (int, error) {
	for s.left == 0 && s.sign == "" {
		head, err := s.in.Peek(wire.LengthSize)
		if err != nil {
			return 0, err
		}
		s.left = wire.LengthSize + int(binary.BigEndian.Uint32(head))
		if s.left <= s.in.Buffered() {
			frame, _ := s.in.Peek(s.left)
			if push, ok := wire.ParsePush(frame[wire.LengthSize:]); ok && string(push.Topic) == "chat:show" {
				_, _ = s.in.Discard(s.left) // it is in the buffer
				s.left = 0
				if s.in.Buffered() == 0 {
					s.sign = signOfLife
				}
			}
		}
	}

	if s.sign != "" {
		n := copy(b, s.sign)
		s.sign = s.sign[n:]
		return n, nil
	}

	n, err := s.in.Read(b[:min(len(b), s.left)])
	s.left -= n
	return n, err
}

// chat writes a line now, and once a minute. The line may be sampled.
func (m member) chat() {
	_, _ = m.Call(m.t.Context(), "chat:show", "say", map[string]string{"text": "What a question! I never knew that."})
	time.AfterFunc(time.Minute, m.chat)
}

// play does what the players' page does, and chats. Like the page, it fetches its rank in the background. Otherwise a slow reply would use
// up the time of the next question.
func (mine *card) play(m member, pushes <-chan client.Push) {
	var fetches sync.WaitGroup
	defer fetches.Wait()

	answered := 0
	for p := range pushes {
		question, isOver := m.readProgress(p)
		switch {
		case isOver:
			mine.fetchRank(m)
			return
		case question.Q > answered:
			if answered == 0 {
				time.AfterFunc(tier.Draw(time.Minute, "chat", m.Player()), m.chat)
			}
			answered = question.Q
			mine.answer(m, question.Q, time.Duration(question.ClosesInMS)*time.Millisecond)
		default:
			fetches.Go(func() { new(card).fetchRank(m) })
		}
	}
}

// shownQuestion is the part of a question that the crowd reads.
type shownQuestion struct {
	Q          int
	ClosesInMS int64 `msgpack:"closes_in_ms"`
}

// readProgress returns the question that a push shows, if any. A player who had to reconnect may get "state" instead of the other pushes.
func (m member) readProgress(p client.Push) (question shownQuestion, isOver bool) {
	var err error
	switch p.Event {
	case "winners":
		isOver = true
	case "question":
		err = p.Payload.Decode(&question)
	case "state":
		var state struct {
			Phase    string
			Question shownQuestion
		}
		err = p.Payload.Decode(&state)
		question, isOver = state.Question, state.Phase == "over"
	}

	if err != nil {
		fmt.Fprintf(os.Stderr, "%s, push %s: %v\n", m.Player(), p.Event, err)
	}
	return question, isOver
}

func (mine *card) answer(m member, q int, timeLeft time.Duration) {
	time.Sleep(min(tier.Draw(crowdSeconds*time.Second*3/4, "delay", m.Player(), q), timeLeft*3/4))
	choice := max(0, tier.Draw(7, "choice", m.Player(), q)-3)
	begun := time.Now()
	if _, err := m.Call(m.t.Context(), topic, "answer", map[string]int{"q": q, "choice": choice}); err != nil {
		fmt.Fprintf(os.Stderr, "%s, question %d: %v after %v\n", mine.Name, q, err, time.Since(begun))
		return
	}

	mine.Answers[q-1] = string(rune('A' + choice))
	mine.Took = append(mine.Took, time.Since(begun))
}

func (mine *card) fetchRank(m member) {
	for attempt := 0; mine.Rank == 0; attempt++ {
		time.Sleep(tier.Draw(2*time.Second, "rank", m.Player(), attempt))
		if me, err := m.Call(m.t.Context(), topic, "me", nil); err == nil {
			_ = me.Decode(mine) // a failure leaves the rank at 0
		}
	}
}
