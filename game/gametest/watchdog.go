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

// watchdog fails the test when a handler blocks. It judges by what the handler's goroutine is waiting for, and not by the time that it
// takes. So a busy machine fails no test.
type watchdog struct {
	tb        testing.TB
	goroutine string // the number of the test's goroutine
	timer     *time.Timer

	mu      sync.Mutex // guards what follows
	looks   int        // at the running handler; -1: none runs
	blocked string     // where it was seen to block; "": it was not
}

const (
	firstLook = 5 * time.Millisecond
	lookEvery = 20 * time.Millisecond
	lockLooks = 100 // the server's own code takes locks for a moment, so a lock counts only after so many looks
	lastLook  = 500 // a handler that is still blocked then will never return
)

func newWatchdog(t testing.TB) *watchdog {
	head := make([]byte, 64)
	d := &watchdog{tb: t, looks: -1, goroutine: strings.Fields(string(head[:runtime.Stack(head, false)]))[1]}
	d.timer = time.AfterFunc(time.Hour, d.look)
	d.timer.Stop()
	return d
}

// watch is called before and after each handler.
func (d *watchdog) watch(isRunning bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if isRunning {
		d.looks = 0
		d.timer.Reset(firstLook)
		return
	}

	d.timer.Stop()
	if d.blocked != "" {
		d.tb.Errorf("gametest: %s", d.blocked)
	}

	d.looks = -1
	d.blocked = ""
}

var waiting = regexp.MustCompile(`^goroutine \d+ \[(sleep|chan |select|IO wait|sync\.)[^\]]*\]`)

func (d *watchdog) look() {
	all := make([]byte, 1<<20)
	all = all[:runtime.Stack(all, true)]
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.looks < 0 {
		return
	}

	d.looks++
	d.timer.Reset(lookEvery)
	for stack := range strings.SplitSeq(string(all), "\n\n") {
		isMine := strings.HasPrefix(stack, "goroutine "+d.goroutine+" ") || strings.Contains(stack, " in goroutine "+d.goroutine+"\n")
		state := waiting.FindString(stack)
		if !isMine || state == "" || !strings.Contains(stack, runner) || strings.Contains(state, "Mutex") && d.looks < lockLooks {
			continue
		}
		d.blocked = "a handler blocks, and with it all players of its worker: use a game.Task\n" + state + "\n" + authorsLines(stack)
		if d.looks >= lastLook {
			panic("gametest: " + d.blocked) // only the blocked goroutine could end its test
		}
	}
}

var (
	runtimePackage = reflect.TypeFor[entity.Runtime]().PkgPath()
	module         = strings.TrimSuffix(runtimePackage, "internal/entity")
	runner         = runtimePackage + ".(*Runtime).Run(" // the function that calls all handlers
	notAuthors     = regexp.MustCompile(`^(panic\(|runtime[./]|` + regexp.QuoteMeta(module) + `(internal/|game\.))`)
)

// authorsLines returns the frames of a handler's stack that are not the server's.
func authorsLines(stack string) string {
	stack, _, _ = strings.Cut(stack, runner)
	var kept strings.Builder
	lines := strings.Split(stack, "\n")
	for i := 1; i+1 < len(lines); i += 2 { // after the head, each frame has a line for its function and one for its file
		if !notAuthors.MatchString(lines[i]) {
			place, _, _ := strings.Cut(lines[i+1], " +0x")
			kept.WriteString(lines[i][:max(strings.LastIndexByte(lines[i], '('), 0)] + "\n" + place + "\n")
		}
	}
	return kept.String()
}
