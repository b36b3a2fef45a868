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
	slots int

	mu      sync.Mutex // guards the fields below, and those of all jobs
	running int
	byAddr  map[netip.Addr]*addrJobs
	turns   list.List // of *addrJobs; the front is next
}

// addrJobs holds the waiting jobs of one address.
type addrJobs struct {
	jobs list.List // of *job; the newest first
	turn *list.Element
}

// job is one use of a workQueue's slot.
type job struct {
	addr  netip.Addr
	start func() // runs on any goroutine, and must not block

	queue     *workQueue
	waiting   *list.Element // nil unless the job waits
	isRunning bool
}

func newWorkQueue(slots int) *workQueue {
	return &workQueue{slots: slots, byAddr: map[netip.Addr]*addrJobs{}}
}

// submit starts the job as soon as a slot is free.
func (j *job) submit() {
	q := j.queue
	q.mu.Lock()
	own := q.byAddr[j.addr]
	if own == nil {
		own = &addrJobs{}
		own.turn = q.turns.PushFront(own)
		q.byAddr[j.addr] = own
	}
	j.waiting = own.jobs.PushFront(j)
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
	q.dequeue(next)
	next.isRunning = true
	q.running++
	q.mu.Unlock()

	next.start()
}

// dequeue removes a waiting job. q.mu is held.
func (q *workQueue) dequeue(j *job) {
	own := q.byAddr[j.addr]
	own.jobs.Remove(j.waiting)
	j.waiting = nil
	if own.jobs.Len() == 0 {
		q.turns.Remove(own.turn)
		delete(q.byAddr, j.addr)
	}
}

// usage returns the number of running jobs, and whether others wait.
func (q *workQueue) usage() (running int, hasBacklog bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.running, q.turns.Len() > 0
}
