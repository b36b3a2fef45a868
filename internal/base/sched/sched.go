// Package sched wraps the Go runtime's sources of nondeterminism: which goroutine runs next, which case of a select wins, the iteration
// order of a map, and the global random numbers.
//
// In a server each function behaves like the construct that it replaces. The simulator in test/sim installs a [Scheduler], which derives
// all these choices from a seed, so that a failure can be replayed. Code that the simulator runs must use this package:
//
//	instead of               write
//	go f()                   sched.Go(f)
//	sync.WaitGroup           sched.WaitGroup
//	sync.Pool                sched.Pool, if it matters whether a value is reused
//	time.AfterFunc, Sleep    sched.AfterFunc, sched.Sleep
//	a blocking select, <-c   sched.Select
//	any other blocking call  sched.Block
//	range m                  range sched.Range(m), if the order has any effect
//	rand.IntN(n)             sched.Rand().IntN(n)
//	runtime.GOMAXPROCS(0)    sched.Cores()
//
// A test in test/arch enforces this. Mutexes and atomics need no wrapper, but a goroutine must not block while it holds a mutex.
package sched

import (
	"math/rand/v2"
	"runtime"
	"sync"
	"time"
)

// A Scheduler runs one goroutine at a time. A goroutine's turn ends when it blocks or exits.
type Scheduler interface {
	// Ticket is called by the running goroutine before it blocks or starts another goroutine. The goroutine that wakes up or starts must call
	// awaitTurn before it does anything else.
	Ticket() (awaitTurn func())
	// Rand returns the source of all random choices.
	Rand() *rand.Rand
	// Work blocks the running goroutine for as long as its node needs to process one message.
	Work()
}

// installed is nil outside a simulation.
var installed Scheduler

// Install hands all choices of this process to s, or back to the Go runtime if s is nil. No other goroutine may use the package meanwhile.
func Install(s Scheduler) { installed = s }

// inTurn returns a function that runs f when the scheduler allows it.
func inTurn(f func()) func() {
	if installed == nil {
		return f
	}

	awaitTurn := installed.Ticket()
	return func() {
		awaitTurn()
		f()
	}
}

// Go runs f in a new goroutine.
func Go(f func()) { go inTurn(f)() }

// AfterFunc is [time.AfterFunc].
func AfterFunc(d time.Duration, f func()) *time.Timer { return time.AfterFunc(d, inTurn(f)) }

// Block calls f, which may block. Once it has blocked, f must not touch what other goroutines use.
func Block(f func()) {
	if installed != nil {
		defer installed.Ticket()()
	}
	f()
}

// Sleep is [time.Sleep].
func Sleep(d time.Duration) { Block(func() { time.Sleep(d) }) }

// Work marks the processing of one message. It does nothing in a server. In a simulation, where code takes no time, it may block.
func Work() {
	if installed != nil {
		installed.Work()
	}
}

// Cores returns the number of goroutines that can run at once. In a simulation it does not depend on the machine.
func Cores() int {
	if installed != nil {
		return simulatedCores
	}
	return runtime.GOMAXPROCS(0)
}

const simulatedCores = 3

// Pool is a [sync.Pool] that reuses nothing in a simulation, because the garbage collector empties a pool at random moments.
type Pool struct{ sync.Pool }

// Put offers a value for reuse.
func (p *Pool) Put(value any) {
	if installed == nil {
		p.Pool.Put(value)
	}
}

// WaitGroup is a [sync.WaitGroup].
type WaitGroup struct{ group sync.WaitGroup }

// Go runs f in a new goroutine of the group.
func (g *WaitGroup) Go(f func()) { g.group.Go(inTurn(f)) }

// Wait blocks until all goroutines of the group have exited.
func (g *WaitGroup) Wait() { Block(g.group.Wait) }

// Rand returns the global random generator. It is safe for concurrent use, and not meant for secrets.
func Rand() *rand.Rand {
	if installed != nil {
		return installed.Rand()
	}
	return runtimeRand
}

// Jitter returns a random duration in [0, limit). It panics unless limit is positive.
func Jitter(limit time.Duration) time.Duration { return time.Duration(Rand().Int64N(int64(limit))) }

var runtimeRand = rand.New(runtimeSource{})

type runtimeSource struct{}

func (runtimeSource) Uint64() uint64 { return rand.Uint64() }
