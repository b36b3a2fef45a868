package listener

import (
	"container/heap"
	"container/list"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/limit"
)

const (
	// Connections before HELLO may use 1/arrivalShare of the node's memory. Each uses up to arrivalBytes.
	arrivalShare = 4
	arrivalBytes = 40 << 10

	stallTimeout = 2 * time.Second        // a client that has kept the node waiting for this long is evicted first
	stallRecheck = 250 * time.Millisecond // how often a slow HTTP request is checked
	maxQueueTime = 30 * time.Second       // a connection that has waited this long for the node is closed
	floodLead    = 16                     // an address with this many more connections than another is flooding; a browser opens six
)

// arrivals holds the connections that have not completed HELLO, HTTP connections included, and evicts one when there are too many. It is
// safe for concurrent use. See docs/how-it-works/overload.md.
type arrivals struct {
	limit int
	gauge prometheus.Gauge

	mu      sync.Mutex // guards the fields below
	all     arrivalGroup
	byAddr  map[netip.Addr]*arrivalGroup
	busiest groupHeap
}

// arrival is the state of a connection in arrivals.
type arrival struct {
	conn       *Conn
	wait       clientWait
	isQueued   atomic.Bool // it has a job that waits in a workQueue
	awaitsBody atomic.Bool // the body of its HTTP request is incomplete
	mayBeTyped atomic.Bool // it comes from loopback, and is silent or in word mode; see typingTimeout

	// Guarded by arrivals.mu.
	progress       progress
	group          *arrivalGroup // nil until a proxy has named the client's address
	inAll, inGroup *list.Element
}

// progress says what an eviction would waste.
type progress uint8

const (
	unserved progress = iota // the node has done no work for the connection yet
	served                   // the node has computed its handshake, or has begun to respond
	stalled                  // the client has exceeded stallTimeout
	numProgresses
)

// arrivalGroup holds all arrivals, or those of one address.
type arrivalGroup struct {
	lists [numProgresses]list.List // of *arrival; the oldest first
	addr  netip.Addr
	index int // in arrivals.busiest
}

func (g *arrivalGroup) size() int {
	if g == nil {
		return 0
	}
	return g.lists[unserved].Len() + g.lists[served].Len() + g.lists[stalled].Len()
}

func (g *arrivalGroup) oldest(p progress) *arrival {
	if first := g.lists[p].Front(); first != nil {
		return first.Value.(*arrival)
	}
	return nil
}

// add records a new connection. At the limit it returns one that the caller must close, which may be c.
func (as *arrivals) add(c *Conn) (evicted *Conn) {
	as.mu.Lock()
	defer as.mu.Unlock()

	a := &arrival{conn: c, wait: clientWait{since: c.acceptedAt}}
	a.mayBeTyped.Store(c.proxy == proxyNone && c.RemoteAddr().Addr().IsLoopback())
	a.inAll = as.all.lists[unserved].PushBack(a)
	as.gauge.Inc()
	if c.proxy != proxyAwaited {
		as.joinGroup(a)
	}
	c.arrival.Store(a) // after the reads of c: its poll loop loads this before it changes the address
	if as.all.size() <= as.limit {
		return nil
	}

	victim := as.chooseVictim(a)
	as.unlink(victim)
	return victim.conn
}

// chooseVictim never takes a served connection whose client keeps up, unless its address is flooding the node. as.mu is held.
func (as *arrivals) chooseVictim(newcomer *arrival) *arrival {
	if a := as.all.oldest(stalled); a != nil {
		return a
	}

	if len(as.busiest) > 0 && as.busiest[0].size() > 1 {
		busiest := as.busiest[0]
		if a := busiest.oldest(unserved); a != nil {
			return a
		}
		if busiest.size() >= newcomer.group.size()+floodLead {
			return busiest.oldest(served)
		}
	}
	return as.all.oldest(unserved)
}

// remove forgets a connection after its HELLO, or when it closes.
func (as *arrivals) remove(c *Conn) { as.update(c, as.unlink) }

// adoptAddr counts a connection for the address that its proxy has named.
func (as *arrivals) adoptAddr(c *Conn) { as.update(c, as.joinGroup) }

func (as *arrivals) setProgress(c *Conn, p progress) {
	as.update(c, func(a *arrival) {
		if a.progress == p {
			return
		}
		as.all.lists[a.progress].Remove(a.inAll)
		a.inAll = as.all.lists[p].PushBack(a)
		if a.group != nil {
			a.group.lists[a.progress].Remove(a.inGroup)
			a.inGroup = a.group.lists[p].PushBack(a)
		}
		a.progress = p
	})
}

// update calls change with as.mu held, unless the connection has been removed.
func (as *arrivals) update(c *Conn, change func(*arrival)) {
	as.mu.Lock()
	defer as.mu.Unlock()
	if a := c.arrival.Load(); a != nil {
		change(a)
	}
}

func (as *arrivals) count() int {
	as.mu.Lock()
	defer as.mu.Unlock()
	return as.all.size()
}

func (as *arrivals) joinGroup(a *arrival) {
	addr := limit.AddrKey(a.conn.RemoteAddr().Addr())
	a.group = as.byAddr[addr]
	if a.group == nil {
		a.group = &arrivalGroup{addr: addr}
		as.byAddr[addr] = a.group
		heap.Push(&as.busiest, a.group)
	}
	a.inGroup = a.group.lists[a.progress].PushBack(a)
	heap.Fix(&as.busiest, a.group.index)
}

func (as *arrivals) unlink(a *arrival) {
	a.conn.arrival.Store(nil)
	as.gauge.Dec()
	as.all.lists[a.progress].Remove(a.inAll)
	if a.group == nil {
		return
	}

	a.group.lists[a.progress].Remove(a.inGroup)
	heap.Fix(&as.busiest, a.group.index)
	if a.group.size() == 0 {
		heap.Remove(&as.busiest, a.group.index)
		delete(as.byAddr, a.group.addr)
	}
}

// groupHeap implements heap.Interface. The largest group is first.
type groupHeap []*arrivalGroup

func (h *groupHeap) Len() int           { return len(*h) }
func (h *groupHeap) Less(i, j int) bool { return (*h)[i].size() > (*h)[j].size() }

func (h *groupHeap) Swap(i, j int) {
	groups := *h
	groups[i], groups[j] = groups[j], groups[i]
	groups[i].index = i
	groups[j].index = j
}

func (h *groupHeap) Push(group any) {
	g := group.(*arrivalGroup)
	g.index = len(*h)
	*h = append(*h, g)
}

func (h *groupHeap) Pop() any {
	last := len(*h) - 1
	g := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return g
}
