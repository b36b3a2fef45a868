package accounts

import (
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// The events of a node's calls to a player.
const (
	commandEvent = "command"
	renewEvent   = "renew"
)

// NodeCall returns one attempt of the command. The player replies when the result is final, or after maxWait. [ResultOf] reads the reply.
func (c Command) NodeCall(maxWait time.Duration) envelope.Envelope {
	e := envelope.NewNodeCall(part.Address{Player: c.Player, Topic: entity.AccountTopic}, commandEvent, envelope.Marshal(&c))
	e.TTL = maxWait
	return e
}

// ResultOf decodes the reply to [Command.NodeCall].
func ResultOf(reply part.Reply) (result Result) {
	if reply.Code != protocol.CodeOK || envelope.Unmarshal(reply.Payload, &result) != nil {
		return Result{Code: protocol.CodeUnavailable, Reason: reply.Text}
	}
	return result
}

// NewRenewal returns a node's call that retains a guest's state until the given time. A guest who was linked or erased replies bad_token.
func NewRenewal(guest string, until time.Time) envelope.Envelope {
	to := part.Address{Player: guest, Topic: entity.AccountTopic}
	return envelope.NewNodeCall(to, renewEvent, wire.AppendUint(nil, uint64(until.Unix())))
}

// InterceptNodeCall handles a command or a renewal, and rejects a backend's ask to an erased player. It returns false for any other call.
func InterceptNodeCall(w *shard.Worker, p Player, e *envelope.Envelope) bool {
	r := p.Runtime()
	c := openCommand{ref: e.Ref, deadline: w.Now().Add(e.TTL)}
	switch isAsk := e.Flags.Has(envelope.FlagAsk); {
	case isAsk && p.Account().IsErased():
		r.DependOn(entity.AccountTopic)
		r.ReplyToNode(e.Ref, playerErased)
	case isAsk:
		return false
	case e.Event == renewEvent:
		payload := wire.NewCursor(e.Payload)
		until, _ := payload.Uint()
		r.ReplyToNode(e.Ref, *renew(p, time.Unix(int64(until), 0)))
	case e.Event == commandEvent && envelope.Unmarshal(e.Payload, &c.Command) == nil:
		a := p.EnsureAccount()
		a.commands = append(a.commands, c)
	default:
		return false
	}
	return true
}

// openCommand is an attempt of a Command that has no reply yet. It is not replicated, because its sender retries.
type openCommand struct {
	Command
	ref      uint64
	deadline time.Time
}

// continueCommands runs after each message. It applies the open commands, and replies to those that need not wait for a link or erasure.
func (a *Account) continueCommands(w *shard.Worker) {
	a.commands = slices.DeleteFunc(a.commands, func(c openCommand) bool {
		reply := a.apply(w, &c.Command)
		a.runtime.CloseIfAsked(w)
		a.continueErasure(w)
		if isRunning := reply == &linkPending || reply == &beingErased; isRunning && w.Now().Before(c.deadline) {
			w.WakeAt(c.deadline)
			return false
		}

		result := Result{Code: reply.Code, Reason: reply.Text, Player: a.player.Name(), Account: a.State}
		if c.Action != ActionInspect && result.IsFinal() { // an earlier attempt may have made the change
			a.runtime.Outbox.Barrier = replica.AfterDurable
		}
		a.runtime.ReplyToNode(c.ref, part.Reply{Set: true, Code: protocol.CodeOK, Payload: envelope.Marshal(&result)})
		return true
	})
}
