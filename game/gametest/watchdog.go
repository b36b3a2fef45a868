package gametest

import (
	"reflect"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/internal/entity"
)

// watchdog fails the test when a handler blocks. It inspects what the handler's goroutine is waiting for, not the elapsed time, so a busy
// machine does not make tests flaky.
type watchdog struct {
	tb        testing.TB
	goroutine string // the number of the test's goroutine
	timer     *time.Timer

	mu            sync.Mutex // guards what follows
	checks        int        // how often the running handler was checked; -1 if none is running
	blockedReport string     // where it was seen to block; "": it was not
}

const (
	firstCheckDelay   = 5 * time.Millisecond
	checkInterval     = 20 * time.Millisecond
	minChecksForMutex = 100 // the server's own code takes locks for a moment, so a lock counts only after so many checks
	maxChecks         = 500 // a handler that is still blocked after so many checks will never return
)

func newWatchdog(t testing.TB) *watchdog {
	head := make([]byte, 64)
	d := &watchdog{tb: t, checks: -1, goroutine: strings.Fields(string(head[:runtime.Stack(head, false)]))[1]}
	d.timer = time.AfterFunc(time.Hour, d.checkForBlockedHandler)
	d.timer.Stop()
	return d
}

// setHandlerRunning is called before and after each handler.
func (d *watchdog) setHandlerRunning(isRunning bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if isRunning {
		d.checks = 0
		d.timer.Reset(firstCheckDelay)
		return
	}

	d.timer.Stop()
	if d.blockedReport != "" {
		d.tb.Errorf("gametest: %s", d.blockedReport)
	}

	d.checks = -1
	d.blockedReport = ""
}

var blockedStatePattern = regexp.MustCompile(`^goroutine \d+ \[(sleep|chan |select|IO wait|sync\.)[^\]]*\]`)

func (d *watchdog) checkForBlockedHandler() {
	all := make([]byte, 1<<20)
	all = all[:runtime.Stack(all, true)]
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.checks < 0 {
		return
	}

	d.checks++
	d.timer.Reset(checkInterval)
	for stack := range strings.SplitSeq(string(all), "\n\n") {
		isMine := strings.HasPrefix(stack, "goroutine "+d.goroutine+" ") || strings.Contains(stack, " in goroutine "+d.goroutine+"\n")
		state := blockedStatePattern.FindString(stack)
		if !isMine || state == "" || !strings.Contains(stack, runnerFrame) || strings.Contains(state, "Mutex") && d.checks < minChecksForMutex {
			continue
		}
		d.blockedReport = "a handler blocks, and with it all players of its worker: use a game.Task\n" + state + "\n" + gameStackFrames(stack)
		if d.checks >= maxChecks {
			panic("gametest: " + d.blockedReport) // only the blocked goroutine could end its test
		}
	}
}

var (
	runtimePackage     = reflect.TypeFor[entity.Runtime]().PkgPath()
	module             = strings.TrimSuffix(runtimePackage, "internal/entity")
	runnerFrame        = runtimePackage + ".(*Runtime).runGuarded(" // the function that calls all handlers
	serverFramePattern = regexp.MustCompile(`^(panic\(|runtime[./]|` + regexp.QuoteMeta(module) + `(internal/|game(/crowd|/monitor)?\.))`)
)

// gameStackFrames returns the frames of a handler's stack that are not the server's.
func gameStackFrames(stack string) string {
	stack, _, _ = strings.Cut(stack, runnerFrame)
	var kept strings.Builder
	lines := strings.Split(stack, "\n")
	for i := 1; i+1 < len(lines); i += 2 { // after the header, each frame has a line for its function and one for its file
		if !serverFramePattern.MatchString(lines[i]) {
			location, _, _ := strings.Cut(lines[i+1], " +0x")
			kept.WriteString(lines[i][:max(strings.LastIndexByte(lines[i], '('), 0)] + "\n" + location + "\n")
		}
	}
	return kept.String()
}
