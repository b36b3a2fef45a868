//go:build integration && !linux

package hostile

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"gamed/protocol"
)

// probe is a player who measures the server's response time, including the time until the test reads the reply.
type probe struct {
	*peer
	ref uint64
}

func newProbe(t testing.TB, n *node, name string) *probe {
	p, _ := mustLogin(t, n.Players, name, "")
	return &probe{peer: p}
}

func (p *probe) echo() (time.Duration, error) {
	p.ref++
	_ = p.SetDeadline(time.Now().Add(patience))
	began := time.Now()
	r, err := p.call(p.ref, "echo:", "e", nil)
	if err == nil && r.Status != protocol.CodeOK {
		err = fmt.Errorf("echo reply = %v, want ok", r)
	}
	return time.Since(began), err
}

func first(f func()) error {
	f()
	return errors.ErrUnsupported
}
