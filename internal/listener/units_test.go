package listener

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"

	"gamed/internal/base/limit"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// value returns the value of a counter or gauge.
func value(t testing.TB, c prometheus.Metric) float64 {
	t.Helper()
	var m dto.Metric
	if err := c.Write(&m); err != nil {
		t.Fatal(err)
	}
	return m.GetCounter().GetValue() + m.GetGauge().GetValue()
}

func TestBucket(t *testing.T) {
	r := limit.PerSecond(60, 120)
	sec := int64(time.Second)
	var b frameLimiter
	pass := func(from, to, perSecond int64) (passed, refused int, sustained bool) {
		for i := from * perSecond; i < to*perSecond; i++ {
			ok, wait, s := b.tryTake(i*sec/perSecond+1, r)
			switch {
			case ok:
				passed++
			default:
				refused++
				if wait <= 0 || wait > sec/60 {
					t.Fatalf("wait = %v ns, want above 0 and at most 1/60 s", wait)
				}
			}
			sustained = sustained || s
		}
		return
	}

	if p, f, _ := pass(0, 10, 60); p != 600 || f != 0 {
		t.Fatalf("at the rate limit: passed, rejected = %d, %d, want 600, 0", p, f)
	}
	if p, _, s := pass(10, 19, 1000); p < 120+9*60-5 || p > 120+9*60+5 || s {
		t.Fatalf("flood: passed = %d, sustained = %v, want about 660, false", p, s)
	}
	if _, _, s := pass(22, 31, 1000); s {
		t.Fatal("sustained = true after a pause of 3 s, want false")
	}
	if _, _, s := pass(31, 34, 1000); !s {
		t.Fatal("sustained = false after 10 s over the limit, want true")
	}

	b = frameLimiter{}
	for i := range 121 {
		ok, wait, _ := b.tryTake(5*sec, r)
		if ok != (i < 120) {
			t.Fatalf("burst: tryTake for frame %d = %v, want true for the first 120 only", i, ok)
		}
		if !ok {
			if early, _, _ := b.tryTake(5*sec+wait-1, r); early {
				t.Fatal("tryTake succeeded before the returned wait had elapsed")
			}
			if in, _, _ := b.tryTake(5*sec+wait, r); !in {
				t.Fatal("tryTake failed after the returned wait")
			}
		}
	}

	if ok, _, _ := (&frameLimiter{}).tryTake(1, limit.Rate{}); !ok {
		t.Fatal("tryTake failed with the zero Rate, want no limit")
	}
}

// The wheel returns each connection at most one tick after its time, and once for each scheduleCheck.
func TestWheel(t *testing.T) {
	k := newTimerWheel()
	r := rand.New(rand.NewPCG(tier.Seed(t), 2))
	want := map[*Conn]int64{}
	var due []*Conn
	horizon := int64(20 * time.Second)
	for before, now := int64(0), int64(0); now < int64(time.Minute); before, now = now, now+r.Int64N(int64(3*tick)) {
		due = k.collectDue(time.Duration(now), due[:0])
		for _, c := range due {
			at, ok := want[c]
			if !ok {
				t.Fatal("collectDue returned a connection twice, or after cancelCheck")
			}
			if now < at {
				t.Fatalf("collectDue returned a connection %v too early", time.Duration(at-now))
			}
			if late := before - at; late > int64(2*tick) {
				t.Fatalf("collectDue returned a connection %v too late", time.Duration(late))
			}
			delete(want, c)
		}

		for range r.IntN(20) {
			c := &Conn{}
			at := now + r.Int64N(horizon)
			k.scheduleCheck(c, at)
			want[c] = at
			switch r.IntN(4) {
			case 0:
				k.cancelCheck(c)
				delete(want, c)
			case 1:
				k.scheduleCheck(c, at+r.Int64N(horizon)) // a later time does not replace the earlier one
			case 2:
				want[c] = now + r.Int64N(at-now+1)
				k.scheduleCheck(c, want[c])
			}
		}
	}

	if len(want) == 0 {
		t.Fatal("no check is pending, so the pause cannot be tested")
	}

	due = k.collectDue(10*time.Minute, due[:0]) // as if the process had been paused
	if len(due) != len(want) {
		t.Fatalf("due checks after a pause = %d, want %d", len(due), len(want))
	}

	far := &Conn{}
	k.scheduleCheck(far, int64(70*time.Minute))
	looks := 0
	for now := 10 * time.Minute; now < 69*time.Minute; now += tick {
		for range k.collectDue(now, due[:0]) {
			looks++
			k.scheduleCheck(far, int64(70*time.Minute))
		}
	}

	if looks == 0 || looks > 200 {
		t.Fatalf("checks for a deadline one hour away = %d, want 1 to 200", looks)
	}
}

func TestAddrLimiter(t *testing.T) {
	g := newAddrLimiter(5, limit.PerSecond(10, 10))
	a := netip.MustParseAddr("192.0.2.1")
	now := int64(time.Second)
	for i := range 5 {
		if why, ok := g.tryAddConn(a, now); !ok {
			t.Fatalf("tryAddConn rejected connection %d: %v", i, why)
		}
	}

	if why, ok := g.tryAddConn(a, now); ok || why != refuseAddr {
		t.Fatalf("sixth tryAddConn = %v, %v, want refuseAddr, false", why, ok)
	}
	if _, ok := g.tryAddConn(netip.MustParseAddr("192.0.2.2"), now); !ok {
		t.Fatal("tryAddConn rejected another address")
	}

	g.removeConn(a)
	if _, ok := g.tryAddConn(a, now); !ok {
		t.Fatal("tryAddConn failed after removeConn")
	}
	for range 3 {
		g.tryAddConn(a, now)
	}
	if why, ok := g.tryAddConn(a, now); ok || why != refuseAddrRate {
		t.Fatalf("eleventh tryAddConn in a second = %v, %v, want refuseAddrRate, false", why, ok)
	}

	v6 := netip.MustParseAddr("2001:db8::1")
	for range 5 {
		g.tryAddConn(v6, now)
	}
	if _, ok := g.tryAddConn(netip.MustParseAddr("2001:db8::2"), now); ok {
		t.Fatal("tryAddConn accepted a sixth connection from one /64")
	}

	for _, free := range []string{"127.0.0.1", "127.9.9.9", "::1"} {
		for range 100 {
			if _, ok := g.tryAddConn(netip.MustParseAddr(free), now); !ok {
				t.Fatalf("tryAddConn rejected %s, want no limit for loopback", free)
			}
		}
	}

	for range 5 {
		g.removeConn(a)
		g.removeConn(v6)
	}

	g.removeConn(netip.MustParseAddr("192.0.2.2"))
	g.tryAddConn(netip.MustParseAddr("198.51.100.1"), now+int64(time.Minute))
	if len(g.addrs) != 1 {
		t.Fatalf("tracked addresses = %d, want 1", len(g.addrs))
	}
}

func TestMetrics_MatchEnums(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	newMetrics(reg)
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}

	series := map[string]int{}
	for _, f := range families {
		series[f.GetName()] = len(f.GetMetric())
		if !strings.HasPrefix(f.GetName(), "gamed_listener_") {
			t.Errorf("metric name = %s, want prefix gamed_listener_", f.GetName())
		}
	}

	for name, n := range map[string]int{"closed_total": len(reasons), "dropped_total": int(numDropReasons),
		"refused_total": int(numRefusalReasons)} {
		if got := series["gamed_listener_"+name]; got != n {
			t.Errorf("initial series of %s = %d, want %d, one per enum value", name, got, n)
		}
	}

	if problems, err := promlint.NewWithMetricFamilies(families).Lint(); err != nil || len(problems) > 0 {
		t.Errorf("lint: %v %v", problems, err)
	}

	for _, c := range protocol.Codes() {
		r := reasonOf(c)
		if r != ReasonOther && string(r) != string(c) {
			t.Errorf("reasonOf(%s) = %s, want the code itself or ReasonOther", c, r)
		}
		if c.Class() == protocol.ClassEnd && r == ReasonOther {
			t.Errorf("reasonOf(%s) = ReasonOther, want a specific reason for a code that closes connections", c)
		}
	}
}

func TestOptions(t *testing.T) {
	for name, o := range map[string]Options{
		"player port 127.0.0.1:99999 cannot be opened (choose another with --listen": {Addr: "127.0.0.1:99999"},
	} {
		if _, err := New(o, newEcho()); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("New error does not contain %q: %v", name, err)
		}
	}

	o := Options{Addr: "x"}
	o.applyDefaults()
	if o.Rate != 0 || o.HelloTimeout != 5*time.Second || o.MaxConns < 1 || o.Logger == nil {
		t.Errorf("options after applyDefaults = %+v, want Rate 0, HelloTimeout 5s, MaxConns and Logger set", o)
	}
}

func TestTimerWheel_SkipsOnlyEmptyTicks(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		w := newTimerWheel()
		if got := w.interval(); got != 2*tick {
			t.Errorf("interval of an empty wheel = %v, want %v", got, 2*tick)
		}

		checkedAt := make(chan int64)
		go w.run(t.Context(), func(_ *Conn, now int64) int64 {
			checkedAt <- now
			return 0
		})
		for ahead := tick; ahead < 8*tick; ahead += 7 * time.Millisecond {
			time.Sleep(3*ahead + time.Microsecond)
			deadline := w.now() + int64(ahead)
			w.scheduleCheck(new(Conn), deadline)
			if late := time.Duration(<-checkedAt - deadline); late < 0 || late > tick {
				t.Errorf("a check %v ahead is late by %v, want at most %v", ahead, late, tick)
			}
		}
	})
}
