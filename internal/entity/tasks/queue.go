package tasks

import (
	"container/heap"
	"time"
)

// enqueue schedules a job for this time, or later if its rate limit demands it. mu is held.
func (p *Pool) enqueue(j *job, at time.Time) {
	j.at, j.turn = at, false
	heap.Push(&p.waiting, j)
	p.pump()
}

// take assigns a due job its turn by the rate of its task. It reports whether this turn has come. mu is held.
func (p *Pool) take(j *job, now time.Time) bool {
	r := j.task.PerSecond
	if r <= 0 || j.turn {
		return true
	}
	if j.at, j.turn = now, true; p.turns[j.task].After(now) {
		j.at = p.turns[j.task]
	}
	p.turns[j.task] = j.at.Add(time.Duration(float64(time.Second) / r))
	return !j.at.After(now)
}

// pump starts the jobs that are due, and sets the timer for the next one. mu is held.
func (p *Pool) pump() {
	now := time.Now()
	for len(p.waiting) > 0 && p.running < maxRunning && !p.waiting[0].at.After(now) {
		switch j := heap.Pop(&p.waiting).(*job); {
		case now.After(j.until):
			j.cancel()
			p.forget(j)
		case !p.take(j, now):
			heap.Push(&p.waiting, j)
		default:
			p.running++
			p.wg.Go(func() { p.run(j) })
		}
	}
	if len(p.waiting) == 0 || p.running >= maxRunning || p.closed {
		return
	}
	if in := p.waiting[0].at.Sub(now); p.timer == nil {
		p.timer = time.AfterFunc(in, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.pump()
		})
	} else {
		p.timer.Reset(in)
	}
}

// queue is a heap of jobs, the earliest first.
type queue []*job

func (q queue) Len() int           { return len(q) }
func (q queue) Less(i, k int) bool { return q[i].at.Before(q[k].at) }
func (q queue) Swap(i, k int) {
	q[i], q[k] = q[k], q[i]
	q[i].place, q[k].place = i, k
}

// Push implements heap.Interface.
func (q *queue) Push(x any) {
	j := x.(*job)
	j.place = len(*q)
	*q = append(*q, j)
}

// Pop implements heap.Interface.
func (q *queue) Pop() any {
	old := *q
	j := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	j.place = -1
	return j
}
