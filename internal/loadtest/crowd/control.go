package crowd

import (
	"context"
	"encoding/json"
	"net"
	"sync"
	"time"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
)

// jobVersion changes whenever generators measure or check differently. An older one could make a run pass, because it reports less.
const jobVersion = 3

// Job is the share of a load test that the leader process assigns to one generator process.
type Job struct {
	Version int      // jobVersion of the leader
	Args    []string // the leader's command line
	Run     string   // part of the names that all generators share, such as the topic of a show
	Seed    uint64
	Addrs   []string          // where players connect: addresses, or keys of Ports
	Ports   map[string]string // players' addresses of the nodes that the leader started, by name

	HasPowerCut bool // the faults kill all replicas of some partitions

	Index, Generators     int // this generator's number, from 0, and how many there are
	First, Players, Total int // its first player, how many it has, and how many all have
}

// leaderMessage is a message from the leader to a generator. An empty one is a heartbeat.
type leaderMessage struct {
	Job   *Job              `json:",omitempty"`
	Go    bool              `json:",omitempty"` // all generators wait at the same barrier, and may pass it
	Ports map[string]string `json:",omitempty"` // a restarted node has another port
	Fault *faultUpdate      `json:",omitempty"`
	Stop  bool              `json:",omitempty"`
}

// faultUpdate tells a generator which faults the leader injects. Its times are on the generator's clock.
type faultUpdate struct {
	Text   string        // a fault begins now, or
	Killed *check.Killed // a node is dead, or
	Over   bool          // all faults are over
	Splits []check.Span  // set with Over: the periods of network partitions
}

// generatorMessage is a message from a generator to the leader. An empty one is a heartbeat.
type generatorMessage struct {
	Clock   time.Time        `json:",omitzero"`  // the generator's time, sent in reply to the job
	Waiting bool             `json:",omitempty"` // at a barrier
	Disturb bool             `json:",omitempty"` // the players play, so the schedule of faults may begin
	Second  *measure.Second  `json:",omitempty"`
	Result  *generatorResult `json:",omitempty"`
}

// generatorResult is a generator's last message.
type generatorResult struct {
	Err          string
	Unreachable  bool // Err is ErrConnect
	Report       *report.Report
	Waits        []measure.Bins
	Events       []measure.Event
	Expectations []report.Expectation
	Show         *packedShow
}

// A generator's machine may be very busy, so only a long silence means that it is gone.
const (
	controlHeartbeat = 5 * time.Second
	controlTimeout   = time.Minute
)

// controlConn carries JSON messages between the leader and a generator. Any goroutine may send; one may receive.
type controlConn struct {
	conn  net.Conn
	in    *json.Decoder
	mu    sync.Mutex // held while a message is written
	close func()
}

func newControlConn(conn net.Conn) *controlConn {
	open, stop := context.WithCancel(context.Background())
	w := &controlConn{conn: conn, in: json.NewDecoder(conn), close: func() { stop(); conn.Close() }}
	go func() {
		for range wait.Ticks(open, controlHeartbeat) {
			w.send(struct{}{})
		}
	}()
	return w
}

// send closes the connection when it fails, so that both sides learn of it from receive.
func (c *controlConn) send(message any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = c.conn.SetWriteDeadline(time.Now().Add(controlTimeout)) // fails only when the write fails too
	if json.NewEncoder(c.conn).Encode(message) != nil {
		c.close()
	}
}

func (c *controlConn) receive(message any) error {
	_ = c.conn.SetReadDeadline(time.Now().Add(controlTimeout)) // fails only when the read fails too
	return c.in.Decode(message)
}

// packedShow is a ShowRecord with deduplicated pushes. Written out for 100,000 players, the pushes would be 300 MB.
type packedShow struct {
	Record *check.ShowRecord // without pushes
	Pushes []client.Push
	Heard  [][][2]int64 // by bot: the index in Pushes, and the time of arrival in Unix microseconds
}

// packShow moves the pushes that the bots have received out of r, into a list that has each distinct push once.
func packShow(r *check.ShowRecord) *packedShow {
	type key struct {
		topic, event, payload string
		offset                uint64
	}
	p := &packedShow{Record: r, Heard: make([][][2]int64, len(r.Bots))}
	index := map[key]int64{}
	for i, b := range r.Bots {
		for _, v := range b.Pushes {
			k := key{topic: v.Topic, event: v.Event, payload: string(v.Payload), offset: v.Offset}
			if _, known := index[k]; !known {
				index[k] = int64(len(p.Pushes))
				p.Pushes = append(p.Pushes, v.Push)
			}
			p.Heard[i] = append(p.Heard[i], [2]int64{index[k], v.At.UnixMicro()})
		}
		b.Pushes = nil
	}
	return p
}

// unpackRecord returns the record, with its times on the leader's clock. clockOffset is how far the generator's clock is ahead.
func (p *packedShow) unpackRecord(clockOffset time.Duration) *check.ShowRecord {
	for i, b := range p.Record.Bots {
		for _, h := range p.Heard[i] {
			b.Pushes = append(b.Pushes, check.Received{Push: p.Pushes[h[0]], At: time.UnixMicro(h[1]).Add(-clockOffset)})
		}
		for n, a := range b.Answers {
			b.Answers[n].Sent = a.Sent.Add(-clockOffset)
			b.Answers[n].Done = a.Done.Add(-clockOffset)
		}
		for n, c := range b.Connections {
			b.Connections[n].At = c.At.Add(-clockOffset)
		}
	}

	for _, c := range p.Record.Cheaters {
		for i, a := range c.Answers {
			c.Answers[i].Sent = a.Sent.Add(-clockOffset)
		}
	}

	shift := func(s *check.Span) { *s = check.Span{From: s.From.Add(-clockOffset), To: s.To.Add(-clockOffset)} }
	for i := range p.Record.LagSamples {
		shift(&p.Record.LagSamples[i])
	}
	if p.Record.Faults != nil {
		shift(p.Record.Faults)
	}
	if k := p.Record.Kill; k != nil {
		k.At = k.At.Add(-clockOffset)
	}
	return p.Record
}
