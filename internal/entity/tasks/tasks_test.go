package tasks

import (
	"reflect"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestDamagedTasks(t *testing.T) {
	list := func(tags string) (b []byte) {
		for _, tag := range strings.Split(tags, "") {
			b = (&Kept{"x:", tag, "n", []byte("arg")}).Append(b)
		}
		return b
	}
	if damaged := Parse(append(list("12"), 0xc1)); len(damaged) != 2 || !reflect.DeepEqual(damaged[1], &Kept{"x:", "2", "n", []byte("arg")}) {
		t.Errorf("before the damage: %+v", damaged)
	}
}
