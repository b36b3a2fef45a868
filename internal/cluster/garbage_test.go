package cluster

import "testing"

func TestLogLineKind_GroupsSimilarLines(t *testing.T) {
	for _, lines := range [][]string{
		{"msg type (7) not supported from=1.2.3.4:5", "msg type (199) not supported from=127.0.0.1:40000"},
		{"Failed to decode ping request: msgpack decode error [pos 3]: x from=a", "Failed to decode ping request: EOF from=b"},
		{`discarding packet with unacceptable label "gamed/x": from=1`, `discarding packet with unacceptable label "other": from=2`},
	} {
		if logLineKind(lines[0]) != logLineKind(lines[1]) || logLineKind(lines[0]) == "" {
			t.Errorf("logLineKind differs or is empty for %q and %q, want the same kind", lines[0], lines[1])
		}
	}

	if logLineKind("Failed to decode ping request: x") == logLineKind("Failed to decode ack: x") {
		t.Error("logLineKind is the same for ping and ack errors, want different kinds")
	}
}
