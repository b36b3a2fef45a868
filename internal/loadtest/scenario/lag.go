package scenario

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sort"
	"sync"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
)

const (
	lagProbeEvery = 20 * time.Millisecond
	lagWindow     = 100 * time.Millisecond // a delay within this time of a moment may have affected a bot at that moment
)

// lagProbe measures how late this process is at each moment. It sends itself messages over a socket, so that they wait in the same queues
// as the bots' pushes and presses. A timer alone would bypass those queues. It is safe for concurrent use.
type lagProbe struct {
	began time.Time
	// pushLags maps the number of a lagWindow since began to the longest lag that recordPush got. All bots record at the same moment, and must
	// not queue for a mutex.
	pushLags sync.Map

	mu      sync.Mutex
	arrived []time.Duration // since began; message i was due at i*lagProbeEvery
}

// startLagProbe measures until ctx ends.
func startLagProbe(ctx context.Context) (*lagProbe, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("measure the generator's lag: %w", err)
	}
	defer l.Close()

	out, err := cluster.Dial(ctx, l.Addr().String())
	if err != nil {
		return nil, fmt.Errorf("measure the generator's lag: %w", err)
	}

	in, err := l.Accept()
	if err != nil {
		out.Close()
		return nil, fmt.Errorf("measure the generator's lag: %w", err)
	}

	p := &lagProbe{began: time.Now()}
	go p.sendMessages(ctx, out)
	go p.receiveMessages(in)
	return p, nil
}

// sendMessages writes to out every lagProbeEvery. Each write holds the count of probe messages that are due so far, so that a sender that
// is late catches up with one write.
func (p *lagProbe) sendMessages(ctx context.Context, out net.Conn) {
	defer out.Close()
	for {
		due := int64(time.Since(p.began)/lagProbeEvery) + 1
		err := binary.Write(out, binary.BigEndian, due)
		if err != nil || !wait.Sleep(ctx, time.Until(p.began.Add(time.Duration(due)*lagProbeEvery))) {
			return
		}
	}
}

func (p *lagProbe) receiveMessages(in io.ReadCloser) {
	defer in.Close()
	for due := int64(0); binary.Read(in, binary.BigEndian, &due) == nil; {
		p.mu.Lock()
		for int64(len(p.arrived)) < due {
			p.arrived = append(p.arrived, time.Since(p.began))
		}
		p.mu.Unlock()
	}
}

// lagAround returns how long the process may have held up a push or a call at a moment. That is twice the longest delay of a message then,
// because the client passes each push and each call through two goroutines.
func (p *lagProbe) lagAround(moment time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	at := moment.Sub(p.began)
	longest := time.Duration(0)
	first := sort.Search(len(p.arrived), func(i int) bool { return p.arrived[i] >= at-lagWindow })
	for i := first; i < len(p.arrived) && time.Duration(i)*lagProbeEvery <= at+lagWindow; i++ {
		longest = max(longest, p.arrived[i]-time.Duration(i)*lagProbeEvery)
	}
	return 2 * longest
}

// recordPush records that a bot got a push at a moment, which had been in its socket for lag.
func (p *lagProbe) recordPush(moment time.Time, lag time.Duration) {
	window := int(moment.Sub(p.began) / lagWindow)
	for {
		longest, _ := p.pushLags.LoadOrStore(window, lag)
		if longest.(time.Duration) >= lag || p.pushLags.CompareAndSwap(window, longest, lag) {
			return
		}
	}
}

// lagOfPush returns how long the process may have held up a push that a bot got at a moment. A broadcast can wait seconds longer than the
// probe's one socket does. And the bot's own socket shows only when its last frame came, which may be a later heartbeat. So the pushes
// that other bots got at the same moment count too.
func (p *lagProbe) lagOfPush(moment time.Time) time.Duration {
	longest := p.lagAround(moment)
	window := int(moment.Sub(p.began) / lagWindow)
	for i := window - 1; i <= window+1; i++ {
		if lag, ok := p.pushLags.Load(i); ok {
			longest = max(longest, lag.(time.Duration))
		}
	}
	return longest
}
