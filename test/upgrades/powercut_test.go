//go:build integration

package upgrades

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/testkit"
)

// TestPredecessor_StreamsAfterPowerCut: one release starts from the store, and the other takes over its rooms and sessions before the
// listeners are back. The releases differ in how they mark offsets that may have been used before.
func TestPredecessor_StreamsAfterPowerCut(t *testing.T) {
	old, next := buildReleases(t)
	t.Run("upgrade", func(t *testing.T) { moveAfterPowerCut(t, old, next) })
	t.Run("rollback", func(t *testing.T) { moveAfterPowerCut(t, next, old) })
}

func moveAfterPowerCut(t *testing.T, first, second release) {
	t.Parallel()
	c := startCluster(t, first, "--data-dir="+filepath.Join(t.TempDir(), "{node}"))
	var listeners []*roomListener
	for i := range 6 {
		listeners = append(listeners, newRoomListener(t, c.addrs, i))
	}
	pushToAll := func() {
		for _, l := range listeners {
			l.push(t, c.addrs)
		}
	}

	pushToAll()
	time.Sleep(2 * time.Second) // the rooms are persisted
	pushToAll()                 // these lines are probably not
	for _, l := range listeners {
		l.await(t, 2)
		l.isOffline.Store(true)
	}
	for _, node := range c.Names() {
		_, err := c.Kill(node)
		testkit.Must(t, err)
	}
	for _, node := range c.Names() {
		c.start(node, first)
	}
	c.awaitHealthy()

	for _, l := range listeners {
		l.say(t, c.addrs) // in 0.5.0 this line gets the offset of a lost one
	}
	for _, node := range c.Names() {
		c.restart(node, second)
	}

	for _, l := range listeners {
		l.isOffline.Store(false)
		testkit.Await(t, l.name+" gets the room's state", func() bool { return l.states.Load() > 0 })
		before := l.lines.Load()
		l.push(t, c.addrs)
		testkit.Await(t, l.name+" gets a new line and echo", func() bool { return l.lines.Load() > before && l.echoes.Load() == 3 })
		if stats := l.client.Stats(); stats.Sessions != 1 || stats.Duplicates+stats.Gaps != 0 {
			t.Errorf("%s: Stats = %+v, want one session, and no duplicate or gap", l.name, stats)
		}
	}
}

// roomListener is the only listener of a chat room. It also gets echoes, which are pushes of its own stream.
type roomListener struct {
	name, topic           string
	client                *client.Client
	isOffline             atomic.Bool
	lines, states, echoes atomic.Int64
}

func newRoomListener(t *testing.T, addrs []string, number int) *roomListener {
	l := &roomListener{name: fmt.Sprint("listener", number), topic: fmt.Sprint("chat:", number)}
	counts := map[string]*atomic.Int64{"said": &l.lines, "state": &l.states, "echo": &l.echoes}
	var err error
	l.client, err = client.Dial(t.Context(), addrs, client.Options{Name: l.name, Dialer: l.dial, OnPush: func(p client.Push) {
		if count := counts[p.Event]; count != nil {
			count.Add(1)
		}
	}})
	testkit.Must(t, err)
	t.Cleanup(l.client.Abort)

	_, err = l.client.Join(t.Context(), l.topic)
	testkit.Must(t, err)
	_, err = l.client.Call(t.Context(), "bank:", "deposit", map[string]any{"amount": 1}) // persists the session, however slow the disk is
	testkit.Must(t, err)
	return l
}

func (l *roomListener) dial(ctx context.Context, addr string) (net.Conn, error) {
	if l.isOffline.Load() {
		return nil, errors.New("the phone is offline")
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

func (l *roomListener) say(t *testing.T, addrs []string) {
	speaker, err := client.Dial(t.Context(), addrs, client.Options{Name: "speaker"})
	testkit.Must(t, err)
	defer speaker.Close()

	_, err = speaker.Join(t.Context(), l.topic)
	testkit.Must(t, err)
	_, err = speaker.Call(t.Context(), l.topic, "say", map[string]any{"text": "hello"})
	testkit.Must(t, err)
}

// push causes an echo and then a line.
func (l *roomListener) push(t *testing.T, addrs []string) {
	_, err := l.client.Call(t.Context(), "echo:", "call", nil)
	testkit.Must(t, err)
	l.say(t, addrs)
}

func (l *roomListener) await(t *testing.T, pushes int64) {
	testkit.Await(t, l.name+" gets its pushes", func() bool { return l.lines.Load() == pushes && l.echoes.Load() == pushes })
}
