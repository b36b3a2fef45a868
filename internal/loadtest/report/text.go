package report

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"gamed/internal/admin"
	"gamed/internal/loadtest/report/measure"
	"gamed/protocol"
)

// maxLatenessMS is how late the generator may begin calls. Above it, the latencies say more about the generator than about the cluster.
const maxLatenessMS = 10 // ms, 99th percentile

// WriteText writes the report as human-readable text.
func (r *Report) WriteText(w io.Writer) error {
	var b strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-10s %s\n", name, fmt.Sprintf(format, args...))
	}
	if r.Error == "" {
		r.writeResults(line)
	}

	line("verdict", "%s", r.Verdict())
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write report: %w", err)
	}
	return nil
}

// writeResults writes all lines above the verdict.
func (r *Report) writeResults(line func(name, format string, args ...any)) {
	line(r.Scenario, "%s players, %s, %.0f s, seed %d", formatCount(int64(r.Players)), admin.Plural(r.Nodes, "node"), r.Seconds, r.Seed)
	if r.Generators > 0 {
		line("generators", "%d processes", r.Generators)
	}

	line("calls", "%s, %s a second; %v", formatCount(r.Calls), formatCount(int64(r.PerSecond)), r.Answer)
	r.writeCodes(line)
	if r.Answer.Count > 0 {
		line("longest", "a wait of %s, which ended at %d s", measure.FormatMillis(r.Answer.Max), r.LongestAt)
	}
	if r.AllCalls.Count > r.Answer.Count {
		line("all calls", "%s with those before and after the stages; %v", formatCount(r.AllCalls.Count), r.AllCalls)
	}
	line("offered", "%s scheduled, %s sent", formatCount(r.Calls), formatCount(r.Calls-r.Codes[measure.Unsent]))
	line("bytes", "%s sent, %s received", formatBytes(r.Sent), formatBytes(r.Received))
	r.writeEvents(line)
	for _, c := range r.Checks {
		unknown := ""
		if c.Unknown > 0 {
			unknown = ", " + formatCount(c.Unknown) + " unknown"
		}
		line("check", "%s: %s passed, %s failed%s", c.Name, formatCount(c.Passed), formatCount(c.Failed), unknown)
	}

	r.writeScenarioDetails(line)
	for _, f := range r.Faults {
		line("fault", "%s %s: %s", f.Fault, f.describeTime(), f.describeWaits(r))
	}
	if r.Reconnect != nil {
		line("reconnect", "%v", *r.Reconnect)
	}
	if r.Recovery != nil {
		line("recovery", "%v", *r.Recovery)
	}
	if r.Late.P99 > maxLatenessMS {
		line("WARNING", "the generator itself was late (p99 %s): its machine is busy, so latencies look worse than they are. "+
			"Use more machines (--agents)", measure.FormatMillis(r.Late.P99))
	}
	if pause := r.ExplainPause(); pause != "" {
		line("WARNING", "%s", pause)
	}
	if r.TooSlow != "" {
		line("TOO SLOW", "%s", r.ExplainUnsentTurns())
	}
	for _, name := range slices.Sorted(maps.Keys(r.NotJudged)) {
		line("skipped", "%s checks of players' %s: the load generator ran late, which can explain the difference. "+
			"Use fewer --players, or more machines (--agents)", formatCount(r.NotJudged[name]), name)
	}
	if r.LogErrors > 0 {
		line("WARNING", "%d errors in the nodes' logs; use --log-dir to keep the logs", r.LogErrors)
	}

	for _, v := range r.Violations {
		line("VIOLATION", "%v: %d", v.Kind, v.Count)
		for _, e := range v.Examples {
			line("", "%s", strings.ReplaceAll(e, "\n", "\n           "))
		}
	}

	for _, limit := range r.Exceeded {
		line("LIMIT", "%s", limit)
	}
}

// describeWaits says how long the players waited. Those who made no call did not wait, but that does not show that they were served.
func (o Outage) describeWaits(r *Report) string {
	if o.Measured == 0 {
		return "not measured, because no player made a call after it"
	}

	text := fmt.Sprintf("%s players waited longer than %v: %v", formatCount(o.Players), noticeableWait, o.Waited)
	if silent := int64(r.Players) - o.Measured; silent > 0 {
		text += "; " + formatCount(silent) + " made no call after it"
	}
	if r.Scenario != "show" { // only its bots know when a push is due
		text += "; waits for pushes are not measured"
	}
	return text
}

// provokedInShow explains the rejections that the bots of a show provoke.
var provokedInShow = map[protocol.Code]string{
	protocol.CodeInvalid: "some bots send a choice that does not exist",
	protocol.CodeTooLate: "some bots answer after the countdown",
	protocol.CodeOut:     "some bots answer after their elimination",
}

// writeCodes explains each outcome of calls other than ok.
func (r *Report) writeCodes(writeLine func(name, format string, args ...any)) {
	for _, code := range slices.Sorted(maps.Keys(r.Codes)) {
		meaning := "rejected by the game's rules"
		switch reason := provokedInShow[protocol.Code(code)]; {
		case code == string(protocol.CodeOK):
			continue
		case code == measure.Unsent:
			meaning = "the test ended before they could be sent"
		case IsError(code):
			meaning = "failed calls, which count towards --max-errors"
		case r.Scenario == "show" && reason != "":
			meaning = "expected, because " + reason + " on purpose"
		}
		writeLine("", "%s %s: %s", formatCount(r.Codes[code]), code, meaning)
	}
}

// writeEvents writes the table of events, and the first failure of each.
func (r *Report) writeEvents(writeLine func(name, format string, args ...any)) {
	if len(r.Events) == 0 {
		return
	}

	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "\tcount\tfailed\tp50\tp90\tp99\tmax\tsent\treceived\n")
	for _, e := range r.Events {
		fmt.Fprintf(table, "%s %s\t%s\t%s\t", e.Kind, e.Name, formatCount(e.Count), formatCount(e.Failed))
		for _, ms := range []float64{e.Latency.P50, e.Latency.P90, e.Latency.P99, e.Latency.Max} {
			text := "-"
			if e.Latency.Count > 0 {
				text = measure.FormatMillis(ms)
			}
			fmt.Fprint(table, text, "\t")
		}
		fmt.Fprintf(table, "%s\t%s\n", formatBytes(e.Sent), formatBytes(e.Received))
	}
	_ = table.Flush() // a strings.Builder never fails

	name := "events"
	for row := range strings.Lines(b.String()) {
		writeLine(name, "%s", strings.TrimSuffix(row, "\n"))
		name = ""
	}
	for _, e := range r.Events {
		if e.Example != "" {
			writeLine("failed", "%s times, first: %s", formatCount(e.Failed), e.Example)
		}
	}
}

// formatBytes writes 1234567 as 1.2 MB.
func formatBytes(n int64) string {
	switch {
	case n >= 1e9:
		return fmt.Sprintf("%.1f GB", float64(n)/1e9)
	case n >= 1e6:
		return fmt.Sprintf("%.1f MB", float64(n)/1e6)
	case n >= 1e3:
		return fmt.Sprintf("%.1f kB", float64(n)/1e3)
	}
	return fmt.Sprint(n, " B")
}

// writeScenarioDetails writes what only some scenarios have.
func (r *Report) writeScenarioDetails(writeLine func(name, format string, args ...any)) {
	if r.Login.Count > 0 {
		perSecond := ""
		if r.LoginsPerSecond > 0 {
			perSecond = formatCount(int64(r.LoginsPerSecond)) + " a second, "
		}
		writeLine("logins", "%s%v", perSecond, r.Login)
	}

	if r.Questions > 0 {
		writeLine("show", "%d questions, %s winners, %s each; the last player got each push within %s of the first (p99)",
			r.Questions, formatCount(r.Winners), formatCount(r.Share), measure.FormatMillis(r.Spread.P99))
	}
	if r.FinaleMS > 0 {
		writeLine("finale", "%s from the last result until all players had the winners", measure.FormatMillis(float64(r.FinaleMS)))
	}
	if r.ExportMS > 0 {
		writeLine("export", "read in %s", measure.FormatMillis(float64(r.ExportMS)))
	}
	r.writeStoppages(writeLine)
	if d := r.Deposits; d != nil {
		writeLine("deposits", "%s acknowledged, %s retried; %s connections broken, %s sessions abandoned",
			formatCount(d.Acknowledged), formatCount(d.Repeated), formatCount(d.Broken), formatCount(d.Left))
	}

	if w := r.Words; w != nil {
		writeLine("words", "%s acknowledged, %s heard", formatCount(w.Said), formatCount(w.Heard))
		if w.Slow > 0 {
			writeLine("slow", "the server disconnected slow consumers %s times", formatCount(w.Slow))
		}
	}

	if m := r.Roamed; m != nil {
		writeLine("endings", "%d closed, %d reset, %d cut in a call, %d cut in a reply", m.Closed, m.Reset, m.InCall, m.InAnswer)
		writeLine("resumed", "%d on another node; %d calls retried, %d messages replayed", m.Elsewhere, m.Resent, m.Replayed)
	}
	if r.Resume != nil {
		writeLine("resumes", "%s, %v", formatCount(r.Resume.Count), *r.Resume)
	}
}

// writeStoppages writes how much each question of a show was extended. It also writes the lines about cheaters, pauses, and players who
// were excused from a question.
func (r *Report) writeStoppages(writeLine func(name, format string, args ...any)) {
	var stopped, longer []string
	for _, s := range r.Stoppages {
		stopped = append(stopped, fmt.Sprintf("%.1f", float64(s.Stopped)/1000))
		longer = append(longer, fmt.Sprintf("%.1f", float64(s.Longer)/1000))
	}

	if len(stopped) > 0 {
		writeLine("stoppages", "%s s; the questions took %s s longer than their time", strings.Join(stopped, ", "), strings.Join(longer, ", "))
	}
	if c := r.Cheating; c != nil {
		writeLine("cheaters", "%s; %s of their %s answers were accepted, the latest %.1f s after the countdown",
			formatCount(c.Cheaters), formatCount(c.Accepted), formatCount(c.Sent), float64(c.Latest)/1000)
	}
	if r.Resumes > 0 {
		writeLine("paused", "%d times after a long stoppage; the host resumed the show", r.Resumes)
	}
	if r.Excused > 0 {
		writeLine("excused", "%s players, from one question or more", formatCount(r.Excused))
	}
}

// formatCount writes 1234567 as 1,234,567.
func formatCount(n int64) string {
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
