package client

import (
	"testing"
	"time"

	"gamed/protocol"
)

func TestSuspension_ExtendsOnlyCallsThatMayHaveRun(t *testing.T) {
	for name, tc := range map[string]struct {
		code      protocol.Code
		sends     int
		isExpired bool
	}{
		"busy":                    {code: protocol.CodeBusy, sends: 1, isExpired: true},
		"busy after a lost reply": {code: protocol.CodeBusy, sends: 2},
		"unavailable":             {code: protocol.CodeUnavailable, sends: 1},
	} {
		now := time.Now()
		call := &Pending{ref: 1, unknownSends: tc.sends, deadline: newDeadline(now, time.Hour)}
		new(Client).retryOrFailCall(call, &Error{Code: tc.code, HasRetry: true})
		if got := call.isExpired(now.Add(24 * time.Hour)); got != tc.isExpired {
			t.Errorf("%s: isExpired = %t after a day's suspension, want %t", name, got, tc.isExpired)
		}
	}
}

func TestSuspension_OnlyTheLongestOfASeriesCounts(t *testing.T) {
	began := time.Now()
	call := &Pending{ref: 1, unknownSends: 1, deadline: newDeadline(began, 30*time.Second)}
	if call.isExpired(began.Add(time.Minute)) {
		t.Error("the call has expired during its first suspension")
	}
	if !call.isExpired(began.Add(2 * time.Minute)) {
		t.Error("a call of 30 s has not expired after two minutes with one check in each")
	}
}

func TestSuspension_EachCountsIfTheProcessRanBetween(t *testing.T) {
	const timeout, awake = 30 * time.Second, 2 * time.Second
	now := time.Now()
	call := &Pending{ref: 1, unknownSends: 1, deadline: newDeadline(now, timeout)}
	ran := time.Duration(0)
	for ; !call.isExpired(now) && ran < 2*timeout; ran += deadlineCheckInterval {
		if ran%awake == 0 {
			now = now.Add(time.Minute)
		}
		now = now.Add(deadlineCheckInterval)
	}
	if ran != timeout {
		t.Errorf("the call has expired after the process had run for %v, want %v", ran, timeout)
	}
}
