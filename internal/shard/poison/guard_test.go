package poison

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/testkit/tier"
)

var (
	cat   = Site{Handler: "paint room call fill", Entity: "paint/cat"}
	dog   = Site{Handler: cat.Handler, Entity: "paint/dog"}
	fox   = Site{Handler: cat.Handler, Entity: "paint/fox"}
	other = Site{Handler: "paint room call dot", Entity: cat.Entity}
)

const admitted, denied = true, false

func newGuard(dir string) *Guard {
	return New(Options{Node: "a", Dir: dir, Log: slog.New(slog.DiscardHandler), OnLoop: func(Mark) {}})
}

func withRunningGuard(t *testing.T, f func(t *testing.T, g *Guard)) {
	tier.InFakeTime(t, func(t *testing.T) {
		g := newGuard("")
		go g.Run(t.Context())
		f(t, g)
	})
}

// expect runs each site once, if it is admitted.
func expect(t *testing.T, g *Guard, want bool, sites ...Site) {
	t.Helper()
	for _, site := range sites {
		pass, got := g.Enter(new(Thread), site)
		pass.Leave()
		if got != want {
			t.Fatalf("Enter(%v) = %t, want %t; marks: %+v", site, got, want, g.Marks())
		}
	}
}

// dieIn reports a crash to g while the sites are running, on goroutines 1, 2 and so on.
func dieIn(g *Guard, d death, sites ...Site) {
	var passes []Pass
	for i, site := range sites {
		pass, _ := g.Enter(&Thread{goroutine: uint64(i + 1)}, site)
		passes = append(passes, pass)
	}
	marks := d.blame(g.crumbs.activities())
	for _, pass := range passes {
		pass.Leave()
	}
	g.Merge(marks...)
}

func overflowIn(build string) death {
	return death{build: build, goroutine: 1, isOverflow: true}
}

func TestOverflow_QuarantinesOneSiteAndThenTheHandler(t *testing.T) {
	g := newGuard("")
	dieIn(g, overflowIn(""), cat, dog)
	expect(t, g, denied, cat)
	expect(t, g, admitted, dog, other)

	dieIn(g, overflowIn(""), dog)
	expect(t, g, denied, fox)
	expect(t, g, admitted, other)
}

func TestOverflow_BlamesTheInnermostHandler(t *testing.T) {
	g := newGuard("")
	thread := &Thread{goroutine: 1}
	g.Enter(thread, other)
	g.Enter(thread, cat)
	g.Merge(overflowIn("").blame(g.crumbs.activities())...)
	expect(t, g, denied, cat)
	expect(t, g, admitted, other)
}

func TestCrash_WithoutProofQuarantinesNothing(t *testing.T) {
	for _, trace := range []traceback{{}, {goroutine: 1}, {goroutine: 9, isOverflow: true}} {
		g := newGuard("")
		dieIn(g, death{traceback: trace}, cat)
		expect(t, g, admitted, cat)
	}
}

func TestSuspect_IsClearedByItsProbation(t *testing.T) {
	withRunningGuard(t, func(t *testing.T, g *Guard) {
		for range 3 * maxStrikes {
			dieIn(g, death{}, cat)
			expect(t, g, admitted, cat)
			time.Sleep(probation + time.Second)
		}
	})
}

func TestSuspect_IsQuarantinedByADeathInItsOwnTrial(t *testing.T) {
	withRunningGuard(t, func(t *testing.T, g *Guard) {
		dieIn(g, death{}, cat, other)
		dieIn(g, death{}, cat, other) // both ran, because the wait for the first trial timed out
		dieIn(g, death{}, cat, dog)
		expect(t, g, denied, cat)
		expect(t, g, admitted, other, dog)
	})
}

func TestSuspect_CannotHideBehindHealthyCalls(t *testing.T) {
	g := newGuard("")
	for range maxStrikes {
		expect(t, g, admitted, cat)
		dieIn(g, death{}, cat)
	}
	expect(t, g, denied, cat)
}

func TestLoop_IsHeldAndThenQuarantined(t *testing.T) {
	withRunningGuard(t, func(t *testing.T, g *Guard) {
		thread := new(Thread)
		for range 3 { // slow handlers do not add up
			pass, _ := g.Enter(thread, cat)
			time.Sleep(timing.HandlerLoops - time.Second)
			if !g.holds.has(cat.Entity, "") {
				t.Error("no hold on the entity of a slow handler, want one")
			}
			pass.Leave()
		}
		time.Sleep(time.Second)
		if g.holds.has(cat.Entity, "") {
			t.Error("the hold remains after the handler returned")
		}

		g.Enter(thread, cat)
		g.Enter(&Thread{IsTask: true, goroutine: 1 << 40}, other)
		time.Sleep(timing.HandlerLoops + time.Second)
		expect(t, g, denied, cat)
		expect(t, g, admitted, other)
		if source := g.Marks()[0].Source; !strings.Contains(source, "guard_test.go:") {
			t.Errorf("Source = %q, want a line of this file", source)
		}
	})
}

func TestRelease_GoesOneEntityAtATime(t *testing.T) {
	for _, isFixed := range []bool{true, false} {
		withRunningGuard(t, func(t *testing.T, g *Guard) {
			dieIn(g, overflowIn("old"), dog)
			time.Sleep(time.Second)
			dieIn(g, overflowIn("old"), cat)
			stale := g.Marks()

			g.AdvanceRelease()
			g.AdvanceRelease()
			g.Merge(stale...)
			expect(t, g, denied, dog, fox)
			want := admitted
			if !isFixed {
				dieIn(g, death{build: g.build}, cat)
				if g.Denies(cat) {
					t.Error("a single kill has quarantined a released handler")
				}
				time.Sleep(2 * releaseInterval)
				g.AdvanceRelease()
				expect(t, g, denied, dog)
				dieIn(g, death{build: g.build}, cat)
				want = denied
			}

			for range 3 {
				time.Sleep(releaseInterval + time.Second)
				g.AdvanceRelease()
			}
			expect(t, g, want, fox, cat, dog)
			if got := g.Release(dog.Entity); got == isFixed {
				t.Errorf("Release = %t with isFixed = %t, want the opposite", got, isFixed)
			}
			expect(t, g, admitted, dog)
		})
	}
}

func TestMarks_AreBoundedAndExpire(t *testing.T) {
	withRunningGuard(t, func(t *testing.T, g *Guard) {
		dieIn(g, overflowIn(""), cat)
		for i := range maxMarks + 10 {
			time.Sleep(time.Millisecond)
			g.Merge(Mark{Site: Site{Handler: "h", Entity: fmt.Sprint(i)}}.withPhase(Suspect))
		}
		full := len(g.Marks())
		time.Sleep(markTTL + time.Second)
		if left := len(g.Marks()); full != maxMarks || left != 1 {
			t.Errorf("%d marks, and %d later; want %d and 1", full, left, maxMarks)
		}
		expect(t, g, denied, cat)
	})
}

func TestReport_NeedsTheReceiversKey(t *testing.T) {
	g := newGuard("")
	r := report{Marks: []Mark{Mark{Site: cat}.withPhase(Quarantined)}}
	forged, _ := r.seal(newKey())
	genuine, _ := r.seal(g.Key())
	g.HandlePacket(forged)
	for n := range genuine {
		g.HandlePacket(genuine[:n])
	}
	expect(t, g, admitted, cat)

	g.HandlePacket(genuine)
	expect(t, g, denied, cat)
}

func TestJournal_EndsACrashLoopWithoutAReporter(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has the journal")
	}

	dir := t.TempDir()
	for range 3 { // unseen, suspect, quarantined
		if _, isAdmitted := newGuard(dir).Enter(new(Thread), cat); !isAdmitted {
			t.Fatal("Enter = false before the third crash, want true")
		}
	}

	stopped, stop := context.WithCancel(t.Context())
	stop()
	newGuard(dir).Run(stopped)
	if files, _ := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("a clean stop has left %v, want only %s", files, marksFile)
	}
	expect(t, newGuard(dir), denied, cat)
}

func TestGuard_DoesNotAllocate(t *testing.T) {
	g := newGuard("")
	dieIn(g, overflowIn(""), dog)
	thread := new(Thread)
	if n := testing.AllocsPerRun(100, func() {
		pass, _ := g.Enter(thread, cat)
		pass.Leave()
	}); n != 0 {
		t.Errorf("allocations per Enter and Leave = %v, want 0", n)
	}
}

func TestHold_ExpiresAndCannotBeReplayed(t *testing.T) {
	withRunningGuard(t, func(t *testing.T, g *Guard) {
		packet, _ := newReport("b", []Site{cat}).seal(g.Key())
		g.HandlePacket(packet)
		if !g.IsHeld(cat.Entity) || g.IsHeld(dog.Entity) {
			t.Errorf("IsHeld = %t for the stuck entity and %t for another, want true and false", g.IsHeld(cat.Entity), g.IsHeld(dog.Entity))
		}
		expect(t, g, admitted, cat) // a hold does not skip the hooks of a running entity

		time.Sleep(holdTTL + time.Second)
		g.HandlePacket(packet)
		if g.IsHeld(cat.Entity) {
			t.Error("IsHeld = true after holdTTL and a replayed packet, want false")
		}
	})
}

func TestKills_CountLessInSlowRuns(t *testing.T) {
	for _, tt := range []struct {
		isTask bool
		sites  []Site
		kills  int
	}{{false, []Site{cat}, 3}, {true, []Site{cat}, maxStrikes}, {true, []Site{cat, dog}, maxStrikes}} {
		tier.InFakeTime(t, func(t *testing.T) {
			g := newGuard("")
			for kills := range tt.kills {
				g.crumbs = new(crumbTable)
				for i, site := range tt.sites {
					if _, isAdmitted := g.Enter(&Thread{IsTask: tt.isTask, goroutine: uint64(i + 1)}, site); !isAdmitted {
						t.Fatalf("%+v: quarantined after %d kills, want %d", tt, kills, tt.kills)
					}
				}

				var watch stopwatch
				for range 3 {
					time.Sleep(watchInterval)
					watch.observe(time.Now(), g.crumbs.activities())
				}
				g.Merge(death{}.blame(watch.markSlow(g.crumbs.activities()))...)
			}
			expect(t, g, denied, cat)
			expect(t, g, admitted, fox)
		})
	}
}

func TestJournal_IsNotWrittenInsideAHandler(t *testing.T) {
	g := newGuard("")
	g.journal.Store(new(crumbTable))
	thread := new(Thread)
	for range 2 {
		outer, _ := g.Enter(thread, cat)
		inner, _ := g.Enter(thread, other)
		if outer.journalSlot == nil || inner.journalSlot != nil {
			t.Error("want only the outer handler in the journal")
		}
		inner.Leave()
		outer.Leave()
	}
}

func TestRestore_IsDisabledOnlyWithProof(t *testing.T) {
	for _, c := range []struct {
		handler string
		death   death
		want    bool
	}{
		{handler: "paint room restore", want: admitted},
		{handler: "paint room restore", death: overflowIn(""), want: denied},
		{handler: "paint room call restore", want: denied},
	} {
		g := newGuard("")
		for _, entity := range []string{cat.Entity, dog.Entity} {
			site := Site{Handler: c.handler, Entity: entity}
			for range maxStrikes {
				dieIn(g, c.death, site)
			}
			expect(t, g, denied, site)
		}
		expect(t, g, c.want, Site{Handler: c.handler, Entity: fox.Entity})
	}
}
