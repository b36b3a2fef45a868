package demo

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"gamed/client"
	"gamed/games/quizzes"
	"gamed/games/trivia"
	"gamed/internal/base/wait"
	"gamed/internal/part"
)

// bot is a player that thinks for a while and is sometimes wrong.
type bot struct {
	name           string
	topic          string // of the show
	addrs          []string
	dial           func(ctx context.Context, addr string) (net.Conn, error)
	skill          float64        // probability that it knows the answer
	correctAnswers map[string]int // index of the right answer, by the question's text

	node   atomic.Value // string: see connectedNodeName
	totals *botTotals
}

// botTotals count what has happened to several bots.
type botTotals struct {
	answers      atomic.Uint64 // answers that were accepted
	refused      atomic.Uint64 // answers that were refused, for example because they came too late
	failed       atomic.Uint64 // calls without an answer of the server
	reconnects   atomic.Uint64 // number of reconnects
	lostSessions atomic.Uint64 // number of sessions lost
}

func (d *demo) newBot(index int) *bot {
	return &bot{name: fmt.Sprintf("bot-%02d", index+1), topic: d.showTopic(), addrs: d.playerAddrs(index), dial: d.dialRunningNode,
		correctAnswers: d.correctAnswers, skill: 0.75 + rand.Float64()/4, totals: &d.totals}
}

// connectedNodeName returns the node that the bot is connected to, or "".
func (b *bot) connectedNodeName() string {
	node, _ := b.node.Load().(string)
	return node
}

// run plays until ctx ends.
func (b *bot) run(ctx context.Context) {
	questions := make(chan client.Payload, 8) // if more questions wait, the bot is so far behind that they are closed anyway
	newSession := make(chan struct{}, 1)      // there is a new session: join the room again
	offer := func(p client.Payload) {
		select {
		case questions <- p:
		default:
		}
	}

	opt := client.Options{Name: b.name, BackoffMax: time.Second, CallTimeout: 15 * time.Second, Dialer: b.dial}
	opt.OnPush = func(p client.Push) {
		if p.Event == "question" {
			offer(p.Payload)
		}
	}

	first := true
	opt.OnConnect = func(w client.Connected) {
		b.node.Store(w.Node)
		if !first {
			b.totals.reconnects.Add(1)
		}
		if !w.Resumed {
			if !first {
				b.totals.lostSessions.Add(1)
			}
			wait.TrySignal(newSession)
		}
		first = false
	}

	opt.OnDisconnect = func(error) { b.node.Store("") }
	c := b.dialWithRetry(ctx, opt)
	if c == nil {
		return
	}
	defer c.Close()

	if own, err := c.Branch(ctx, b.topic); err == nil { // otherwise the join fails, and is counted
		b.topic = own
	}

	for {
		select {
		case <-ctx.Done():
			return
		case <-c.Done():
			b.node.Store("")
			return
		case <-newSession:
			p, err := c.Join(ctx, b.topic)
			if err != nil {
				b.totals.failed.Add(1)
				wait.Sleep(ctx, 500*time.Millisecond)
				wait.TrySignal(newSession)
				continue
			}
			f := p.Fields()
			if f.Has("question") {
				offer(f.Raw("question").Clone())
			}
		case q := <-questions:
			b.answerQuestion(ctx, c, q)
		}
	}
}

func (b *bot) dialWithRetry(ctx context.Context, opt client.Options) *client.Client {
	for ctx.Err() == nil {
		if c, err := client.Dial(ctx, b.addrs, opt); err == nil {
			return c
		}
		b.totals.failed.Add(1)
		wait.Sleep(ctx, time.Second)
	}
	return nil
}

// answerQuestion waits like a player who thinks, and answers a question.
func (b *bot) answerQuestion(ctx context.Context, c *client.Client, question client.Payload) {
	f := question.Fields()
	number := f.Int("q")
	closes := f.IntOr("closes_in_ms", 0)
	choices := int64(len(f.List("choices")))
	if f.Err() != nil || choices == 0 {
		return
	}

	choice := rand.Int64N(choices)
	if right, ok := b.correctAnswers[f.Text("text")]; ok && rand.Float64() < b.skill {
		choice = int64(right)
	}

	// Most bots think for about a third of the time. A few are so slow that their answers may come too late.
	think := time.Duration(float64(closes)*min(0.1+0.25*rand.ExpFloat64(), 0.97)) * time.Millisecond
	if !wait.Sleep(ctx, think) {
		return
	}

	_, err := c.Call(ctx, b.topic, "answer", part.NewMap().Int("q", number).Int("choice", choice))
	switch _, refused := client.CodeOf(err); {
	case err == nil:
		b.totals.answers.Add(1)
	case refused:
		b.totals.refused.Add(1)
	case ctx.Err() == nil:
		b.totals.failed.Add(1)
	}
}

// dialRunningNode connects to a node of the demo. If the node has ended, it connects to a running one instead. So a bot comes back even if
// all nodes that it knows are gone.
func (d *demo) dialRunningNode(ctx context.Context, addr string) (net.Conn, error) {
	alive := d.playerAddrs(rand.IntN(100))
	if !slices.Contains(alive, addr) && len(alive) > 0 {
		addr = alive[0]
	}
	var dialer net.Dialer
	return dialer.DialContext(ctx, "tcp", addr)
}

// randomShow returns the next show, with random questions.
func (d *demo) randomShow() trivia.Show {
	all := quizzes.General()
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	show := trivia.Show{Questions: all[:min(d.opt.questions, len(all))], Prize: 1000, Pause: d.opt.pause.Seconds()}
	show.HasPages = true
	show.Kind = trivia.Points // a visitor who comes late or answers wrongly plays on
	show.Places = 3
	show.Grace = 0.3 // all players are on this machine
	for i := range show.Questions {
		show.Questions[i].Seconds = d.opt.answerTime.Seconds()
	}
	return show
}
