package poison

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
)

// If a node dies without a traceback that proves the cause, the death cannot be told from kill -9. So nothing is quarantined outright: the
// death only adds strikes to each site that was running. A site is one handler in one entity. A site with strikes runs on probation, and
// loses all its strikes if the node survives that period.
const (
	maxStrikes          = 5 // a site with this many strikes is quarantined
	handlerTrialStrikes = 4 // if a node dies in a suspect handler's first run, while no other suspect handler runs
	weakTrialStrikes    = 2 // the same for a slow handler or a task that just began: an unrelated kill can hit these by chance

	maxSuspects = 64 // limit on the sites that are blamed for one death
)

const (
	causeExits = "repeated exits while it ran (os.Exit, log.Fatal, a fatal error or out of memory)"
	// Tasks that wait for a hanging service are running whenever the node is killed, so they are blamed by chance. So a verdict with this
	// cause affects only its own entity, and never counts toward disabling the task in other entities.
	causeExitsInLongTask = "repeated exits or kills during a long attempt"
)

// death describes the end of a node.
type death struct {
	node, build string
	traceback
}

// traceback is the beginning of what Go prints when a process crashes. It is zero if nothing was printed.
type traceback struct {
	goroutine  uint64
	isOverflow bool
	source     string
}

// blame returns the verdicts (marks) on the handlers and tasks that were running when the node died.
func (d death) blame(running map[uint64]activity) (marks []Mark) {
	if a, ok := running[d.goroutine]; ok && d.isOverflow {
		return []Mark{d.mark(&a, maxStrikes, "stack overflow")}
	}

	var suspects, suspectHandlers int
	for _, a := range running {
		isSuspect := a.strikes > 0 || a.isReleased
		if isSuspect {
			suspects++
		}
		if isSuspect && !a.isTask {
			suspectHandlers++
		}
	}

	for _, a := range running {
		strikes, cause := uint8(1), causeExits
		isHandlerTrial := a.isFirstRun && !a.isTask && suspectHandlers == 1
		switch {
		case a.isTask && suspectHandlers > 0:
			continue
		case a.isTask && a.isSlow:
			cause = causeExitsInLongTask
		case isHandlerTrial && !a.isSlow:
			strikes = handlerTrialStrikes
		case isHandlerTrial, a.isFirstRun && suspects == 1:
			strikes = weakTrialStrikes
		}

		if m := d.mark(&a, a.strikes+strikes, cause); a.isTask {
			marks = append(marks, m)
		} else {
			marks = slices.Insert(marks, 0, m) // hundreds of waiting tasks must not displace a handler's mark
		}
	}
	slices.SortStableFunc(marks, func(a, b Mark) int { return cmp.Compare(b.Strikes, a.Strikes) })
	return marks[:min(len(marks), maxSuspects)]
}

func (d death) mark(a *activity, strikes uint8, cause string) Mark {
	m := Mark{Site: a.site(), Phase: Suspect, Releases: a.releases, Version: nextVersion(a.version), Strikes: strikes,
		Node: d.node, Build: d.build, Cause: cause}
	if strikes >= maxStrikes {
		m.Phase = Quarantined
	} else if a.isReleased {
		m.Phase = Released
	}
	if a.goroutine == d.goroutine {
		m.Source = d.source
	}
	return m
}

// maxFrames is below the 50 frames after which Go pauses to count the rest of a deep stack.
const maxFrames = 48

// readTraceback parses Go's crash output. It stops after the innermost frames of the first goroutine.
func readTraceback(r io.Reader) (t traceback) {
	lines := bufio.NewScanner(r)
	var previous string
	for t.goroutine == 0 && lines.Scan() {
		line := lines.Text()
		if strings.HasPrefix(previous, "runtime.throw(") && strings.HasPrefix(line, "runtime.newstack(") {
			t.isOverflow = true
		}
		if !strings.HasPrefix(line, "\t") {
			previous = line
		}
		t.goroutine = parseGoroutine(line)
	}

	var frames []string
	for len(frames) < maxFrames && lines.Scan() && lines.Text() != "" {
		if location, ok := strings.CutPrefix(lines.Text(), "\t"); ok {
			location, _, _ = strings.Cut(location, " +0x")
			location, _, _ = strings.Cut(location, " fp=")
			function := previous[:max(strings.LastIndexByte(previous, '('), 0)]
			frames = append(frames, fmt.Sprintf("%.120s at %s", function, location[max(len(location)-160, 0):]))
		}
		previous = lines.Text()
	}
	t.source = chooseFrame(frames, t.isOverflow)
	return t
}

// chooseFrame picks the stack frame to report as the source of a crash. It prefers the innermost frame of the program's own code. With
// mustRecur, for a stack overflow, that frame must also appear again further out in the stack.
func chooseFrame(frames []string, mustRecur bool) string {
	for i, frame := range frames {
		if !isStandardLibrary(frame) && (!mustRecur || slices.Contains(frames[i+1:], frame)) {
			return frame
		}
	}
	return cmp.Or(frames...)
}

// standardPackages are the roots of the packages in which a runaway handler is usually found. A module's name need not have a dot, so
// there is no general rule.
var standardPackages = strings.Fields("bufio bytes cmp container context crypto database encoding errors fmt hash internal io iter " +
	"log maps math net os panic reflect regexp runtime slices sort strconv strings sync syscall time unicode")

func isStandardLibrary(frame string) bool {
	return slices.Contains(standardPackages, frame[:strings.IndexAny(frame, "./ ")])
}
