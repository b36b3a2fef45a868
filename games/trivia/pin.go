package trivia

import (
	"regexp"
	"strconv"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// This file implements a show's PIN: six digits with which a player who knows only the server's address finds the show. The PIN is not
// secret, unlike Access.Code. Each PIN has a room of its own that stores the show's name, so two shows cannot take the same PIN.

// PINTable names the key-value table in the room that reserves a PIN (see PINTopic). Its only row has the show's name.
const PINTable = "show"

const (
	pinPrefix   = "pin..x"
	pinExpiry   = 30 * 24 * time.Hour // after the show was last opened
	maxPINTries = 10

	pinMessage game.Event[pinRequest] = "reserve"
)

type pinRequest struct {
	PIN, Show string
	Try       int
}

var pinPattern = regexp.MustCompile(`^[1-9]\d{5}$`)

// PINTopic returns the topic of the room that reserves a PIN. ok is false unless pin has six digits.
func PINTopic(pin string) (topic string, ok bool) {
	return "trivia:" + pinPrefix + pin, pinPattern.MatchString(pin)
}

// openShow handles the event "open", and requests the show's PIN.
func (opt Options) openShow(r *room, c *game.RoomContext, in game.Payload) (struct{ Questions int }, error) {
	pin := r.PIN
	out, err := r.openShow(c, in)
	if err == nil && opt.HasPINs && r.HasPages {
		r.PIN = pin
		r.requestPIN(c, 1)
	}
	return out, err
}

// requestPIN renews the show's PIN, or picks a random one. A show with islands has none, because the islands could not look it up.
func (r *room) requestPIN(c *game.RoomContext, try int) {
	if crowd.IsIsland(c) || try > maxPINTries {
		return
	}

	pin := r.PIN
	if pin == "" {
		pin = strconv.Itoa(100_000 + c.Rand().IntN(900_000))
	}
	topic, _ := PINTopic(pin)
	c.Deliver(game.Address{Topic: topic}, pinMessage, pinRequest{PIN: pin, Show: c.ID(), Try: try})
}

func (r *room) acceptPINOrRetry(c *game.RoomContext, sent pinRequest, refused error) {
	if refused == nil {
		r.PIN = sent.PIN
		return
	}
	r.PIN = ""
	r.requestPIN(c, sent.Try+1)
}

type pinEntry struct{}

var pinRoom = game.RoomOf(game.OnDeliver(pinMessage, (*pinEntry).reservePIN), game.OnJoin(refuseJoin[pinEntry]))

func (*pinEntry) reservePIN(c *game.RoomContext, in pinRequest) error {
	table := game.TableOf[string](c, PINTable)
	if show, isTaken := table.Get("name"); isTaken && show != in.Show {
		return game.Refuse(protocol.CodeConflict, "another show has this PIN")
	}

	table.Put("name", in.Show)
	c.ExpireAfter(pinExpiry)
	return nil
}
