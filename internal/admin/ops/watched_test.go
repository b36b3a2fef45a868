package ops

import (
	"testing"
	"time"
)

func TestTenLinesASecond(t *testing.T) {
	var l logLimit
	now := time.Unix(1000, 0)
	written := 0
	for range 100 {
		if _, ok := l.take(now); ok {
			written++
		}
	}
	if untold, ok := l.take(now.Add(time.Second)); written != 10 || !ok || untold != 90 {
		t.Errorf("%d written, then %v with %d untold", written, ok, untold)
	}
}
