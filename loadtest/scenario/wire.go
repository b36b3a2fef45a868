package scenario

import (
	"context"
	"encoding/json"
	"net"
	"sync"
	"time"

	"gamed/client"
	"gamed/internal/wait"
	"gamed/loadtest/check"
	"gamed/loadtest/report"
	"gamed/loadtest/report/measure"
)

// Job is what one of several generators plays.
type Job struct {
	Version int      // report.Version of the leader
	Args    []string // the leader's command line
	Run     string   // part of the names that all generators share, such as the topic of a show
	Seed    uint64
	Addrs   []string          // where players connect: addresses, or keys of Ports
	Ports   map[string]string // players' addresses of the nodes that the leader started, by name

	Index, Generators     int // this generator's number, from 0, and how many there are
	First, Players, Total int // its first player, how many it has, and how many all have
}

// order is a message from the leader to a generator. An empty one is a heartbeat.
type order struct {
	Job   *Job              `json:",omitempty"`
	Go    bool              `json:",omitempty"` // all generators wait at the same barrier, and may pass it
	Ports map[string]string `json:",omitempty"` // a restarted node has another port
	Fault *faultNews        `json:",omitempty"`
	Stop  bool              `json:",omitempty"`
}

// faultNews tells a generator what the leader does to the nodes. Its times are on the generator's clock.
type faultNews struct {
	Text   string        // a fault begins now, or
	Killed *check.Killed // a node is dead, or
	Over   bool          // all faults are over
	Splits []check.Span  // with Over
}

// status is a message from a generator to the leader. An empty one is a heartbeat.
type status struct {
	Clock   time.Time       `json:",omitzero"`  // the answer to the job
	Waiting bool            `json:",omitempty"` // at a barrier
	Disturb bool            `json:",omitempty"` // the players play, so the time line of faults may begin
	Second  *measure.Second `json:",omitempty"`
	Result  *result         `json:",omitempty"`
}

// result is a generator's last message.
type result struct {
	Err         string
	Unreachable bool // Err is ErrConnect
	Report      *report.Report
	Waits       []measure.Bins
	Show        *packedShow
}

// A generator's machine may be very busy, so only a long silence means that it is gone.
const (
	wireHeartbeat = 5 * time.Second
	wireSilence   = time.Minute
)

// wire carries JSON messages between the leader and a generator. Any goroutine may send; one may receive.
type wire struct {
	conn  net.Conn
	in    *json.Decoder
	mu    sync.Mutex // held while a message is written
	close func()
}

func newWire(conn net.Conn) *wire {
	open, stop := context.WithCancel(context.Background())
	w := &wire{conn: conn, in: json.NewDecoder(conn), close: func() { stop(); conn.Close() }}
	go func() {
		for range wait.Ticks(open, wireHeartbeat) {
			w.send(struct{}{})
		}
	}()
	return w
}

// send closes the connection when it fails, so that both sides learn of it from receive.
func (w *wire) send(message any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	_ = w.conn.SetWriteDeadline(time.Now().Add(wireSilence)) // fails only when the write fails too
	if json.NewEncoder(w.conn).Encode(message) != nil {
		w.close()
	}
}

func (w *wire) receive(message any) error {
	_ = w.conn.SetReadDeadline(time.Now().Add(wireSilence)) // fails only when the read fails too
	return w.in.Decode(message)
}

// packedShow is a ShowRecord that has each distinct push once. Written out for 100,000 players, the pushes would be 300 MB.
type packedShow struct {
	Record *check.ShowRecord // without pushes
	Pushes []client.Push
	Heard  [][][2]int64 // by bot: the index in Pushes, and the time of arrival in Unix microseconds
}

// pack moves the pushes out of the record.
func pack(r *check.ShowRecord) *packedShow {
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

// unpack returns the record, with its times on the leader's clock. ahead is how far the generator's clock is ahead.
func (p *packedShow) unpack(ahead time.Duration) *check.ShowRecord {
	for i, b := range p.Record.Bots {
		for _, h := range p.Heard[i] {
			b.Pushes = append(b.Pushes, check.Received{Push: p.Pushes[h[0]], At: time.UnixMicro(h[1]).Add(-ahead)})
		}
		for n, a := range b.Answers {
			b.Answers[n].Sent, b.Answers[n].Done = a.Sent.Add(-ahead), a.Done.Add(-ahead)
		}
		for n, c := range b.Connections {
			b.Connections[n].At = c.At.Add(-ahead)
		}
	}

	if k := p.Record.Kill; k != nil {
		k.At = k.At.Add(-ahead)
	}
	return p.Record
}
