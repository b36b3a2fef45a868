package demo

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseDemoCommand(t *testing.T) {
	for line, want := range map[string]string{
		"kill 2": "{kill 2 []}", " KILL  demo-3 ": "{kill 3 []}", "drain 1": "{drain 1 []}", "unplug 2": "{unplug 2 []}",
		"split 1|23": "{split 0 [[1] [2 3]]}", "split 1 | 2,3": "{split 0 [[1] [2 3]]}", "split 2|3": "{split 0 [[2] [3 1]]}",
		"split 1|2|3": "{split 0 [[1] [2] [3]]}",
		"heal":        "{heal 0 []}", "add": "{add 0 []}", "status": "{status 0 []}", "help": "{help 0 []}", "": "{ 0 []}", "quit": "{quit 0 []}",
		"exit": "{quit 0 []}",
	} {
		o, err := parseDemoCommand(line, 3)
		if got := fmt.Sprint(o); err != nil || got != want {
			t.Errorf("parseDemoCommand(%q) = %s, %v; want %s", line, got, err, want)
		}
	}

	for line, want := range map[string]string{
		"kill": "kill needs a node from 1 to 3", "kill 4": "1 to 3", "kill two": "1 to 3", "drain 0": "drain needs a node",
		"split": "for example: split 1|23", "split 123": "for example", "split 1|": "for example", "split 1|4": `"4" is not a node`,
		"split 1|12": "in two groups",
		"heal 2":     "heal takes no arguments", "explode": `"explode"; help lists them`,
	} {
		if o, err := parseDemoCommand(line, 3); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parseDemoCommand(%q) = %v, %v; want an error with %q", line, o, err, want)
		}
	}

	if o, err := parseDemoCommand("split 1,10|2", 11); err != nil || fmt.Sprint(o.groups) != "[[1 10] [2 3 4 5 6 7 8 9 11]]" {
		t.Errorf("groups of 11 nodes = %v, %v; want [1 10] and the rest", o.groups, err)
	}
}
