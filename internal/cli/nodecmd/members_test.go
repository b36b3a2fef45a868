package nodecmd

import (
	"regexp"
	"strings"
	"testing"

	"gamed/internal/admin"
)

func TestPrintMembers_LeavesNoAddressBlank(t *testing.T) {
	var out strings.Builder
	printMembers(&out, []admin.Member{
		{Node: "a", State: "alive", Role: "voter", Addr: "10.0.0.1:7300"},
		{Node: "b", State: "alive", Role: "voter"},
		{Node: "c", State: "dead", Role: "voter", Error: "no response"},
	})

	lines := strings.Split(out.String(), "\n")
	for i, want := range []string{"PLAYERS CONNECT TO", "10.0.0.1:7300", "(not advertised)", "-"} {
		if cells := regexp.MustCompile(`  +`).Split(lines[i], -1); len(cells) != 8 || cells[3] != want {
			t.Errorf("line %d = %q, want 8 cells with the address %q", i+1, cells, want)
		}
	}
}
