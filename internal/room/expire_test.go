package room

import (
	"testing"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/entity/monitor"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/protocol"
)

func TestRoom_ExpiresOnSchedule(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.Post(call("ann", 50, "after", part.NewMap().Int("ms", 500_000).Payload()))
		r.Post(watchBy("player/zoe", 5, 0))
		r.Post(call("ann", 51, "expire", part.NewMap().Int("ms", 1000).Payload()))
		time.Sleep(900 * time.Millisecond)

		if _, f := r.ok("bob", "who", nil); f.Int("n") != 1 {
			t.Errorf("n = %d before the expiry, want 1", f.Int("n"))
		}

		time.Sleep(900 * time.Millisecond) // the call has reset the expiry timer
		r.Drain()
		time.Sleep(200 * time.Millisecond)

		left := 0
		ended := 0
		for _, s := range r.Drain() {
			switch {
			case s.Kind == envelope.Removed && s.Key == "player/ann":
				left++
			case s.Kind == envelope.Down && envelopetest.As[monitor.Down](&s.Envelope).Reason == part.DownEnded:
				ended++
			}
		}

		if left != 1 || ended != 1 {
			t.Errorf("Removed to ann, Down to zoe = %d, %d, want 1, 1", left, ended)
		}
		if _, f := r.ok("bob", "who", nil); f.Int("n") != 0 {
			t.Errorf("n = %d after the expiry, want 0", f.Int("n"))
		}
		if kept := r.Copy(); kept[state.RoomPartSection] != nil || len(kept[state.TimersSection]) > 0 {
			t.Errorf("the copy still has %v", kept)
		}
	})
}

func TestGuests_CreateNoExpiringRoomWhenAlarmsAreFull(t *testing.T) {
	for _, c := range []struct {
		role   string
		alarms int
		want   protocol.Code
	}{
		{role: part.GuestRole, alarms: 40_000, want: protocol.CodeOK},
		{role: part.GuestRole, alarms: 60_000, want: protocol.CodeBusy},
		{role: "", alarms: 200_000, want: protocol.CodeOK},
	} {
		run(t, func(t *testing.T, r *rig) {
			r.deps.Memory = budget.New(48 << 20)
			r.deps.Memory.SetAlarms(c.alarms)
			e := call("ann", 1, "expire", part.NewMap().Int("ms", 3600_000).Payload())
			e.Role = c.role
			r.Post(e)
			if got := r.of(envelope.Reply)[0].Answer().Code; got != c.want {
				t.Errorf("reply to the role %q with %d alarms = %v, want %v", c.role, c.alarms, got, c.want)
			}
		})
	}
}

func TestGuests_AreRefusedAtTheLobbyWhenAlarmsAreFull(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.games["match"] = &part.Game{Name: "match",
			Room: part.SingleKind(part.Capabilities{OpenedByLobby: true}, func() part.Room { return &club{} })}
		r.games["club"].Room = part.SingleKind(part.Capabilities{}, func() part.Room { return &matchOpener{} })
		r.deps.Memory = budget.New(48 << 20)
		r.deps.Memory.SetAlarms(200_000)

		for player, want := range map[string]protocol.Code{"ann": protocol.CodeOK, part.GuestRole: protocol.CodeBusy} {
			e := call(player, 1, "create", nil)
			if player == part.GuestRole {
				e.Role = part.GuestRole
			}
			r.Post(e)
			if got := r.of(envelope.Reply)[0].Answer().Code; got != want {
				t.Errorf("reply to %s = %v, want %v", player, got, want)
			}
		}
	})
}

type matchOpener struct{ club }

func (*matchOpener) OnCall(c *part.Context, _ *part.Message) {
	c.Deliver(part.Address{Topic: "match:1"}, "open", part.EmptyMap)
}
