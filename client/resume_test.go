package client

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

func TestResume_ResendsOpenCallsWithSameRefs(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		up := make(chan Connected, 4)
		got := dial(t, Options{Dialer: dialer, OnConnect: func(c Connected) { up <- c }}, s.addr)
		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()

		<-up
		a := goCall(t.Context(), c, "a")
		first := p.call()
		b := goCall(t.Context(), c, "b")
		second := p.call()
		p.conn.Close()

		p = s.accept()
		if h := p.welcome("s1", true, wire.Missed{Topic: ""}); h.Session != "s1" {
			t.Fatalf("HELLO.Session = %q, want s1", h.Session)
		}
		if u := <-up; !u.Resumed || u.Missed[""] || len(u.Missed) != 1 {
			t.Fatalf("Connected = %+v, want a resume with one stream and no missed pushes", u)
		}

		for _, want := range []wire.Call{first, second} {
			if again := p.call(); again.Ref != want.Ref || string(again.Event) != string(want.Event) {
				t.Fatalf("resent call = %d %s, want %d %s", again.Ref, again.Event, want.Ref, want.Event)
			}
		}

		p.ok(first.Ref, []byte{1})
		p.ok(second.Ref, []byte{2})
		for _, r := range []chan result{a, b} {
			if out := <-r; out.err != nil {
				t.Fatal(out.err)
			}
		}

		if n := c.Stats().Resent; n != 2 {
			t.Fatalf("Stats.Resent = %d, want 2", n)
		}
	})
}

func TestLostSession_FailsOnlySentCalls(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		down := make(chan error, 4)
		got := dial(t, Options{Dialer: dialer, OnDisconnect: func(err error) { down <- err }}, s.addr)
		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()

		sent := goCall(t.Context(), c, "sent")
		p.call()
		p.conn.Close()
		<-down
		p = s.accept()
		unsent := goCall(t.Context(), c, "unsent")
		awaitOpen(t, c, 2)

		if h := p.welcome("s2", false); h.Session != "s1" {
			t.Fatalf("HELLO.Session = %q, want s1", h.Session)
		}

		wantErr(t, (<-sent).err, ErrSessionLost)
		call := p.call()
		if string(call.Event) != "unsent" {
			t.Fatalf("first event of the new session = %s, want unsent", call.Event)
		}

		p.ok(call.Ref, []byte{1})
		if r := <-unsent; r.err != nil {
			t.Fatal(r.err)
		}
		if c.Session() != "s2" || c.Stats().Sessions != 2 {
			t.Fatalf("Session = %q, Stats = %+v; want s2 and 2 sessions", c.Session(), c.Stats())
		}
	})
}

// The player is in six topics, and the server allows four open calls. After a lost session the client sends the six joins before the call
// of the app, and never has more than four calls open.
func TestLostSession_RejoinsTopics(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		lost := make(chan TopicLost, 9)
		states := make(chan string, 9)
		down := make(chan error, 9)
		got := dial(t, Options{Dialer: dialer, OnTopicLost: func(l TopicLost) { lost <- l },
			OnPush:       func(p Push) { states <- p.Event + " " + p.Topic },
			OnDisconnect: func(err error) { down <- err }}, s.addr)
		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()

		state := part.NewMap().Int("offset", 7).Payload()
		for i := range 6 {
			done := make(chan error, 1)
			go func() { _, err := c.Join(t.Context(), "chat:"+strconv.Itoa(i)); done <- err }()
			p.ok(p.call().Ref, state)
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}

		p.conn.Close()
		<-down
		p = s.accept()
		said := goCall(t.Context(), c, "say")
		awaitOpen(t, c, 1)
		p.welcome("s2", false)

		var open []wire.Call
		for range 4 {
			open = append(open, p.call())
		}

		select {
		case <-p.frames:
			t.Fatal("the client opened a fifth call, want at most 4")
		case <-time.After(20 * time.Millisecond):
		}

		for i := range 7 {
			call := open[0]
			if want := "join chat:" + strconv.Itoa(i); i < 6 && string(call.Event)+" "+string(call.Topic) != want {
				t.Fatalf("call = %s %s, want %s", call.Event, call.Topic, want)
			}
			if i == 2 {
				p.send(wire.AppendReplyError(nil, call.Ref, protocol.CodeForbidden, "closed", -1))
			} else {
				p.ok(call.Ref, state)
			}
			open = open[1:]
			if i < 3 {
				open = append(open, p.call())
			}
		}

		if r := <-said; r.err != nil {
			t.Fatal(r.err)
		}

		l := <-lost
		wantCode(t, l.Err, protocol.CodeForbidden)
		if l.Topic != "chat:2" {
			t.Fatalf("TopicLost.Topic = %s, want chat:2", l.Topic)
		}

		for _, i := range []string{"0", "1", "3", "4", "5"} {
			if got := <-states; got != "state chat:"+i {
				t.Fatalf("push = %s, want the state of chat:%s", got, i)
			}
		}

		if n := queued(c); n != 0 {
			t.Fatalf("queued calls = %d, want 0", n)
		}
	})
}

func TestCall_CanceledHoldsSlotUntilReply(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, c *Client, s *fakeServer, p *peer) {
		var refs []uint64
		for range 4 {
			ctx, cancel := context.WithCancel(t.Context())
			r := goCall(ctx, c, "x")
			refs = append(refs, p.call().Ref)
			cancel()
			if err := (<-r).err; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "outcome unknown") {
				t.Fatalf("canceled Call = %v, want context.Canceled with an unknown outcome", err)
			}
		}

		if n := queued(c); n != 4 {
			t.Fatalf("queued calls = %d, want 4: they are still open on the server", n)
		}

		p.ok(refs[0], []byte{1})
		r := goCall(t.Context(), c, "next")
		call := p.call()
		p.conn.Close() // releases the slots of the canceled calls, which the client does not resend

		p = s.accept()
		p.welcome("s1", true)
		if again := p.call(); again.Ref != call.Ref {
			t.Fatalf("resent ref = %d, want only %d", again.Ref, call.Ref)
		}

		p.ok(call.Ref, []byte{1})
		if a := <-r; a.err != nil {
			t.Fatal(a.err)
		}
		if n := queued(c); n != 0 {
			t.Fatalf("queued calls = %d, want 0", n)
		}
	})
}

func TestStream_DeduplicatesReportsGapsAndResumes(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		pushes := make(chan Push, 64)
		gaps := make(chan Gap, 64)
		got := dial(t, Options{Dialer: dialer, OnPush: func(p Push) { pushes <- p }, OnGap: func(g Gap) { gaps <- g }}, s.addr)
		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()

		join := func(topic string, offset int64) {
			t.Helper()
			done := make(chan error, 1)
			go func() { _, err := c.Join(t.Context(), topic); done <- err }()
			call := p.call()
			if string(call.Event) != "join" || string(call.Topic) != topic {
				t.Fatalf("call = %s %s, want %s join", call.Topic, call.Event, topic)
			}
			p.ok(call.Ref, part.NewMap().Int("offset", offset).Payload())
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}

		next := func(topic string, offset uint64) {
			t.Helper()
			if got := <-pushes; got.Topic != topic || got.Offset != offset {
				t.Fatalf("push = %s %d, want %s %d", got.Topic, got.Offset, topic, offset)
			}
		}

		join("chat:a", 5)
		p.push("chat:a", 5) // a duplicate: it is the offset of the join
		p.push("chat:a", 6)
		p.push("chat:a", 6)
		p.push("chat:a", 0)
		p.push("", 3)
		next("chat:a", 6)
		next("chat:a", 0)
		next("", 3)
		p.push("chat:a", 9)

		if g := <-gaps; g != (Gap{Topic: "chat:a", From: 7, To: 8}) {
			t.Fatalf("Gap = %+v, want offsets 7 to 8 of chat:a", g)
		}

		next("chat:a", 9)
		join("chat:b", 0)
		p.conn.Close()

		p = s.accept()
		h := p.welcome("s1", true, wire.Missed{Topic: ""}, wire.Missed{Topic: "chat:a"}, wire.Missed{Topic: "chat:b", Missed: true})
		slices.SortFunc(h.Seen, func(a, b wire.Seen) int { return strings.Compare(a.Topic, b.Topic) })
		if want := []wire.Seen{{Topic: "", Offset: 3}, {Topic: "chat:a", Offset: 9}, {Topic: "chat:b", Offset: 0}}; !slices.Equal(h.Seen,
			want) {
			t.Fatalf("HELLO.Seen = %v, want %v", h.Seen, want)
		}

		p.push("chat:a", 9)
		p.push("chat:a", 10)
		p.push("chat:b", 44) // after missed pushes any offset is accepted, and it is not a gap
		next("chat:a", 10)
		next("chat:b", 44)
		join("chat:b", 2) // lower than the last offset: the room's stream has started again
		p.push("chat:b", 3)
		next("chat:b", 3)

		if n := c.Stats(); n.Gaps != 1 || n.Duplicates != 3 || len(gaps) != 0 {
			t.Fatalf("Stats = %+v, want 1 gap (reported once) and 3 duplicates", n)
		}
	})
}

func TestStream_JumpOfOwnStreamIsNoGap(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		pushes := make(chan Push, 64)
		got := dial(t, Options{Dialer: dialer, OnPush: func(p Push) { pushes <- p }}, s.addr)
		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()
		p.push("", 3)
		<-pushes
		p.conn.Close()

		const jumped = 1 << 40
		p = s.accept()
		p.welcome("s1", true, wire.Missed{Topic: ""})
		p.send(wire.AppendPush(nil, "", jumped, wire.EventOffsetReset, part.EmptyMap))
		p.push("", jumped+1)
		<-pushes
		if last := <-pushes; last.Offset != jumped+1 || c.Stats().Gaps != 0 {
			t.Errorf("last push = %+v, Stats = %+v; want the offset %d and no gap", last, c.Stats(), jumped+1)
		}

		p.push("", jumped+3)
		if <-pushes; c.Stats().Gaps != 1 {
			t.Errorf("after a missing push, Stats = %+v; want 1 gap", c.Stats())
		}
	})
}

func TestStream_StateReplacesOffset(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		pushes := make(chan Push, 64)
		got := dial(t, Options{Dialer: dialer, OnPush: func(p Push) { pushes <- p }}, s.addr)
		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()

		p.push("chat:a", 5)
		p.send(wire.AppendPush(nil, "chat:a", 4, "state", part.EmptyMap))
		p.push("chat:a", 5)
		p.push("chat:a", 6)
		for _, want := range []uint64{5, 4, 5, 6} {
			if push := <-pushes; push.Offset != want {
				t.Fatalf("push = %+v, want the offset %d", push, want)
			}
		}
	})
}

func TestStream_PushesBeforeJoinReply(t *testing.T) {
	st := topicOffsets{}
	st.recordPushOffset([]byte("chat:a"), 8)
	st.recordPushOffset([]byte("chat:a"), 9)
	st.recordJoinOffset("chat:a", 7, 0)
	if _, fresh, missing := st.recordPushOffset([]byte("chat:a"), 10); !fresh || missing != 0 {
		t.Fatalf("recordPushOffset(10) after 9: fresh = %v, missing = %v; want true, 0", fresh, missing)
	}
}

func TestHello_OffsetsFitFrame(t *testing.T) {
	st := topicOffsets{}
	for i := range maxStreams {
		st.recordPushOffset([]byte("trivia:"+strings.Repeat("x", 50)+string(rune('a'+i%26))+string(rune('a'+i/26))), 1<<60)
	}

	st.recordPushOffset(nil, 7) // one topic more than the client remembers
	delete(st, st.anyTopic())
	st.recordPushOffset(nil, 7)
	h := wire.Hello{V: 1, HasToken: true, Token: strings.Repeat("t", 1000), Session: strings.Repeat("s", 64)}
	h.Seen = st.offsetsForHello(1064, false)

	if n := len(wire.AppendHello(nil, h)) - 4; n > protocol.MaxFrameHello || n < protocol.MaxFrameHello/2 {
		t.Fatalf("HELLO size = %d bytes, want between MaxFrameHello/2 and MaxFrameHello", n)
	}
	if h.Seen[0] != (wire.Seen{Topic: "", Offset: 7}) {
		t.Fatalf("Seen[0] = %v, want the player's own stream at offset 7", h.Seen[0])
	}
}

func (s topicOffsets) anyTopic() string {
	for topic := range s {
		return topic
	}
	return ""
}

func TestGoaway_ClosesOrRedirects(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		a, dialA := servePipe(t)
		b, dialB := servePipe(t)
		b.addr = "other:7300"
		dialer := func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == b.addr {
				return dialB(ctx, addr)
			}
			return dialA(ctx, addr)
		}

		got := dial(t, Options{Dialer: dialer}, a.addr)
		p := a.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()

		open := goCall(t.Context(), c, "x")
		p.call()
		p.send(wire.AppendGoaway(nil, wire.Goaway{Code: protocol.CodeDraining, Reason: "drain", RetryMS: 1, Addrs: []string{b.addr}}))
		a.accept().conn.Close() // the given address comes first, because it may be a proxy
		p = b.accept()
		p.welcome("s1", true)
		p.ok(p.call().Ref, []byte{1})

		if r := <-open; r.err != nil {
			t.Fatal(r.err)
		}

		open = goCall(t.Context(), c, "y")
		p.call()
		p.send(wire.AppendGoaway(nil, wire.Goaway{Code: protocol.CodeReplaced, Reason: "elsewhere", RetryMS: -1}))
		err := (<-open).err
		wantErr(t, err, ErrClosed)
		wantCode(t, err, protocol.CodeReplaced)
		<-c.Done()
		wantCode(t, c.Err(), protocol.CodeReplaced)
	})
}

func TestClose_FromCallbackStopsCallbacks(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		var c *Client
		ready := make(chan struct{})
		calls := make(chan int, 8)
		got := dial(t, Options{Dialer: dialer, OnPush: func(p Push) {
			<-ready
			calls <- int(p.Offset)
			c.Close()
		}}, s.addr)

		p := s.accept()
		p.welcome("s1", false)
		c = <-got
		p.push("", 1)
		p.push("", 2)
		r := goCall(t.Context(), c, "x")
		p.call() // the client reads these pushes before the reply to the call
		p.send(wire.AppendReply(nil, 1, []byte{1}))
		<-r
		close(ready)
		<-c.Done()

		if n := <-calls; n != 1 || len(calls) != 0 {
			t.Fatalf("first push has offset %d, and %d callbacks ran after Close; want 1 and 0", n, len(calls))
		}
	})
}

// A room's pushes take another path than replies, so one can come after the reply to leave. If the reply to the next join is then lost with
// its connection, the resume replays the new membership's pushes ahead of that reply.
func TestResume_ReportsNoGapBetweenMemberships(t *testing.T) {
	for name, tc := range map[string]struct {
		firstReplayed uint64
		want          []Gap
	}{
		"nothing is missing": {firstReplayed: 104},
		"a push is missing":  {firstReplayed: 105, want: []Gap{{Topic: "chat:a", From: 104, To: 104}}},
	} {
		t.Run(name, func(t *testing.T) {
			tier.InFakeTime(t, func(t *testing.T) {
				s, dialer := servePipe(t)
				var gaps []Gap
				pushes := make(chan Push, 4)
				got := dial(t, Options{Dialer: dialer, OnGap: func(g Gap) { gaps = append(gaps, g) },
					OnPush: func(p Push) { pushes <- p }}, s.addr)
				p := s.accept()
				p.welcome("s1", false)
				c := <-got
				defer c.Abort()

				for _, event := range []string{"join", "leave"} {
					call := c.Start(t.Context(), "chat:a", event, nil)
					p.ok(p.call().Ref, part.NewMap().Int("offset", 5).Payload())
					<-call.done
				}
				p.push("chat:a", 6)
				c.Start(t.Context(), "chat:a", "join", nil)
				p.call()
				p.conn.Close()

				p = s.accept()
				p.welcome("s1", true, wire.Missed{Topic: ""}, wire.Missed{Topic: "chat:a"})
				p.push("chat:a", tc.firstReplayed)
				p.ok(p.call().Ref, part.NewMap().Int("offset", 103).Payload())
				p.push("chat:a", tc.firstReplayed+1)
				for range 3 {
					<-pushes
				}
				if !slices.Equal(gaps, tc.want) {
					t.Errorf("gaps = %v, want %v", gaps, tc.want)
				}
			})
		})
	}
}

// A slow relay can deliver the pushes of two short memberships after the reply to the second leave.
func TestLeave_ReportsNoGapAmongLatePushes(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		pushes := make(chan Push, 4)
		got := dial(t, Options{Dialer: dialer, OnPush: func(p Push) { pushes <- p }}, s.addr)
		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()

		reply := func(event string, offset int64) {
			call := c.Start(t.Context(), "chat:a", event, nil)
			p.ok(p.call().Ref, part.NewMap().Int("offset", offset).Payload())
			<-call.done
		}
		gapsAfter := func(offsets ...uint64) uint64 {
			for _, offset := range offsets {
				p.push("chat:a", offset)
				<-pushes
			}
			return c.Stats().Gaps
		}

		for _, offset := range []int64{5, 103} {
			reply("join", offset)
			reply("leave", 0)
		}
		if n := gapsAfter(6, 104); n != 0 {
			t.Fatalf("Stats.Gaps = %d after the leave, want 0", n)
		}

		reply("join", 110)
		if n := gapsAfter(112); n != 1 {
			t.Errorf("Stats.Gaps = %d after a member has missed a push, want 1", n)
		}
	})
}
