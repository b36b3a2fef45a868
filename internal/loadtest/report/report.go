// Package report holds the result of a scenario, and writes it as text, as JSON, or as one HTML file with charts. Package measure below it
// collects the figures.
package report

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report/measure"
	"gamed/protocol"
)

// Version is the version of the report in JSON. It changes when a field disappears, or gets another unit or type. Since 0.5 the same fields
// count more calls: a report without all_calls has only those of the turns, and the latency of those that succeeded.
const Version = 2

// Report is the result of a scenario. OK means that no guarantee was violated and no limit was exceeded.
type Report struct {
	Version     int     `json:"version"`
	Scenario    string  `json:"scenario"`
	OK          bool    `json:"ok"`
	Interrupted bool    `json:"interrupted,omitempty"` // the test was ended early
	Error       string  `json:"error,omitempty"`       // why the test could not run. Nothing was measured then
	Seed        uint64  `json:"seed"`
	Nodes       int     `json:"nodes"`
	Players     int     `json:"players"`
	Generators  int     `json:"generators,omitempty"` // processes that shared the players; 0: the tool played alone
	Seconds     float64 `json:"seconds"`              // duration of the whole run

	HasTurns  bool  `json:"has_turns,omitempty"`          // the stages asked for turns, and a player was there to take them
	LeftEarly int64 `json:"players_left_early,omitempty"` // players who left their loop with turns to go

	// Calls and the next four fields count the calls that began during the stages, whatever their outcome.
	Calls     int64            `json:"calls"`
	PerSecond float64          `json:"calls_per_second"`
	Errors    int64            `json:"errors"`           // calls that the cluster did not answer as it should; see IsError
	Codes     map[string]int64 `json:"codes"`            // how often each outcome of a call came
	Answer    measure.Latency  `json:"answer"`           // from the moment when a call was due, including retries and reconnects
	Succeeded measure.Latency  `json:"succeeded"`        // Answer, without the calls that were rejected or have failed
	AllCalls  measure.Latency  `json:"all_calls"`        // Answer, together with the calls before and after the stages
	LongestAt int              `json:"longest_answer_t"` // the second in which the slowest call completed
	Late      measure.Latency  `json:"generator_late"`
	LateCalls int64            `json:"generator_late_calls,omitempty"` // how often it woke up later than maxLatenessMS
	TooSlow   string           `json:"too_slow,omitempty"`             // who made players miss turns: "generator" or "cluster"

	Sent     int64   `json:"bytes_sent"`     // by all players, with TLS and WebSocket, without the headers of TCP
	Received int64   `json:"bytes_received"` // likewise
	Events   []Event `json:"events,omitempty"`
	Checks   []Check `json:"checks,omitempty"` // the scenario's own, by name

	Expectations []Expectation `json:"-"` // what the scenario has verified, for a later run

	Login           measure.Latency  `json:"login"`
	LoginsPerSecond float64          `json:"logins_per_second,omitempty"` // only where all players log in at once
	Resume          *measure.Latency `json:"resume,omitempty"`            // from the first attempt to connect until the session was resumed
	Faults          []Outage         `json:"faults,omitempty"`

	Questions int              `json:"questions,omitempty"` // questions that have a result
	Winners   int64            `json:"winners,omitempty"`
	Share     int64            `json:"share,omitempty"`
	Spread    *measure.Latency `json:"push_spread,omitempty"` // from the first player who gets a push to the last
	FinaleMS  int64            `json:"finale_ms,omitempty"`   // from the first delivery of the last result until all have the winners
	ExportMS  int64            `json:"export_ms,omitempty"`   // for the host's download of the results
	Stoppages []check.Stoppage `json:"stoppages,omitempty"`
	Cheating  *check.Cheating  `json:"cheating,omitempty"`
	Resumes   int              `json:"host_resumes,omitempty"` // how often the show paused after a long outage
	Excused   int64            `json:"excused,omitempty"`      // players that the server excused from a question
	NotJudged map[string]int64 `json:"not_judged,omitempty"`   // by check: cases that were skipped because the generator was late

	Deposits *Deposits `json:"deposits,omitempty"`
	Words    *Words    `json:"words,omitempty"`
	Roamed   *Roamed   `json:"roamed,omitempty"`

	Savers []*check.SaverRecord `json:"-"` // what each player of the bank did, for further checks
	Lossy  []check.Span         `json:"-"` // when the faults may have cost changes that are not durable
	Show   *check.ShowRecord    `json:"-"` // what each player of a show saw

	Killed []check.Killed `json:"killed,omitempty"`
	// players who were connected to the killed node: time until the session was resumed
	Reconnect *measure.Latency `json:"reconnect,omitempty"`
	Recovery  *measure.Latency `json:"recovery,omitempty"` // time until a call succeeded that was begun after the kill

	Lost       int64 `json:"lost"`
	Doubled    int64 `json:"doubled"`
	Wrong      int64 `json:"wrong"`
	Wronged    int64 `json:"wronged"`                      // players of a show who lost a life, points or a prize that they had earned
	Unchecked  int64 `json:"unchecked"`                    // violations that leave a result unknown, such as an account that could not be read
	Unfinished int64 `json:"unfinished_players,omitempty"` // players who did not reach their final checks
	// DoubtfulPushes were duplicated after a repeated join, or missing or duplicated after a network partition or a power cut.
	DoubtfulPushes int64             `json:"doubtful_pushes,omitempty"`
	Unreplayed     int64             `json:"unreplayed_streams,omitempty"` // how often a resume could not replay a topic's pushes
	Violations     []check.Violation `json:"violations"`
	Exceeded       []string          `json:"exceeded,omitempty"` // limits that were exceeded, see [Limits]
	LogErrors      int               `json:"log_errors"`         // lines of level error in the logs of the nodes that the test started

	Percentiles []measure.Percentile `json:"percentiles,omitempty"` // call latency
	Timeline    []Row                `json:"timeline,omitempty"`
}

// Event is one row of the report's table of events: the totals for one kind of sample, game and event name. It also counts what happened
// before and after the load stages.
type Event struct {
	measure.Event                 // without its bins
	Latency       measure.Latency `json:"latency"`
}

// Check says how often a check of the scenario passed, failed, or could not be made. Each failure is also a violation.
type Check struct {
	Name    string `json:"name"`
	Passed  int64  `json:"passed"`
	Failed  int64  `json:"failed"`
	Unknown int64  `json:"unknown"`
}

// Expectation is a call and the reply that it must get. Payload and Want are JSON.
type Expectation struct {
	Player  string          `json:"player"`
	Role    string          `json:"role,omitempty"`
	Topic   string          `json:"topic"`
	Event   string          `json:"event"`
	Payload json.RawMessage `json:"payload"`
	Want    json.RawMessage `json:"want"`
}

// SetEvents computes the table of events.
func (r *Report) SetEvents(events []measure.Event) {
	r.Events = nil
	for _, e := range events {
		latency := e.Took.Histogram().Latency()
		e.Took = nil
		r.Events = append(r.Events, Event{Event: e, Latency: latency})
	}
}

// AddChecks adds counts to those of the same name. The checks stay sorted by name.
func (r *Report) AddChecks(checks ...Check) {
	for _, c := range checks {
		i, found := slices.BinarySearchFunc(r.Checks, c, func(a, b Check) int { return cmp.Compare(a.Name, b.Name) })
		if !found {
			r.Checks = slices.Insert(r.Checks, i, Check{Name: c.Name})
		}
		r.Checks[i].Passed += c.Passed
		r.Checks[i].Failed += c.Failed
		r.Checks[i].Unknown += c.Unknown
	}
}

// Deposits is the summary of a bank scenario.
type Deposits struct {
	Acknowledged int64 `json:"acknowledged"`
	Repeated     int64 `json:"repeated"` // deposits retried with the same id, because the outcome was unknown
	Broken       int64 `json:"broken"`   // connections broken by the test
	Left         int64 `json:"left"`     // sessions that the test abandoned without BYE
	Connects     int64 `json:"connects"` // WELCOMEs, including the first ones
	Sessions     int64 `json:"sessions"` // sessions begun
}

// Words is the summary of a chat scenario.
type Words struct {
	Slow  int64 `json:"slow_closed,omitempty"` // how often the server closed the connection of a member who did not read
	Said  int64 `json:"said"`                  // acknowledged messages
	Heard int64 `json:"heard"`                 // pushes received by all members
}

// Roamed is the summary of a roam scenario, in which players keep reconnecting to other nodes.
type Roamed struct {
	Closed    int64 `json:"closed"`          // connections that the test closed normally
	Reset     int64 `json:"reset"`           // … closed with a reset
	InCall    int64 `json:"cut_in_call"`     // … closed in the middle of a frame from the client
	InAnswer  int64 `json:"cut_in_answer"`   // … reset in the middle of a reply
	Elsewhere int64 `json:"on_another_node"` // resumes on another node than before
	Resent    int64 `json:"calls_resent"`    // calls that the client resent after a resume, with the same ref
	// messages that the server acknowledged before the listener's connection began, so they were replayed
	Replayed int64 `json:"words_replayed"`
}

// Outage describes a fault's impact on the players.
type Outage struct {
	At       int             `json:"t"`               // seconds since the start
	Due      *float64        `json:"due_s,omitempty"` // its time in the schedule, which begins after the setup; nil without a schedule
	Fault    string          `json:"fault"`
	Players  int64           `json:"players"`          // players who waited for a reply or a push longer than noticeableWait
	Waited   measure.Latency `json:"unserved"`         // the longest wait of each of them
	Measured int64           `json:"measured_players"` // players who waited for anything, however briefly. The others' service is unknown
}

// describeTime leads with the time that the user has asked for. The timeline includes the setup, so it shows the fault later.
func (o Outage) describeTime() string {
	if o.Due == nil || *o.Due == float64(o.At) {
		return fmt.Sprintf("at %d s", o.At)
	}
	return fmt.Sprintf("at %v s (second %d of the run)", *o.Due, o.At)
}

// noticeableWait is how long a player waits before it counts as affected by a fault.
const noticeableWait = 100 * time.Millisecond

// Row is one second of the timeline.
type Row struct {
	At       int              `json:"t"`
	Players  int              `json:"players"`
	Calls    int64            `json:"calls"`
	Errors   int64            `json:"errors"`
	P50      float64          `json:"p50_ms"`
	P99      float64          `json:"p99_ms"`
	Max      float64          `json:"max_ms"`
	Late     float64          `json:"generator_late_ms,omitempty"` // the maximum
	Sent     int64            `json:"bytes_sent"`
	Received int64            `json:"bytes_received"`
	Nodes    map[string]int64 `json:"nodes,omitempty"`
	Faults   []string         `json:"faults,omitempty"`
	Heat     []measure.Bin    `json:"heat,omitempty"` // calls by latency; see measure.Bins.Heat
}

// IsError reports whether a call with this code failed because of the cluster. A rejection by the rules of a game, such as too_late, does
// not count.
func IsError(code string) bool {
	switch code {
	case check.Unknown, measure.Unsent, string(protocol.CodeSessionLost):
		return true
	}
	class := protocol.Code(code).Class()
	return class == protocol.ClassRetry || class == protocol.ClassEnd
}

// NewRow computes the figures of a second.
func NewRow(s *measure.Second) Row {
	took := s.Took.Histogram().Latency()
	r := Row{At: s.At, Players: s.Players, P50: took.P50, P99: took.P99, Max: took.Max,
		Nodes: s.Nodes, Faults: s.Faults, Heat: s.Took.Heat(), Sent: s.Sent, Received: s.Received, Late: s.Late.Histogram().Latency().Max}
	for code, n := range s.Codes {
		r.Calls += n
		if IsError(code) {
			r.Errors += n
		}
	}
	return r
}

// AddMeasurements adds the measurements. For each fault, waits has the players' waiting times after it, and schedule its planned time.
func (r *Report) AddMeasurements(t *measure.Timeline, waits []measure.Bins, schedule []time.Duration) {
	sum := t.Sum()
	took := sum.Took.Histogram()
	r.Answer = took.Latency()
	r.Succeeded = sum.Succeeded.Histogram().Latency()
	r.AllCalls = slices.Concat(sum.Took, sum.Outside).Histogram().Latency()
	r.Percentiles = took.Percentiles()
	r.Codes = sum.Codes
	r.Nodes = max(r.Nodes, len(sum.Nodes)) // one address may be a proxy for many nodes
	r.Sent = sum.Sent
	r.Received = sum.Received
	r.Late = sum.Late.Histogram().Latency()
	r.LateCalls = sum.Late.Over(maxLatenessMS * time.Millisecond).Histogram().Latency().Count
	r.Login = sum.Logins.Histogram().Latency()

	if resumes := sum.Resumes.Histogram().Latency(); resumes.Count > 0 {
		r.Resume = &resumes
	}

	r.Timeline = nil
	r.Faults = nil
	r.Calls = 0
	r.Errors = 0

	var longest float64
	var fullSeconds, callsInFullSeconds int64 // excludes the first second with calls and the last second, which are partial
	for i := range t.Seconds {
		row := NewRow(&t.Seconds[i])
		r.Timeline = append(r.Timeline, row)
		r.Calls += row.Calls
		r.Errors += row.Errors
		if row.Max > longest {
			longest = row.Max
			r.LongestAt = row.At
		}

		if row.Calls > 0 && r.Calls > row.Calls && i+1 < len(t.Seconds) {
			fullSeconds++
			callsInFullSeconds += row.Calls
		}

		for _, f := range row.Faults {
			o := Outage{At: row.At, Fault: f}
			n := len(r.Faults)
			if n < len(schedule) {
				o.Due = new(schedule[n].Seconds())
			}
			if n < len(waits) {
				o.Waited = waits[n].Over(noticeableWait).Histogram().Latency()
				o.Players = o.Waited.Count
				o.Measured = waits[n].Histogram().Latency().Count
			}
			r.Faults = append(r.Faults, o)
		}
	}

	r.PerSecond = float64(r.Calls)
	if fullSeconds > 0 {
		r.PerSecond = float64(callsInFullSeconds) / float64(fullSeconds)
	}
}

// AddViolations adds violations to those that the report has, and sets the verdict.
func (r *Report) AddViolations(list ...check.Violation) {
	var all check.Findings
	all.Merge(slices.Concat(r.Violations, list)...)
	r.Violations = all.List()
	r.OK = len(r.Violations) == 0
	r.Lost = check.Sum(r.Violations, check.Lost)
	r.Doubled = check.Sum(r.Violations, check.Doubled)
	r.Wrong = check.Sum(r.Violations, check.Wrong)
	r.Unchecked = check.Sum(r.Violations, check.Unchecked)
	r.Wronged = check.Sum(r.Violations, check.Wronged)
}

// JudgeShow checks the record of a show and computes the summary.
func (r *Report) JudgeShow() {
	r.Show.Late = r.Late
	verdict := check.JudgeShow(r.Show)
	r.AddViolations(verdict.Violations...)
	r.Excused = verdict.Excused
	r.NotJudged = verdict.NotJudged
	r.Stoppages = r.Show.Stoppages()
	r.Cheating = r.Show.Cheating()
	r.Resumes = r.Show.Resumes
	r.Spread = &measure.Latency{}
	r.Questions, r.Winners, r.Share, *r.Spread = r.Show.Summary()
	r.FinaleMS = r.Show.Finale().Milliseconds()
	if export := r.Show.Export; export != nil {
		r.ExportMS = export.Took.Milliseconds()
	}

	if kill := r.Show.Kill; kill != nil {
		reconnect := measure.NewHistogram()
		recovery := measure.NewHistogram()
		for _, b := range r.Show.Bots {
			if b.Reconnected > 0 {
				reconnect.Add(b.Reconnected)
			}
			if b.Recovered > 0 {
				recovery.Add(b.Recovered)
			}
		}
		r.Killed = []check.Killed{*kill}
		r.Reconnect = new(reconnect.Latency())
		r.Recovery = new(recovery.Latency())
	}
}

// Add adds the counters and violations of one generator's report.
func (r *Report) Add(other *Report) {
	r.AddViolations(other.Violations...)
	r.AddChecks(other.Checks...)
	r.Players += other.Players
	r.Unfinished += other.Unfinished
	r.LeftEarly += other.LeftEarly
	r.DoubtfulPushes += other.DoubtfulPushes
	r.Unreplayed += other.Unreplayed
	r.HasTurns = r.HasTurns || other.HasTurns
	r.LoginsPerSecond += other.LoginsPerSecond
	if a, b := cmp.Or(r.Deposits, &Deposits{}), other.Deposits; b != nil {
		r.Deposits = &Deposits{Acknowledged: a.Acknowledged + b.Acknowledged, Repeated: a.Repeated + b.Repeated, Broken: a.Broken + b.Broken,
			Left: a.Left + b.Left, Connects: a.Connects + b.Connects, Sessions: a.Sessions + b.Sessions}
	}
	if a, b := cmp.Or(r.Words, &Words{}), other.Words; b != nil {
		r.Words = &Words{Slow: a.Slow + b.Slow, Said: a.Said + b.Said, Heard: a.Heard + b.Heard}
	}
	if a, b := cmp.Or(r.Roamed, &Roamed{}), other.Roamed; b != nil {
		r.Roamed = &Roamed{Closed: a.Closed + b.Closed, Reset: a.Reset + b.Reset, InCall: a.InCall + b.InCall, InAnswer: a.InAnswer + b.InAnswer,
			Elsewhere: a.Elsewhere + b.Elsewhere, Resent: a.Resent + b.Resent, Replayed: a.Replayed + b.Replayed}
	}
}

// WriteJSON writes the report as one JSON object.
func (r *Report) WriteJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(r)
}
