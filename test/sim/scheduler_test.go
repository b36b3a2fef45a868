package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
	"testing/synctest"

	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
)

// scheduler implements sched.Scheduler inside a synctest bubble. It waits until every goroutine is blocked, and then lets one of those
// that have woken up continue. The seed picks which one, so different seeds explore different interleavings.
type scheduler struct {
	random  *rand.Rand
	tickets uint64
	onTurn  func() // called when a goroutine of a node wakes up; may be nil
	current *node  // the process of the running goroutine; nil for the test's own code
	instant instant
	wake    chan struct{}
	stop    chan struct{}

	mu       sync.Mutex // goroutines that wake up at the same instant enqueue concurrently
	runnable []waiter
	whenIdle chan struct{}   // signaled when nothing else can run
	spare    []chan struct{} // for reuse, because a seed has millions of turns
}

// waiter is a goroutine that waits for its turn.
type waiter struct {
	ticket  uint64
	process *node
	turn    chan struct{}
}

// startScheduler installs a scheduler. The caller has the first turn.
func startScheduler(random *rand.Rand) *scheduler {
	s := &scheduler{random: random, wake: make(chan struct{}, 1), stop: make(chan struct{})}
	sched.Install(s)
	go s.run()
	return s
}

func (s *scheduler) close() {
	s.runUntilIdle()
	close(s.stop)
	sched.Install(nil)
}

func (s *scheduler) Rand() *rand.Rand { return s.random }

func (s *scheduler) Ticket() (awaitTurn func()) {
	s.tickets++
	ticket, process := s.tickets, s.current
	return func() {
		s.mu.Lock()
		turn := s.takeChannel()
		at, _ := slices.BinarySearchFunc(s.runnable, ticket, func(w waiter, ticket uint64) int { return cmp.Compare(w.ticket, ticket) })
		s.runnable = slices.Insert(s.runnable, at, waiter{ticket: ticket, process: process, turn: turn})
		s.mu.Unlock()

		s.await(turn)
		s.current = process
		if s.onTurn != nil && process != nil {
			s.onTurn()
		}
	}
}

// enter makes the test's goroutine act as a part of a process, so that the goroutines and timers that it starts pause with that process.
func (s *scheduler) enter(process *node) (leave func()) {
	outer := s.current
	s.current = process
	return func() { s.current = outer }
}

// runUntilIdle returns when all other goroutines are blocked or paused. No time passes.
func (s *scheduler) runUntilIdle() {
	s.mu.Lock()
	idle := s.takeChannel()
	s.whenIdle = idle
	s.mu.Unlock()

	s.await(idle)
	s.current = nil
}

// takeChannel returns an empty channel for one turn. The caller holds s.mu.
func (s *scheduler) takeChannel() chan struct{} {
	last := len(s.spare) - 1
	if last < 0 {
		return make(chan struct{}, 1)
	}

	turn := s.spare[last]
	s.spare = s.spare[:last]
	return turn
}

// await blocks until the scheduler signals the channel, and then frees it.
func (s *scheduler) await(turn chan struct{}) {
	wait.TrySignal(s.wake)
	<-turn

	s.mu.Lock()
	defer s.mu.Unlock()
	s.spare = append(s.spare, turn)
}

func (s *scheduler) run() {
	for {
		synctest.Wait()
		if turn := s.nextTurn(); turn != nil {
			turn <- struct{}{}
			continue
		}

		select { // the bubble's clock now advances to the next timer
		case <-s.wake:
		case <-s.stop:
			return
		}
	}
}

// nextTurn returns nil if no goroutine can run.
func (s *scheduler) nextTurn() chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()

	candidates := make([]int, 0, 64)
	for i, w := range s.runnable {
		if w.process == nil || !w.process.isPaused() {
			candidates = append(candidates, i)
		}
	}
	if len(candidates) == 0 {
		idle := s.whenIdle
		s.whenIdle = nil
		return idle
	}

	chosen := candidates[s.random.IntN(len(candidates))]
	turn := s.runnable[chosen].turn
	s.runnable = slices.Delete(s.runnable, chosen, chosen+1)
	return turn
}
