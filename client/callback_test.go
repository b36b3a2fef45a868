package client

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// flooded returns a client whose queue is full of pushes. f runs in its first callback.
func flooded(t *testing.T, f func(c *Client)) (c *Client, p *peer) {
	t.Helper()
	s, dialer := servePipe(t)
	ready := make(chan struct{})
	var once sync.Once
	got := dial(t, Options{Dialer: dialer, PushQueue: 4, OnPush: func(Push) { once.Do(func() { <-ready; f(c) }) }}, s.addr)
	p = s.accept()
	p.welcome("s1", false)
	c = <-got

	var pushes []byte
	for i := range uint64(20) {
		pushes = wire.AppendPush(pushes, "chat:x", i+1, "said", nil)
	}
	go p.conn.Write(pushes) // a pipe has no buffer, so this blocks if the client stops reading
	synctest.Wait()

	if c.callbacks.pushes != 4 {
		t.Fatalf("%d pushes are queued, want 4", c.callbacks.pushes)
	}

	close(ready)
	return c, p
}

func within(t *testing.T, what string, done <-chan struct{}) {
	t.Helper()
	select {
	case <-done:
	case <-time.After(10 * time.Second):
		t.Fatal(what)
	}
}

func TestClose_WithFullQueue(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		closed := make(chan struct{})
		flooded(t, func(c *Client) { c.Close(); close(closed) })
		within(t, "Close from a callback hangs", closed)

		running := make(chan struct{})
		release := make(chan struct{})
		c, _ := flooded(t, func(*Client) { close(running); <-release })
		<-running
		closed = make(chan struct{})
		go func() { c.Close(); close(closed) }()
		within(t, "Close hangs while a callback runs", closed)
		close(release)
	})
}

func TestCall_FromCallback(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		took := make(chan error, 1)
		c, p := flooded(t, func(c *Client) {
			ctx, stop := context.WithTimeout(context.Background(), 5*time.Second)
			defer stop()
			_, err := c.Call(ctx, "echo:", "x", nil)
			took <- err
		})
		defer c.Abort()

		p.ok(p.call().Ref, nil)
		if err := <-took; err != nil {
			t.Error(err)
		}
	})
}

// A token may expire during a session. The client then fetches a new one and reconnects.
func TestTokens_RenewedOnExpiry(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		n := 0
		tokens := func(context.Context) (string, error) {
			n++
			return fmt.Sprint("token ", min(n, 2)), nil
		}
		got := dial(t, Options{Dialer: dialer, Tokens: tokens}, s.addr)
		p := s.accept()
		if h := p.hello(); h.Token != "token 1" {
			t.Fatalf("first HELLO = %+v, want token 1", h)
		}

		p.send(wire.AppendGoaway(nil, wire.Goaway{Code: protocol.CodeExpiredToken, RetryMS: -1}))
		p = s.accept()
		if h := p.welcome("s1", false); h.Token != "token 2" || h.Attempt != 2 {
			t.Fatalf("second HELLO = %+v, want token 2 and attempt 2", h)
		}

		c := <-got
		p.send(wire.AppendGoaway(nil, wire.Goaway{Code: protocol.CodeDraining}))
		p = s.accept()
		p.send(wire.AppendGoaway(nil, wire.Goaway{Code: protocol.CodeExpiredToken, RetryMS: -1}))
		within(t, "the client did not close although its token stays expired", c.Done())
	})
}
