//go:build integration

package formats

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"gamed/internal/cluster"
	"gamed/internal/testkit"
)

var update = flag.Bool("update", false, "write testdata/predecessor.golden from the predecessor's source")

// report fails the test for each break that testdata/accepted.txt does not list.
func report(t *testing.T, breaks []string) {
	t.Helper()
	accepted, err := os.ReadFile("testdata/accepted.txt")
	testkit.Must(t, err)
	breaks = slices.DeleteFunc(breaks, func(text string) bool { return strings.Contains(string(accepted), "\n"+text+"\n") })
	if len(breaks) > 0 {
		t.Errorf("incompatible with the predecessor:\n%s\nOnly additions are safe. See \"Change a format\" in CONTRIBUTING.md.",
			strings.Join(breaks, "\n"))
	}
}

func TestFormats_OnlyGrow(t *testing.T) {
	was, wasUnshared := describe(t, testkit.PredecessorSource(t, root))

	// The golden file shows what is guarded, and fails the test if a change to describe overlooks some of it.
	const golden = "testdata/predecessor.golden"
	if *update {
		testkit.Must(t, os.WriteFile(golden, []byte(was.String()), 0o600))
	}
	if recorded, err := os.ReadFile(golden); string(recorded) != was.String() {
		t.Errorf("%s does not describe the predecessor (%v): run this test with -update, and review the difference", golden, err)
	}

	is, isUnshared := describe(t, root)
	checkFlags(t, is)
	predecessorWire := wasUnshared[formatID{role: "const", goName: "cluster.WireMax"}]
	if !slices.Contains(predecessorWire, fmt.Sprint("= ", cluster.WireMin)) || cluster.WireMax != cluster.WireMin+1 {
		t.Errorf("wire versions = %d to %d, want the predecessor's WireMax %s and the next", cluster.WireMin, cluster.WireMax, predecessorWire)
	}

	maps.Copy(is, isUnshared)
	for id := range wasUnshared { // an unrelated constant with the same value must not pass for a renamed one
		delete(is, id)
	}
	report(t, was.breaksIn(is, compareFacts))
}

// checkFlags checks that each flag of an envelope has its own bit.
func checkFlags(t *testing.T, s schema) {
	var taken uint64
	for id, facts := range s {
		if strings.HasPrefix(id.goName, "envelope.Flag") {
			bit, err := strconv.ParseUint(strings.TrimPrefix(facts[0], "= "), 10, 64)
			if err != nil || taken&bit != 0 {
				t.Errorf("%v %s: another flag has this bit", id, facts[0])
			}
			taken |= bit
		}
	}
}

// describeSQL returns the columns of each table, and the signature of each function.
func describeSQL(t *testing.T, dir string) schema {
	s := schema{}
	for _, text := range readFiles(t, dir, `internal/.*/schema\.sql`) {
		text = strings.Join(strings.Fields(regexp.MustCompile(`--.*`).ReplaceAllString(text, "")), " ")
		for _, table := range regexp.MustCompile(`CREATE (TABLE \w+) \( ?(.*?)\);`).FindAllStringSubmatch(text, -1) {
			s.add(formatID{role: table[1]}, strings.Split(table[2], ", ")...)
		}
		for _, function := range regexp.MustCompile(`CREATE (FUNCTION \w+)(.*?) LANGUAGE`).FindAllStringSubmatch(text, -1) {
			s.add(formatID{role: function[1]}, function[2])
		}
	}
	return s
}

func TestPostgresSchema_OnlyGrows(t *testing.T) {
	report(t, describeSQL(t, testkit.PredecessorSource(t, root)).breaksIn(describeSQL(t, root), compareFacts))
}

// describePages returns the files that browsers load, with the exports of each module.
func describePages(t *testing.T, dir string) schema {
	s := schema{}
	exports := regexp.MustCompile(`(?m)^export (?:async )?\w+ ([\w$]+)`)
	for name, text := range readFiles(t, dir, `games/\w+/page/.*\.\w+|sdk/js/gamed\.js`) {
		s.add(formatID{role: name})
		for _, match := range exports.FindAllStringSubmatch(text, -1) {
			s.add(formatID{role: name}, match[1])
		}
	}
	return s
}

// A page of 0.3.0 loads its files one by one, and any of them may come from a new node.
func TestPages_KeepAddressesAndExports(t *testing.T) {
	report(t, describePages(t, testkit.PredecessorSource(t, root)).breaksIn(describePages(t, root), compareFacts))
}
