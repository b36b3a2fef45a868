package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"gamed/game"
	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

// The shop is a game with every kind of call, written as the guide teaches. Each call has a name, which goes into a list when it takes
// effect. The checker of rule 5 compares these lists with the replies: a call takes effect at most once, and every reply is accurate.
//
//	sell   the room, durable. It is rejected at random
//	bid    the room, durable. A second run rejects it, as if the auction had ended meanwhile
//	offer  the same in the player part
//	order  the room defers it, until a player has replied to an Ask
//	buy    the player part defers it, until a task has finished. That may take 12 s, or fail
//	mail   the player part, not durable, starts a task with an external side effect
//	forget the player part defers it, and never replies
//	ring   the player part, not durable, pushes to the player's own stream, and a moment later again
//	open   the room, not durable, delivers a prize to a durable handler of the player. Each chest can be opened once

const (
	shopRoom  = "shop:main"
	shopPurse = "shop:"
)

type (
	named   struct{ Name string }
	effects struct{ Names []string }
	errand  struct {
		Caller  game.Caller
		Seconds int
	}
)

var shipping = &game.Task[errand, bool]{Name: "ship", Timeout: 30 * time.Second, Run: func(ctx context.Context, in errand) (bool, error) {
	wait.Sleep(ctx, time.Duration(in.Seconds)*time.Second)
	if in.Seconds == 1 {
		return false, errors.New("the service is down")
	}
	return true, ctx.Err()
}}

func (e *effects) record(c *game.Context, name string) {
	e.Names = append(e.Names, name)
	c.Durable()
}

func (w *world) bid(e *effects, c *game.Context, name string) (game.None, error) {
	if _, isRepeated := w.bids.LoadOrStore(name, true); isRepeated {
		return game.None{}, errors.New("the auction has ended")
	}
	e.record(c, name)
	return game.None{}, nil
}

func (w *world) shop() game.Game {
	mailing := &game.Task[named, bool]{Name: "mail", Run: func(_ context.Context, in named) (bool, error) {
		if _, isRepeated := w.letters.LoadOrStore(in.Name, true); isRepeated {
			w.fail("%q was mailed twice", in.Name)
		}
		return true, nil
	}}

	return game.Game{Name: "shop",
		Room: game.RoomOf(
			game.On("sell", func(e *effects, c *game.RoomContext, in named) (game.None, error) {
				if c.Rand().IntN(3) == 0 {
					return game.None{}, errors.New("sold out")
				}
				e.record(&c.Context, in.Name)
				return game.None{}, nil
			}, game.Anyone),
			game.On("bid", func(e *effects, c *game.RoomContext, in named) (game.None, error) {
				return w.bid(e, &c.Context, in.Name)
			}, game.Anyone),
			game.On("wish", func(e *effects, _ *game.RoomContext, in named) (game.None, error) { // it is not durable
				w.bids.Store(in.Name, true)
				e.Names = append(e.Names, in.Name)
				return game.None{}, nil
			}, game.Anyone),
			game.On("order", func(e *effects, c *game.RoomContext, in named) (game.None, error) {
				e.record(&c.Context, in.Name)
				c.Ask(game.Address{Player: "supplier", Topic: shopPurse}, "stock", errand{Caller: c.Defer()})
				return game.None{}, nil
			}, game.Anyone),
			game.OnReply("stock", func(_ *effects, c *game.RoomContext, in errand, _ bool, err error) {
				if err != nil && !w.hasOutages {
					w.fail("Ask failed without an outage: %v", err)
				}
				c.Reply(in.Caller, game.None{}, err)
			}),
			game.On("open", func(e *effects, c *game.RoomContext, in named) (game.None, error) {
				if slices.Contains(e.Names, in.Name) {
					return game.None{}, errors.New("it is empty")
				}
				e.Names = append(e.Names, in.Name)
				c.Deliver(game.Address{Player: c.Player(), Topic: shopPurse}, "prize", in)
				return game.None{}, nil
			}, game.Anyone),
			game.Read("list", func(e effects, _ *game.RoomContext, _ game.None) (effects, error) { return e, nil }, game.Anyone)),
		PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(
			game.On("offer", func(e *effects, c *game.PlayerContext, in named) (game.None, error) {
				return w.bid(e, &c.Context, in.Name)
			}),
			game.On("buy", func(e *effects, c *game.PlayerContext, in named) (game.None, error) {
				e.record(&c.Context, in.Name)
				return game.None{}, shipping.Start(c, errand{c.Defer(), []int{0, 1, 12}[c.Rand().IntN(3)]})
			}),
			game.OnResult(shipping, func(_ *effects, c *game.PlayerContext, in errand, _ bool, err error) {
				c.Reply(in.Caller, game.None{}, err)
			}),
			game.On("mail", func(_ *effects, c *game.PlayerContext, in named) (game.None, error) {
				c.Defer()
				return game.None{}, mailing.Start(c, in)
			}),
			game.OnResult(mailing, func(*effects, *game.PlayerContext, named, bool, error) {}),
			game.On("forget", func(e *effects, c *game.PlayerContext, in named) (game.None, error) {
				e.record(&c.Context, in.Name)
				c.Defer()
				return game.None{}, nil
			}),
			game.On("ring", func(_ *effects, c *game.PlayerContext, _ named) (game.None, error) {
				c.Push("bell", game.None{})
				c.After("echo", step)
				return game.None{}, nil
			}),
			game.OnTimer("echo", func(_ *effects, c *game.PlayerContext) { c.Push("bell", game.None{}) }),
			game.OnAsk("stock", func(effects, *game.PlayerContext, errand) (bool, error) { return true, nil }),
			game.OnDeliver("prize", func(e *effects, c *game.PlayerContext, in named) error {
				e.record(&c.Context, in.Name)
				return nil
			}),
			game.Read("mine", func(e effects, _ *game.PlayerContext, _ game.None) (effects, error) { return e, nil })),
	}
}

// customer is a client's record of its calls to the shop.
type customer struct {
	answers map[string]protocol.Code // by the name of the call
	listed  [2][]string              // the effects in the room and in the purse, as they were read last
}

// callShop makes a call under a new name. A chest is tried twice.
func (c *client) callShop(event string) {
	topic, name := shopRoom, fmt.Sprint(c.name, " ", event, " ", c.ref+1)
	switch event {
	case "buy", "forget", "mail", "ring":
		topic = shopPurse
	case "open":
		topic = "shop:chests"
		name = fmt.Sprint(c.name, " chest ", c.rnd.Uint64N(c.ref/8+1))
	}
	c.call(topic, event, part.NewMap().Text("name", name).Payload(), 0, nil)
	c.open[len(c.open)-1].name = name
}

// noteShopAnswer records a final reply. It returns false if the call was not to the shop.
func (c *client) noteShopAnswer(o *call, r wire.Reply) bool {
	switch {
	case o.event == "list" || o.event == "mine":
		var read struct {
			Names []string `msgpack:"names"`
		}
		if err := part.Payload(r.Payload).Decode(&read); err != nil {
			c.w.fail("%s: cannot decode the reply to %s (status %s): %v", c.name, o.event, r.Status, err)
		}
		c.listed[slices.Index([]string{"list", "mine"}, o.event)] = read.Names
	case o.event == "open" || o.event == "mail" || o.event == "ring":
	case o.name != "":
		c.answers[o.name] = r.Status
		if r.Status == protocol.CodeOK {
			c.checkPurchaseIsDurable(o)
		}
	default:
		return false
	}
	return true
}

func (c *client) checkPurchaseIsDurable(o *call) {
	key, section := envelope.RoomKey(shopRoom), state.RoomPartSection
	if o.event == "buy" {
		key, section = envelope.PlayerPrefix+c.name, state.PlayerPartPrefix+shopPurse
	}
	c.w.checkDurable(key, o.name, o.made, func(s state.Sections) bool { return bytes.Contains(s[section], wire.AppendStr(nil, o.name)) })
}

// wrongInShop returns what is wrong with a client's calls, or "".
func (c *client) wrongInShop() string {
	counts := map[string]int{}
	for _, name := range slices.Concat(c.listed[0], c.listed[1]) {
		counts[name]++
		if counts[name] > 1 {
			return fmt.Sprintf("%q has taken effect twice", name)
		}
	}

	for name, code := range sched.Range(c.answers) {
		want, isKnown := map[protocol.Code]int{protocol.CodeOK: 1, "aborted": 1, protocol.CodeInvalid: 0}[code]
		if isKnown && counts[name] != want || !isKnown && code != protocol.CodeSessionLost {
			return fmt.Sprintf("%q returned %s, but took effect %d times", name, code, counts[name])
		}
	}
	return ""
}

// sleep closes a client's socket without reading its replies, as a sleeping phone does. It reconnects after d.
func (c *client) sleep(d time.Duration) {
	if k := c.conn; k != nil && k.node.runs() {
		c.disconnect(d)
		c.refused = c.ref
	}
}
