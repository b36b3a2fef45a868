package game_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

// track is a room that ticks and records its inputs.
type track struct {
	Inputs string
	Ticks  int
}

type steering struct{ Key string }

func (s *track) steer(c room, in steering) (game.None, error) {
	s.Inputs += in.Key
	c.Broadcast("key", map[string]any{"key": in.Key, "offset": c.Offset() + 1})
	switch in.Key {
	case "?":
		return game.None{}, errors.New("no such key")
	case "+":
		c.Board("laps").Add(c.Player(), 1)
	}
	return game.None{}, nil
}

func (s *track) tick(room) {
	s.Ticks++
	if strings.Contains(s.Inputs, "!") {
		panic("an input has broken the world")
	}
}

const trackTopic = "track:a"

var trackRoom = game.Address{Topic: trackTopic}

// tolerant is a testing.TB that ignores the errors that gametest reports.
type tolerant struct{ testing.TB }

func (tolerant) Errorf(string, ...any) {}

func joinTrack(t testing.TB, period, interval time.Duration) (*gametest.World, *gametest.Player) {
	w := gametest.New(t, game.Game{Name: "track", Room: game.RoomOf(
		game.OnCreate(func(_ *track, c room) { c.SetTickInterval(period) }),
		game.OnTick((*track).tick),
		game.On("steer", (*track).steer),
		game.Read("look", func(s track, _ room, _ game.None) (track, error) { return s, nil }),
		game.SyncEvery(interval, func(s track, _ room) track { return s }),
	)})
	ann := w.Player("ann")
	ann.OK(trackTopic, "join", nil)
	return w, ann
}

func castKeys(p *gametest.Player, keys string) {
	for _, key := range keys {
		p.Cast(trackTopic, "steer", steering{Key: string(key)})
	}
}

// checkKeys compares the keys of the new pushes, and those in the client's state.
func checkKeys(t *testing.T, p *gametest.Player, wantPushed, wantState string) {
	t.Helper()
	pushed := ""
	for _, push := range p.Pushes() {
		if push.Event != "key" {
			continue
		}
		pushed += push.Text("key")
		if push.Int("offset") != int64(push.Offset) {
			t.Errorf("push %s has stream offset %d, want the offset in its payload", push, push.Offset)
		}
	}
	if state := p.State(trackTopic).Text("inputs"); pushed != wantPushed || state != wantState {
		t.Errorf("the pushes have %q and the state %q, want %q and %q", pushed, state, wantPushed, wantState)
	}
}

func TestInput_CommittedWithNextTick(t *testing.T) {
	w, ann := joinTrack(t, 50*time.Millisecond, 0)
	before := string(w.State(trackRoom))
	castKeys(ann, "abc")
	if string(w.State(trackRoom)) != before {
		t.Error("a cast saved the state before the next tick")
	}
	checkKeys(t, ann, "", "")

	w.Advance(50 * time.Millisecond)
	w.Crash(trackRoom)
	checkKeys(t, ann, "abc", "abc")
}

func TestInput_FailureRollsBackOnlyItself(t *testing.T) {
	w, ann := joinTrack(tolerant{t}, 50*time.Millisecond, 0)
	castKeys(ann, "a?b??c+d?e")
	ann.Refused(protocol.CodeInvalid, trackTopic, "steer", steering{Key: "?"})
	w.Advance(50 * time.Millisecond)
	checkKeys(t, ann, "abc+de", "abc+de")
}

func TestTick_FailureRollsBackInputs(t *testing.T) {
	w, ann := joinTrack(tolerant{t}, 50*time.Millisecond, 0)
	for _, keys := range []string{"a", "b!", "c"} {
		castKeys(ann, keys)
		w.Advance(50 * time.Millisecond)
	}
	checkKeys(t, ann, "ac", "ac")
}

func TestInput_SurvivesCrashOnceSeen(t *testing.T) {
	w, ann := joinTrack(t, 50*time.Millisecond, 0)
	castKeys(ann, "a")
	if got := ann.OK(trackTopic, "look", nil).Text("inputs"); got != "a" {
		t.Errorf("inputs = %q, want a: a call must not overtake a cast", got)
	}
	w.Crash(trackRoom)
	checkKeys(t, ann, "a", "a")
}

func TestResume_BetweenInputAndTickMissesNothing(t *testing.T) {
	w, ann := joinTrack(t, 50*time.Millisecond, 0)
	bob := w.Player("bob")
	bob.OK(trackTopic, "join", nil)
	bob.Drop()
	castKeys(ann, "a+b")
	bob.Resume()
	w.Advance(50 * time.Millisecond)
	checkKeys(t, bob, "a+b", "a+b")
}

func TestInput_DoesNotWaitForSlowTick(t *testing.T) {
	w, ann := joinTrack(t, time.Minute, 0)
	castKeys(ann, "abc")
	checkKeys(t, ann, "a", "a")
	w.Advance(100 * time.Millisecond)
	checkKeys(t, ann, "bc", "abc")
}

func TestSyncEvery_SendsLessOftenThanTicks(t *testing.T) {
	w, ann := joinTrack(t, 20*time.Millisecond, 60*time.Millisecond)
	var seen []int64
	for range 7 {
		castKeys(ann, "a")
		w.Advance(20 * time.Millisecond)
		seen = append(seen, ann.State(trackTopic).Int("ticks"))
	}
	if got := fmt.Sprint(seen); got != "[1 1 1 4 4 4 7]" {
		t.Errorf("ticks seen by ann = %s, want [1 1 1 4 4 4 7]", got)
	}
}
