package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/testkit/tier"
)

// status is the result of a test, as the table shows it.
type status string

const (
	passed  status = "ok"
	skipped status = "skipped"
	failed  status = "FAILED"
	notRun  status = "NOT RUN"
)

// testRecord is what a test or a subtest has reported. A package may run its tests several times, as the listener does for each transport.
type testRecord struct {
	name                          string
	starts, passes, skips, faults int
	elapsed                       time.Duration
	output                        []string
	needs                         string // the tier that would not skip it
	times                         []measurement
}

// status sums up all runs. A test that was skipped in one run and passed in another has passed.
func (r *testRecord) status() status {
	switch {
	case r.faults > 0:
		return failed
	case r.starts > r.passes+r.skips: // the process ended first
		return notRun
	case r.passes > 0:
		return passed
	}
	return skipped
}

// measurement is one call of tier.CheckTime in the full tier.
type measurement struct {
	what           string
	took, promised time.Duration
}

// testLog is the output of one test binary.
type testLog struct {
	records []*testRecord // in the order of their starts
	text    strings.Builder
}

// parseEvents reads the output of go tool test2json.
func parseEvents(events []byte) (*testLog, error) {
	log := &testLog{}
	byName := map[string]*testRecord{}
	for decoder := json.NewDecoder(bytes.NewReader(events)); decoder.More(); {
		var event struct {
			Action, Test, Output, Key, Value string
			Elapsed                          float64
		}
		if err := decoder.Decode(&event); err != nil {
			return log, err
		}
		log.text.WriteString(event.Output)
		if event.Test == "" {
			continue
		}

		record := byName[event.Test]
		if record == nil {
			record = &testRecord{name: event.Test}
			byName[event.Test] = record
			log.records = append(log.records, record)
		}
		record.elapsed += time.Duration(event.Elapsed * float64(time.Second))

		switch event.Action {
		case "run":
			record.starts++
		case "pass":
			record.passes++
		case "skip":
			record.skips++
		case "fail":
			record.faults++
		case "output":
			record.output = append(record.output, event.Output)
			if strings.HasPrefix(event.Output, "--- FAIL: "+event.Test+" ") { // after a panic no event follows
				record.faults++
			}
		case "attr":
			if err := record.addAttribute(event.Key, event.Value); err != nil {
				return log, err
			}
		}
	}
	return log, nil
}

func (r *testRecord) addAttribute(key, value string) error {
	switch key {
	case tier.NeedsKey:
		r.needs = value
	case tier.TimeKey:
		tookText, rest, _ := strings.Cut(value, " ")
		promisedText, what, _ := strings.Cut(rest, " ")
		took, errTook := time.ParseDuration(tookText)
		promised, errPromised := time.ParseDuration(promisedText)
		if errTook != nil || errPromised != nil {
			return fmt.Errorf("%s reports the time %q, want the measured duration, its limit and a description, such as \"1s 2s failover\"",
				r.name, value)
		}
		r.times = append(r.times, measurement{what: what, took: took, promised: promised})
	}
	return nil
}

// family returns a test, and then its subtests. It is empty if the test has not started.
func (l *testLog) family(name string) []*testRecord {
	return slices.DeleteFunc(slices.Clone(l.records), func(r *testRecord) bool {
		return r.name != name && !strings.HasPrefix(r.name, name+"/")
	})
}

var (
	// message is a line of t.Log or t.Error, with its file and line number.
	message = regexp.MustCompile(`^\s+(\w+\.go):(\d+): (\S.*)`)
	// logCall is a line of source code that only logs.
	logCall = regexp.MustCompile(`\.(Logf?|note)\(`)
	// crash is the line with which the runtime ends a process.
	crash = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)
)

// lastMessage returns the last thing that the test has logged.
func (r *testRecord) lastMessage() string {
	for _, line := range slices.Backward(r.output) {
		if match := message.FindStringSubmatch(line); match != nil {
			return match[3]
		}
	}
	return ""
}

// firstError returns the first line of the test's failure, or "". The output of t.Error looks like that of t.Log, so it looks at the
// line of the source in dir that each message names.
func (r *testRecord) firstError(dir string) string {
	for _, line := range r.output {
		if crash.MatchString(line) {
			return strings.TrimSpace(line)
		}
		match := message.FindStringSubmatch(line)
		if match == nil || strings.Contains(line, "(not judged;") {
			continue
		}

		source, _ := os.ReadFile(filepath.Join(dir, match[1])) // a file of another package counts as empty
		lines := strings.Split(string(source), "\n")
		number, _ := strconv.Atoi(match[2]) // the pattern allows only digits
		if number < 1 || number > len(lines) || !logCall.MatchString(lines[number-1]) {
			return strings.TrimSpace(line)
		}
	}
	return ""
}
