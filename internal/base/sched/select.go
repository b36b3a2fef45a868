package sched

import "time"

// Case identifies the channel that ended a [Select].
type Case uint8

// The cases, in the order of Select's parameters.
const (
	Stopped Case = iota
	Received
	TimedOut
	caseCount
)

// Select blocks until stop is closed, c delivers a value or is closed, or timeout fires. A nil channel is never ready. If several are
// ready, the choice is random.
func Select[T any](stop <-chan struct{}, c <-chan T, timeout <-chan time.Time) (T, Case) {
	if installed == nil {
		return nativeSelect(stop, c, timeout)
	}

	value, chosen, isReady := pickReady(stop, c, timeout)
	awaitTurn := installed.Ticket()
	if !isReady {
		value, chosen = nativeSelect(stop, c, timeout)
	}
	awaitTurn()

	// The deadline of a context may expire at the same instant as the timeout, and the runtime fires such timers in random order.
	if _, isStopped := tryReceive(stop); isStopped && chosen == TimedOut {
		chosen = Stopped
	}
	return value, chosen
}

// Await is [Select] for a signal, which has no value.
func Await(stop, signal <-chan struct{}, timeout <-chan time.Time) Case {
	_, chosen := Select(stop, signal, timeout)
	return chosen
}

func nativeSelect[T any](stop <-chan struct{}, c <-chan T, timeout <-chan time.Time) (value T, chosen Case) {
	select {
	case <-stop:
		return value, Stopped
	case value = <-c:
		return value, Received
	case <-timeout:
		return value, TimedOut
	}
}

// pickReady polls the channels, beginning with one that the scheduler chooses.
func pickReady[T any](stop <-chan struct{}, c <-chan T, timeout <-chan time.Time) (value T, chosen Case, isReady bool) {
	first := Case(installed.Rand().UintN(uint(caseCount)))

	// In a synctest bubble, a timer that is due fires either when it is polled or when all goroutines block. That depends on the random
	// layout of the runtime's timer heap. So poll it only after a context switch. If nothing else is ready, Select blocks on it anyway.
	if first == TimedOut && timeout != nil {
		Block(func() {})
	} else {
		timeout = nil
	}

	for i := Case(0); i < caseCount && !isReady; i++ {
		chosen = (first + i) % caseCount
		switch chosen {
		case Stopped:
			_, isReady = tryReceive(stop)
		case Received:
			value, isReady = tryReceive(c)
		default:
			_, isReady = tryReceive(timeout)
		}
	}
	return value, chosen, isReady
}

func tryReceive[T any](c <-chan T) (value T, isReady bool) {
	select {
	case value = <-c:
		return value, true
	default:
		return value, false
	}
}
