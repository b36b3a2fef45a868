package player

import (
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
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
func ResultOf(reply part.Answer) (result Result) {
	if reply.Code != protocol.CodeOK || envelope.Unmarshal(reply.Payload, &result) != nil {
		return Result{Code: protocol.CodeUnavailable, Reason: reply.Text}
	}
	return result
}

// NewRenewal returns a node's call that retains a guest's state until the given time. A guest who was linked or erased replies bad_token.
func NewRenewal(guest string, until time.Time) envelope.Envelope {
	to := part.Address{Player: guest, Topic: entity.AccountTopic}
	return envelope.NewNodeCall(to, renewEvent, protocol.AppendUint(nil, uint64(until.Unix())))
}

func (p *Entity) handleNodeCall(w *shard.Worker, e *envelope.Envelope) {
	c := openCommand{ref: e.Ref, deadline: w.Now().Add(e.TTL)}
	switch isAsk := e.Flags.Has(envelope.FlagAsk); {
	case isAsk && p.Account().Erasure != NotErased:
		p.DependOn(entity.AccountTopic)
		p.ReplyToNode(e.Ref, playerErased)
	case isAsk:
		p.AnswerBackendAsk(w, p.findPart(e.Topic), e)
	case e.Event == renewEvent:
		p.ReplyToNode(e.Ref, *p.renew(time.Unix(int64(parseUint(e.Payload)), 0)))
	case e.Event == commandEvent && envelope.Unmarshal(e.Payload, &c.Command) == nil:
		a := p.ensureAccount()
		a.commands = append(a.commands, c)
	default:
		p.ReplyToNode(e.Ref, noEvent)
	}
}

// openCommand is an attempt of a Command that has no reply yet. It is not replicated, because its sender retries.
type openCommand struct {
	Command
	ref      uint64
	deadline time.Time
}

// continueCommands runs after each message. It applies the open commands, and replies to those that need not wait for a link or erasure.
func (a *account) continueCommands(w *shard.Worker) {
	p := a.player
	a.commands = slices.DeleteFunc(a.commands, func(c openCommand) bool {
		reply := a.apply(w, &c.Command)
		p.CloseIfAsked(w)
		a.continueErasure(w)
		if isRunning := reply == &linkPending || reply == &beingErased; isRunning && w.Now().Before(c.deadline) {
			w.WakeAt(c.deadline)
			return false
		}

		result := Result{Code: reply.Code, Reason: reply.Text, Player: p.Name(), Account: a.Account}
		if c.Action != ActionInspect && result.IsFinal() { // an earlier attempt may have made the change
			p.Outbox.Barrier = replica.AfterDurable
		}
		p.ReplyToNode(c.ref, part.Answer{Set: true, Code: protocol.CodeOK, Payload: envelope.Marshal(&result)})
		return true
	})
}
