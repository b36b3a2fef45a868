// Package autohost hosts a show automatically: it opens and starts the show, and follows it to its end.
package autohost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/cli"
)

// Quizmaster hosts one show automatically.
type Quizmaster struct {
	Addrs       []string       // of nodes, as HOST:PORT
	Login       client.Options // with Name, Token or Tokens set
	Topic       string         // such as "trivia:friday"
	Show        trivia.Show
	OnEvent     func(event string, p client.Payload) // called with each event of the show
	Logf        func(format string, args ...any)     // called with everything else that the user should know
	MinPlayers  int                                  // number of players to wait for before the start
	WaitTimeout time.Duration                        // how long to wait for them; 0: until ctx ends

	lastQuestion int64 // the last question that was reported
}

// showEvent is a message from the client's callbacks to the host's goroutine.
type showEvent struct {
	event   string // "": the session was lost, and there is a new one
	payload client.Payload
}

// Run opens and starts the show and follows it to its end. The host does not play: it enters the room only after the first question has
// opened. Every wait has a deadline.
func (h *Quizmaster) Run(ctx context.Context) error {
	if err := h.openShowAndAwaitPlayers(ctx); err != nil {
		return err
	}

	pushes := make(chan showEvent, 256)
	c, err := h.dial(ctx, pushes)
	if err != nil {
		return err
	}
	defer c.Close()

	if _, err := c.Call(ctx, h.Topic, "start", nil); err != nil {
		return fmt.Errorf("start %s: %w", h.Topic, err)
	}

	err = h.joinAndReportQuestion(ctx, c)
	for isSilent := false; err == nil; {
		select {
		case n := <-pushes:
			isSilent = false
			if n.event == "" {
				err = h.joinAndReportQuestion(ctx, c)
				continue
			}
			h.reportEvent(n)
			if n.event == "winners" {
				return nil
			}
		case <-time.After(maxEventGap(h.Show)):
			if isSilent {
				return fmt.Errorf("nothing came from %s for %v: the show is stuck or its node is gone", h.Topic, 2*maxEventGap(h.Show))
			}
			isSilent = true
			if h.approveIfAsked(ctx, c) {
				continue
			}
			err = h.joinAndReportQuestion(ctx, c)
		case <-c.Done():
			return fmt.Errorf("the server ended the host's session: %w", c.Err())
		case <-ctx.Done():
			return fmt.Errorf("%w: the show in %s goes on without its host", context.Cause(ctx), h.Topic)
		}
	}
	return err
}

// approveIfAsked approves the payout of a show that waits for its host because a fault has left some finalists out of the count. An
// automatically hosted show has no human host who could decide.
func (h *Quizmaster) approveIfAsked(ctx context.Context, c *client.Client) bool {
	if h.Show.NeedsApproval {
		return false
	}
	if _, err := c.Call(ctx, h.Topic, "approve", nil); err != nil { // conflict in any other phase
		return false
	}
	h.Logf("some players could not be counted: the prize is divided among the other winners")
	return true
}

// reportEvent reports an event. A question is reported only once, although the host sees it again when it joins the room again.
func (h *Quizmaster) reportEvent(event showEvent) {
	if event.event == "question" {
		f := event.payload.Fields()
		q := f.IntOr("q", 0)
		if q <= h.lastQuestion {
			return
		}
		h.lastQuestion = q
	}
	h.OnEvent(event.event, event.payload)
}

// dial logs in. pushes gets the events of the show, and an empty showEvent for each new session after the first.
func (h *Quizmaster) dial(ctx context.Context, pushes chan showEvent) (*client.Client, error) {
	opt := h.Login
	first := true
	send := func(n showEvent) {
		select {
		case pushes <- n:
		case <-ctx.Done():
		}
	}

	if pushes != nil {
		opt.OnPush = func(p client.Push) {
			if strings.HasPrefix(p.Topic, h.Topic) && p.Offset > 0 && p.Event != "stage" {
				send(showEvent{p.Event, p.Payload})
			}
		}
		opt.OnConnect = func(w client.Connected) {
			if !first {
				h.Logf("connected again, to %s", w.Node)
				if !w.Resumed || slices.Contains(slices.Collect(maps.Values(w.Missed)), true) {
					send(showEvent{})
				}
			}
			first = false
		}
	}

	opt.OnDisconnect = func(err error) { h.Logf("connection lost: %v", err) }
	c, err := client.Dial(ctx, h.Addrs, opt)
	if err != nil {
		return nil, cli.LoginError(h.Addrs, err)
	}
	return c, nil
}

// openShowAndAwaitPlayers opens the show and waits for players. The host has to join the room to see how many there are. Afterwards it
// leaves with BYE, which takes effect before anything that the same player sends later.
func (h *Quizmaster) openShowAndAwaitPlayers(ctx context.Context) error {
	c, err := h.dial(ctx, nil)
	if err != nil {
		return err
	}
	defer c.Close()

	if _, err := c.Call(ctx, h.Topic, "open", h.Show.Payload()); err != nil {
		return fmt.Errorf("open %s: %w", h.Topic, err)
	}

	if h.WaitTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, h.WaitTimeout,
			fmt.Errorf("fewer than %s came within %v", admin.Plural(h.MinPlayers, "player"), h.WaitTimeout))
		defer cancel()
	}

	lastReported := int64(-1)
	for h.MinPlayers > 0 {
		p, err := h.joinOwnBranch(ctx, c)
		if err != nil {
			return fmt.Errorf("read the lobby of %s: %w", h.Topic, cmp.Or(context.Cause(ctx), err))
		}

		f := p.Fields()
		players := f.Int("players") - 1 // without the host itself
		if f.Err() != nil {
			return fmt.Errorf("read the lobby of %s: %w", h.Topic, f.Err())
		}
		if players != lastReported {
			h.Logf("%d of %s", players, admin.Plural(h.MinPlayers, "player"))
			lastReported = players
		}
		if players >= int64(h.MinPlayers) {
			return nil
		}
		if !wait.Sleep(ctx, 300*time.Millisecond) {
			return fmt.Errorf("wait for players: %w", context.Cause(ctx))
		}
	}
	return nil
}

func (h *Quizmaster) joinOwnBranch(ctx context.Context, c *client.Client) (client.Payload, error) {
	topic, err := c.Branch(ctx, h.Topic)
	if err != nil {
		return nil, err
	}
	return c.Join(ctx, topic)
}

// joinAndReportQuestion enters the room and reports the question that is open now, if there is one.
func (h *Quizmaster) joinAndReportQuestion(ctx context.Context, c *client.Client) error {
	p, err := h.joinOwnBranch(ctx, c)
	if err != nil {
		return fmt.Errorf("join %s: %w", h.Topic, err)
	}

	f := p.Fields()
	if f.Has("question") {
		h.reportEvent(showEvent{"question", f.Raw("question")})
	}
	if f.Text("phase") == "over" {
		return errors.New("the show finished while the host was away; the winners' accounts in the bank game show any prizes paid")
	}
	return f.Err()
}

// maxEventGap returns the longest time without any event in a running show. If a node fails, it can be some seconds more.
func maxEventGap(s trivia.Show) time.Duration {
	var most float64
	for _, q := range s.Questions {
		most = max(most, q.Seconds)
	}
	return time.Duration((s.Pause+most+s.Delay+trivia.DefaultGrace)*float64(time.Second)) + 10*time.Second
}
