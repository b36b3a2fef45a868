package budget

import (
	"net/netip"
	"testing"
	"time"
)

const (
	smallLimit = 32 << 20
	fullAlarms = smallLimit / AlarmShare / alarmBytes
)

var (
	crowded = netip.MustParseAddr("192.0.2.66")
	quiet   = netip.MustParseAddr("192.0.2.1")
)

// admitted returns how many of n entries are admitted.
func admitted(b *Budget, now time.Time, address netip.Addr, n int) (count int) {
	for range n {
		if b.AdmitGuest(now, address) {
			count++
		}
	}
	return count
}

func TestGuestEntries_AreRefusedByAddress(t *testing.T) {
	for name, tc := range map[string]struct {
		alarms, percent, want int
	}{
		"few alarms":       {alarms: fullAlarms, percent: 70, want: 10_000},
		"many alarms":      {alarms: fullAlarms + 1, want: 4096},
		"twice as many":    {alarms: 2*fullAlarms + 1, want: 256},
		"memory is filled": {percent: 76, want: 256},
	} {
		b := New(smallLimit)
		b.SetAlarms(tc.alarms)
		b.SetUsed(uint64(smallLimit / 100 * tc.percent))
		now := time.Now()
		if got := admitted(b, now, crowded, 10_000); got != tc.want {
			t.Errorf("%s: %d entries were admitted, want %d", name, got, tc.want)
		}
		if got := admitted(b, now, quiet, 100); got != 100 {
			t.Errorf("%s: %d entries of another address were admitted, want 100", name, got)
		}
		if address, isRefused := b.RefusedGuestAddress(now); isRefused != (tc.want < 10_000) || address != crowded {
			t.Errorf("%s: RefusedGuestAddress = %v, %v", name, address, isRefused)
		}
	}
}

// Each entry leaves an alarm on three nodes for 30 days, and this node sees the entries of a third of the guests.
func TestGuestEntries_ReachASteadyState(t *testing.T) {
	b := New(smallLimit)
	var daily [30]int
	alarms := 0
	now := time.Now()
	for day := range 365 {
		alarms -= daily[day%30]
		daily[day%30] = 0
		for b.SetAlarms(alarms); b.AdmitGuest(now, crowded); b.SetAlarms(alarms) {
			daily[day%30] += 3
			alarms += 3
		}
		if alarms > fullAlarms*5/2 {
			t.Fatalf("day %d: %d alarms, want at most %d", day, alarms, fullAlarms*5/2)
		}
		now = now.Add(24 * time.Hour)
	}
	if !b.AdmitGuest(now.Add(30*24*time.Hour), crowded) {
		t.Error("the address is still refused after a quiet month")
	}
}

func TestGuestEntries_ManyAddressesTakeBoundedMemory(t *testing.T) {
	b := New(smallLimit)
	now := time.Now()
	admitted(b, now, netip.MustParseAddr("2001:db8::1"), 5000)
	b.SetAlarms(fullAlarms + 1)
	for i := range 100_000 {
		if address := netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}); !b.AdmitGuest(now, address) {
			t.Fatalf("the first entry of %v was refused", address)
		}
	}

	if n := len(b.entries.byAddress); n > maxCountedAddresses {
		t.Errorf("%d addresses are counted, want at most %d", n, maxCountedAddresses)
	}
	if b.AdmitGuest(now, netip.MustParseAddr("2001:db8::2")) {
		t.Error("the /64 with 5,000 entries was admitted after other addresses came")
	}
}

// A carrier's NAT has had guests all day. Then a failover fills the memory at once.
func TestGuestEntries_FailoverRefusesNobodyForEarlierEntries(t *testing.T) {
	for percentBefore, want := range map[uint64]int{55: 256, 66: 0} { // at 66 % the address may be what fills the memory
		b := New(smallLimit)
		now := time.Now()
		b.SetUsed(smallLimit / 100 * percentBefore)
		admitted(b, now, crowded, 10_000)

		b.SetUsed(smallLimit / 100 * 83)
		if got := admitted(b, now, crowded, 10_000); got != want {
			t.Errorf("after entries at %d %%, %d more were admitted, want %d", percentBefore, got, want)
		}
	}
}
