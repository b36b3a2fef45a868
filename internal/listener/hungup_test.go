package listener

import (
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// TestHungUp: the listener knows that a client has closed the connection even before it has read the client's last input. Otherwise a
// late HELLO could take over the session from the client's next connection.
func TestHungUp(t *testing.T) {
	for _, c := range []struct {
		name  string
		hello []byte
		end   func(p *peer)
		want  bool
	}{
		{"closed", helloFrame("ann"), func(p *peer) { _ = p.tcp.Close() }, true},
		{"reset", helloFrame("ann"), func(p *peer) { _ = p.tcp.SetLinger(0); _ = p.tcp.Close() }, true},
		{"a script that waits for its answers", []byte("hello ann\n"), func(p *peer) { _ = p.tcp.CloseWrite() }, false},
		{"a script that was ended", []byte("hello ann\n"), func(p *peer) { _ = p.tcp.SetLinger(0); _ = p.tcp.Close() }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			plainOnly(t)
			h := newEcho()
			seen := make(chan bool)
			h.mute = func(conn *Conn) bool { // this runs on the reader's goroutine, so nothing is read meanwhile
				if conn.HungUp() {
					t.Error("HungUp = true before the client closed, want false")
				}
				seen <- true
				<-seen
				if c.want {
					testkit.Await(t, "HungUp returns true", conn.HungUp)
				} else if conn.HungUp() {
					t.Error("HungUp = true after a half-close, want false")
				}
				seen <- true
				return false
			}

			p := dial(t, start(t, h, nil))
			p.send(c.hello)
			<-seen
			c.end(p)
			seen <- true
			<-seen
		})
	}
}

func TestHello_AbandonedResumeIsDropped(t *testing.T) {
	plainOnly(t)
	h := newEcho()
	h.mute = func(*Conn) bool { t.Error("the handler got the HELLO of a closed socket"); return false }
	step := make(chan bool)
	s := start(t, h, func(o *Options) {
		o.Authenticate = func(string) (Identity, protocol.Code, error) {
			step <- true
			<-step
			return Identity{Player: "ann"}, "", nil
		}
	})

	p := dial(t, s)
	p.send(wire.AppendHello(nil, wire.Hello{V: 1, Token: "t", HasToken: true, Session: "last", Attempt: 2}))
	<-step
	s.mu.Lock()
	c := s.all.head
	s.mu.Unlock()
	_ = p.tcp.Close()
	testkit.Await(t, "HungUp returns true", c.HungUp)
	step <- true
	testkit.Await(t, "the connection is closed", func() bool { return s.Count() == 0 })
}

// A login counts from the moment at which it reached the machine, also if the process reads it much later.
func TestSilence(t *testing.T) {
	if defaultLoopCount() < 1 {
		t.Skip("NOT TESTED: only Linux tells when bytes arrived")
	}

	const wait = 50 * time.Millisecond
	h := newEcho()
	p := dial(t, start(t, h, nil))
	began := time.Now()
	p.hello("ann")
	conn := h.only(t)
	testkit.Await(t, "Silence reaches 50 ms", func() bool { return conn.Silence() >= wait })

	if silence := conn.Silence(); silence > time.Since(began)+wait {
		t.Errorf("Silence = %v, want at most the elapsed %v", silence, time.Since(began))
	}
}
