package listener

import (
	"container/list"
	"net/netip"
	"sync"
)

// workQueue limits how many TLS handshakes, or HTTP requests, run at the same time. Each waiting job belongs to a connection in
// [arrivals], which bounds their number. It is safe for concurrent use.
//
// The newest job runs first (LIFO). In a long FIFO queue each job would start just before its client times out, and the work would be
// wasted. An address that has had its turn goes behind all others, so a flood delays only its own address.
type workQueue struct {
	slots        int
	slotsPerAddr int // so that slow clients at a few addresses cannot hold all slots

	mu      sync.Mutex // guards the fields below, and those of all jobs
	running int
	byAddr  map[netip.Addr]*addrJobs
	turns   list.List // of *addrJobs; the front is next

	recentTurns map[netip.Addr]int // in the current window of turnWindow turns
	turnCount   int
}

// An address that has had floodLead of the turns in a window of this many loses its right to go first.
const turnWindow = 8192

// addrJobs holds the jobs of one address.
type addrJobs struct {
	jobs    list.List // of *job, those that wait; the newest first
	running int
	turn    *list.Element // nil if none of the jobs may start
}

// job is one use of a workQueue's slot.
type job struct {
	addr  netip.Addr
	start func() // runs on any goroutine, and must not block

	queue     *workQueue
	waiting   *list.Element // nil unless the job waits
	isRunning bool
}

func newWorkQueue(slots, slotsPerAddr int) *workQueue {
	return &workQueue{slots: slots, slotsPerAddr: slotsPerAddr, byAddr: map[netip.Addr]*addrJobs{}, recentTurns: map[netip.Addr]int{}}
}

// submit starts the job as soon as a slot is free.
func (j *job) submit() {
	q := j.queue
	q.mu.Lock()
	own := q.byAddr[j.addr]
	if own == nil {
		own = &addrJobs{}
		q.byAddr[j.addr] = own
	}
	j.waiting = own.jobs.PushFront(j)
	q.updateTurn(j.addr)
	q.mu.Unlock()

	q.startNext()
}

// finish frees the job's slot, or cancels a job that still waits. It may be called again, and on nil.
func (j *job) finish() {
	if j == nil {
		return
	}

	q := j.queue
	q.mu.Lock()
	if j.waiting != nil {
		q.dequeue(j)
	}
	if j.isRunning {
		j.isRunning = false
		q.running--
		q.byAddr[j.addr].running--
		q.updateTurn(j.addr)
	}
	q.mu.Unlock()

	q.startNext()
}

func (q *workQueue) startNext() {
	q.mu.Lock()
	if q.running == q.slots || q.turns.Len() == 0 {
		q.mu.Unlock()
		return
	}

	own := q.turns.Front().Value.(*addrJobs)
	next := own.jobs.Front().Value.(*job)
	q.turns.MoveToBack(own.turn)
	next.isRunning = true
	own.running++
	q.running++
	q.dequeue(next)
	q.countTurn(next.addr)
	q.mu.Unlock()

	next.start()
}

// dequeue removes a waiting job. q.mu is held.
func (q *workQueue) dequeue(j *job) {
	q.byAddr[j.addr].jobs.Remove(j.waiting)
	j.waiting = nil
	q.updateTurn(j.addr)
}

// updateTurn lists an address in turns exactly if one of its jobs may start, and forgets an address without jobs. q.mu is held.
func (q *workQueue) updateTurn(addr netip.Addr) {
	own := q.byAddr[addr]
	mayStart := own.jobs.Len() > 0 && own.running < q.slotsPerAddr
	switch hasTurn := own.turn != nil; {
	case mayStart == hasTurn:
	case hasTurn:
		q.turns.Remove(own.turn)
		own.turn = nil
	case q.recentTurns[addr] >= floodLead:
		own.turn = q.turns.PushBack(own)
	default:
		own.turn = q.turns.PushFront(own)
	}

	if own.jobs.Len()+own.running == 0 {
		delete(q.byAddr, addr)
	}
}

func (q *workQueue) countTurn(addr netip.Addr) {
	q.turnCount++
	if q.turnCount%turnWindow == 0 {
		clear(q.recentTurns)
	}
	q.recentTurns[addr]++
}

// isSlotWanted reports whether a waiting job would start if one of addr's jobs finished.
func (q *workQueue) isSlotWanted(addr netip.Addr) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	own := q.byAddr[addr]
	return q.turns.Len() > 0 || own != nil && own.jobs.Len() > 0
}

// usage returns the number of running jobs, and whether others wait.
func (q *workQueue) usage() (running int, hasBacklog bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.running, q.turns.Len() > 0
}
