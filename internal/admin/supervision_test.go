package admin

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func (f *fake) Supervision(context.Context, None) (Supervision, error) {
	return Supervision{Nodes: []SupervisedNode{{Node: "a", Workers: []SupervisedWorker{{Worker: "0", State: "fine"}},
		Quarantined: []QuarantinedEntity{}}}}, nil
}

func (f *fake) DeadLetters(_ context.Context, q DeadLettersQuery) (DeadLettersPage, error) {
	node, limit := q.Node, q.Limit
	if node != "" && node != "a" {
		return DeadLettersPage{}, fmt.Errorf("%w: no live node is called %q", ErrNotFound, node)
	}
	return DeadLettersPage{Total: uint64(limit)}, nil
}

func TestSupervisionAndDeadLetters(t *testing.T) {
	base, _ := startStop(t, &fake{}, nil)
	for path, want := range map[string]struct {
		status int
		body   string
	}{
		"supervision": {http.StatusOK,
			`{"nodes":[{"node":"a","entities":0,"dead_letters":0,"quarantines":0,"workers":[{"worker":"0","state":"fine",`},
		"deadletters":                 {http.StatusOK, `{"dead_letters":[],"total":100}`},
		"deadletters?node=a&limit=7":  {http.StatusOK, `"total":7`},
		"deadletters?node=nobody":     {http.StatusNotFound, "no live node"},
		"deadletters?limit=1001":      {http.StatusBadRequest, "limit"},
		"deadletters?limit=18 or one": {http.StatusBadRequest, ""},
	} {
		status, body := do(t, http.MethodGet, base+"/api/v1/"+strings.ReplaceAll(path, " ", "+"))
		if status != want.status || !strings.Contains(body, want.body) {
			t.Errorf("GET %s = %d %s, want %d with %s", path, status, body, want.status, want.body)
		}
	}
}

// The verdict of any node includes the problems that only another node can see.
func TestVerdict_CoversOtherNodes(t *testing.T) {
	theirs := NodeFindings([]string{"a worker is blocked"}, []string{"the disk is full"},
		[]Limit{{Name: "connections", Limit: 10, Used: 9}, {Name: "connections_per_address", Limit: 5, Refusing: "raise it"},
			{Name: "idle", Limit: 5, Used: -1}})
	members := []Member{{Node: "a", State: "alive"}, {Node: "b", State: "alive", Findings: theirs}}
	v := NewVerdict(members, Table{Partitions: []Partition{{Owner: "a", Copies: []string{"b"}}}}, nil)
	if v.Level != Warning || len(v.Notes) != 1 || len(v.Findings) != 3 || v.Findings[2].Text != "node b: the disk is full" {
		t.Errorf("verdict = %+v, want a warning with 1 note and node b's 3 findings", v)
	}
}

// A large room is listed without a warning. A room whose tally is stuck causes one.
func TestVerdict_ListsRooms(t *testing.T) {
	table := Table{Partitions: []Partition{{Owner: "a", Copies: []string{"b"}}}}
	members := []Member{{Node: "a", State: "alive", Rooms: []Room{{Topic: "chat:x", Members: 40000}}},
		{Node: "b", State: "alive", Rooms: []Room{{Topic: "trivia:x", Members: 3, WaitingSeconds: stuckSeconds - 1, WaitsFor: "node a"}}}}
	if v := NewVerdict(members, table, nil); v.Level != Healthy ||
		len(v.Rooms) != 2 || v.Rooms[0].Topic != "trivia:x" {
		t.Errorf("verdict = %+v, want healthy with 2 rooms, trivia:x first", v)
	}

	members[1].Rooms[0].WaitingSeconds++
	v := NewVerdict(members, table, nil)
	if v.Level != Warning || v.Findings[0].Text != "trivia:x (3 members) is stuck: it has waited 10 s for node a" {
		t.Errorf("verdict = %+v, want a warning that trivia:x is stuck", v)
	}
}

func TestVerdict_ShowsEvidenceForSlowNode(t *testing.T) {
	for _, isAiling := range []bool{true, false} {
		var text string
		members := []Member{{Node: "c", State: "alive", IsAiling: isAiling, Slow: "800 ms"}}
		addMemberFindings(members, func(_ Level, _, format string, args ...any) { text += fmt.Sprintf(format, args...) })
		if !strings.HasPrefix(text, "node c is") || !strings.HasSuffix(text, "800 ms") {
			t.Errorf("IsAiling=%v: finding = %q, want the node and the evidence", isAiling, text)
		}
	}
}

func TestVerdict_ShowsDrainOfSlowNode(t *testing.T) {
	for _, isAiling := range []bool{true, false} {
		v := verdictOf(Member{Node: "a", State: "alive"}, Member{Node: "b", State: "draining", IsAiling: isAiling, Slow: "800 ms"})
		if text := fmt.Sprint(v.Findings); !strings.Contains(text, "gamed node drain --undo b") || !strings.Contains(text, "800 ms") {
			t.Errorf("IsAiling=%v: findings = %s, want the drain and the evidence", isAiling, text)
		}
	}
}

func TestVerdict_ShowsProbationOfDrainingNode(t *testing.T) {
	v := verdictOf(Member{Node: "a", State: "alive"}, Member{Node: "b", State: "draining", IsAiling: true})
	if text := fmt.Sprint(v.Findings); !strings.Contains(text, "gamed node drain --undo b") || !strings.Contains(text, "on probation") {
		t.Errorf("findings = %s, want the drain and the probation", text)
	}
}

// An unhealthy node causes only a warning, whichever node is queried, because the other nodes take over its work.
func TestVerdict_NamesUnhealthyNode(t *testing.T) {
	table := Table{Partitions: []Partition{{Owner: "a", Copies: []string{"b"}}}}
	members := []Member{{Node: "a", State: "alive"}, {Node: "b", State: "alive"},
		{Node: "c", State: "alive", IsAiling: true, IsNotReady: true, Findings: []Finding{{Level: Critical, Text: "its log is not saved"}}}}
	v := NewVerdict(members, table, nil)
	if v.Level != Warning || v.Title != "Node c is unhealthy" {
		t.Errorf("verdict = %+v, want a warning whose title names node c", v)
	}
}

// Without a majority nothing fails over, and decommission only times out.
func TestVerdict_AdvisesRecoveryOnlyWithoutMajority(t *testing.T) {
	table := Table{Partitions: []Partition{{Owner: "c", Copies: []string{"a"}}}}
	for state, want := range map[string]bool{"alive": false, "dead": true} {
		text := fmt.Sprint(NewVerdict([]Member{{Node: "a", State: "alive", Role: "voter"}, {Node: "b", State: state, Role: "voter"},
			{Node: "c", State: "dead", Role: "voter"}}, table, nil).Findings)
		hasUsualAdvice := strings.Contains(text, "takes over") || strings.Contains(text, "decommission")
		if strings.Contains(text, "gamed cluster recover") != want || hasUsualAdvice == want {
			t.Errorf("with b %s, findings = %s", state, text)
		}
	}
}

func TestVerdict_ClientLimitsAreInformational(t *testing.T) {
	members := []Member{{Node: "a", State: "alive"}}
	table := Table{Partitions: []Partition{{Owner: "a"}}}
	limits := []Limit{{Name: "web_origins", Refusing: "name it"}, {Name: "guests_per_address_per_second", Limit: 10, Refusing: "raise it"},
		{Name: "connections", Limit: 10, Used: 1, Refusing: "raise it"}, {Name: "connections_before_hello", Limit: 5, Used: 5},
		{Name: "tls_handshakes", Limit: 5, Used: 5}}
	if v := NewVerdict(members, table, limitFindings(limits)); v.Level != Healthy || len(v.Notes) != 5 {
		t.Errorf("verdict = %+v, want healthy with 5 notes", v)
	}
}

func TestVerdict_CriticalWhenNoNodeIsReady(t *testing.T) {
	notReady := func(name string) Member {
		return Member{Node: name, State: "alive", IsNotReady: true, Findings: NodeFindings([]string{"its memory is full"}, nil, nil)}
	}
	if v := verdictOf(notReady("a"), Member{Node: "b", State: "alive"}); v.Level != Warning {
		t.Errorf("with one ready node: verdict = %+v, want a warning", v)
	}
	if v := verdictOf(notReady("a"), notReady("b")); v.Level != Critical {
		t.Errorf("without a ready node: verdict = %+v, want critical", v)
	}
}

func TestVerdict_ShowsEachDegradedReasonOnce(t *testing.T) {
	v := verdictOf(Member{Node: "a", State: "alive", IsAsked: true}, Member{Node: "b", State: "alive", Degraded: []string{"too few nodes"}},
		Member{Node: "c", State: "alive", Degraded: []string{"too few nodes"}})
	if len(v.Findings) != 1 || v.Findings[0].Text != "degraded: too few nodes" {
		t.Errorf("findings = %+v, want the other nodes' reason once", v.Findings)
	}
}

func TestVerdict_IgnoredWarningDoesNotHideDegradation(t *testing.T) {
	v := verdictOf(Member{Node: "a", State: "alive", Degraded: []string{"too few nodes"},
		Findings: []Finding{{Level: Warning, Kind: KindDisk}}})
	if v.IgnoreWarnings(FindingKinds); v.Level != Warning {
		t.Errorf("verdict = %+v, want a warning", v)
	}
}
