package gametest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/protocol"
)

type note struct{ To, Text string }

const noteEvent game.Event[note] = "note"

var longNote = object{"to": "ann", "text": strings.Repeat("x", 1000)}

// notes is a game in which anybody can make the server push to anybody.
func notes(name string) game.Game {
	return game.Game{Name: name,
		PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(
			game.On("send", func(_ *game.None, c *game.PlayerContext, in note) (game.None, error) {
				c.Deliver(game.Address{Player: in.To, Topic: name + ":"}, noteEvent, in)
				return game.None{}, nil
			}),
			game.OnDeliver(noteEvent, func(_ *game.None, c *game.PlayerContext, in note) error {
				c.Push(noteEvent, in)
				return nil
			})),
		Room: game.RoomOf(
			game.On("whisper", func(_ *game.None, c *game.RoomContext, in note) (game.None, error) {
				c.Send(in.To, noteEvent, in)
				return game.None{}, nil
			}),
			game.On("invite", func(_ *game.None, c *game.RoomContext, in note) (game.None, error) {
				return game.None{}, c.Invite(in.To, time.Minute)
			}))}
}

func TestDelivery_FromOtherPlayersIsThrottled(t *testing.T) {
	w := New(t, notes("a"), notes("b"))
	ann := w.Player("ann")
	for i := range 100 {
		w.Player(fmt.Sprint("eve", i)).OK("a:", "send", longNote)
	}

	got := len(ann.Pushes())
	if got < 25 || got > 35 {
		t.Errorf("ann received %d KB at once, want about 32", got)
	}

	w.Player("bob").OK("b:", "send", longNote)
	ann.OK("a:", "send", longNote)
	if others := len(ann.Pushes()); others != 2 {
		t.Errorf("ann received %d pushes from another game and from herself, want 2", others)
	}

	w.Advance(2 * time.Minute)
	if got += len(ann.Pushes()); got != 100 {
		t.Errorf("notes delivered after two minutes = %d, want 100", got)
	}
}

func TestInvitations_LimitedForDisconnectedPlayer(t *testing.T) {
	w := New(t, notes("a"))
	ann, eve := w.Player("ann"), w.Player("eve")
	eve.OK("a:x", "join", nil)
	ann.Drop()
	for range 200 {
		eve.OK("a:x", "invite", longNote)
		w.Advance(100 * time.Millisecond)
	}

	ann.Resume()
	if got := len(ann.Pushes()); got != 16 {
		t.Errorf("ann received %d invitations, want 16", got)
	}
}

func TestPush_CrowdCannotFloodOneMember(t *testing.T) {
	w := New(t, notes("a"))
	for _, name := range []string{"ann", "bob", "eve"} {
		w.Player(name).OK("a:x", "join", nil)
	}

	eve := w.Player("eve")
	for range 40 {
		eve.Call("a:x", "whisper", longNote)
	}
	if got := len(w.Player("ann").Pushes()); got < 25 || got > 35 {
		t.Errorf("ann received %d KB at once, want about 32", got)
	}

	eve.Refused(protocol.CodeBusy, "a:x", "whisper", longNote)
	eve.OK("a:x", "whisper", object{"to": "bob", "text": "hi"})
	w.Advance(time.Second)
	eve.OK("a:x", "whisper", longNote)
}
