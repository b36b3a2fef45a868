package budget

import (
	"net/netip"
	"testing"
)

const mib = 1 << 20

var (
	hostile = netip.MustParseAddr("2001:db8::1")
	honest  = netip.MustParseAddr("192.0.2.1")
)

// crowdedCensus has 1,000 players of 100 KiB in one IPv6 network, and 1,000 of 5 KiB at another address.
func crowdedCensus() *Census {
	c := new(Census)
	address := hostile
	for range 1000 {
		address = address.Next()
		c.AddPlayer(address, 100<<10)
		c.AddPlayer(honest, 5<<10)
	}
	return c
}

func TestBudget_ShedsLargestConsumersFirst(t *testing.T) {
	b := New(200 * mib)
	b.SetCensus(crowdedCensus())
	for _, tc := range []struct {
		address    netip.Addr
		kib        int
		firstLevel Level
	}{
		{hostile, 100, Short},
		{honest, 1000, Short},
		{hostile, 5, Full},
		{honest, 100, Critical},
		{honest, 20, Shedding},
		{honest, 5, Full},
	} {
		for level, percent := range levelPercents {
			b.SetUsed(percent * 2 * mib)
			if got := b.Refuses(tc.address, tc.kib<<10); got != (Level(level) >= tc.firstLevel) {
				t.Errorf("%d KiB from %v at %d%% usage: Refuses = %v, want %v", tc.kib, tc.address, percent, got, !got)
			}
		}
	}
}

// No address is large, and no player is above the average.
func TestBudget_StopsEqualPlayersAtSeventyPercent(t *testing.T) {
	b := New(200 * mib)
	c := new(Census)
	for i := range 2000 {
		c.AddPlayer(netip.AddrFrom4([4]byte{192, 0, 2, byte(i % 20)}), 70<<10)
	}
	b.SetCensus(c)

	for percent, want := range map[uint64]bool{69: false, 70: true, 80: true} {
		b.SetUsed(percent * 2 * mib)
		if got := b.Refuses(honest, 40<<10); got != want {
			t.Errorf("40 KiB at %d%% usage: Refuses = %v, want %v", percent, got, want)
		}
		if b.IsLargeConsumer(honest, 40<<10) {
			t.Errorf("a slow socket with one step of a view is closed at %d%% usage", percent)
		}
	}
}

func TestBudget_AdmitsSoleSmallAddress(t *testing.T) {
	b := New(200 * mib)
	c := new(Census)
	c.AddPlayer(honest, mib)
	b.SetCensus(c)
	b.SetUsed(160 * mib)
	if b.Limits(honest) {
		t.Error("Limits = true for an address that uses 1 of 200 MiB, want false")
	}
}

func TestBudget_ShedsForPeerUnderPressure(t *testing.T) {
	owner := New(0)
	small := New(200 * mib)
	inRooms := new(Census)
	inRooms.AddRoomShare("eve", 50<<10)
	small.SetUsed(162 * mib)

	owner.SetPeerUsage("small", small.Usage())
	owner.SetPeerReport("small", small.SetCensus(inRooms))
	census := crowdedCensus()
	census.Merge(inRooms)
	owner.SetCensus(census)
	if !owner.Limits(hostile) || owner.Limits(honest) || owner.TryGrow(mib) {
		t.Error("with a peer under memory pressure, want the owner to reject growth and the hostile address, but not the honest one")
	}
	if got := owner.BytesInRooms("eve"); got != 100<<10 || owner.LevelOf("small") != Critical {
		t.Errorf("BytesInRooms(eve) = %d, LevelOf(small) = %d, want 100 KiB and Critical", got, owner.LevelOf("small"))
	}

	owner.ForgetPeers(func(string) bool { return true })
	if owner.Level() != Ample || !owner.TryGrow(mib) {
		t.Error("memory pressure persists after ForgetPeers, want the level Ample")
	}
}

func TestBudget_LimitsGrowthBetweenMeasurements(t *testing.T) {
	b := New(100 * mib)
	b.SetUsed(40 * mib)
	grown := 0
	for ; grown < 100 && b.TryGrow(mib); grown++ {
	}
	if grown != 4 || !b.TryGrow(SmallGrowth) || b.Refusals() != 1 {
		t.Errorf("granted %d MiB with %d rejections, want 4, 1, and room for a small change", grown, b.Refusals())
	}
}

func TestBudget_KeepsSheddingLargestAfterPressure(t *testing.T) {
	b := New(200 * mib)
	b.SetCensus(crowdedCensus())
	b.SetWasShort(true)
	if !b.Refuses(hostile, 100<<10) || b.Refuses(honest, 100<<10) {
		t.Error("after SetWasShort, want only the hostile address rejected, as at the level Short")
	}
}

// hallCensus has 2,000 sessions of 6 KiB at these addresses in turn. They may grow by 20,000 KiB together.
func hallCensus(addresses ...netip.Addr) *Census {
	c := new(Census)
	for i := range 2000 {
		c.AddSession(addresses[i%len(addresses)], 6<<10)
	}
	return c
}

func TestBudget_LimitsLargeAddressBeforeItsSessionsGrow(t *testing.T) {
	b := New(200 * mib)
	b.SetCensus(hallCensus(hostile))
	for used, want := range map[uint64]bool{100 * mib: false, 101 * mib: true} {
		b.SetUsed(used)
		if b.Limits(hostile) != want || b.IsLimiting() != want || b.Limits(honest) {
			t.Errorf("at %d of 200 MiB: Limits = %v, and %v for another address; want %v and false", used/mib, b.Limits(hostile),
				b.Limits(honest), want)
		}
	}
}

func TestBudget_SumsIPv6Site(t *testing.T) {
	var networks []netip.Addr
	for i := range 256 {
		networks = append(networks, netip.AddrFrom16([16]byte{0x20, 0x01, 0x0d, 0xb8, 7: byte(i), 15: 1}))
	}

	peer, b := New(200*mib), New(200*mib)
	b.SetPeerReport("peer", peer.SetCensus(hallCensus(networks...)))
	b.SetUsed(120 * mib)
	if neighbor := netip.MustParseAddr("2001:db8:0:100::1"); !b.Limits(networks[255]) || b.Limits(neighbor) {
		t.Errorf("Limits = %v within the /56, and %v beside it; want true and false", b.Limits(networks[255]), b.Limits(neighbor))
	}
	if got := b.LargestAddress().Name; got != "2001:db8::/56" {
		t.Errorf("LargestAddress = %q, want the /56", got)
	}
}
