package ops

import (
	"context"

	"gamed/internal/admin"
	"gamed/internal/envelope"
	"gamed/internal/wire"
	"gamed/protocol"
)

var askQuery = newQuery("ask", (*Service).handleAsk)

func init() {
	implement(admin.Ask, (*Service).Ask)
}

// Ask implements admin.Ask.
func (s *Service) Ask(ctx context.Context, r admin.AskRequest) (out admin.Outcome, err error) {
	ctx, cancel := context.WithTimeout(ctx, outcomeTimeout)
	defer cancel()

	m := r.Body
	message, err := newGameMessage(m)
	if err != nil {
		return out, err
	}

	if m.Player != "" {
		p, err := s.resolvePlayer(ctx, m.Player)
		if err != nil {
			return out, err
		}
		message.To.Player = p.name
	}

	reply, err := askQuery.askOwner(ctx, s, envelope.KeyOf(message.To), message)
	out = admin.Outcome{Status: string(reply.Code), Reason: reply.Reason}
	if err == nil && reply.Code == protocol.CodeOK {
		out.Reply, err = wire.AppendJSON(nil, reply.Payload)
	}
	return out, err
}

// askResponse has its payload as msgpack, because the JSON may not fit into a message between nodes.
type askResponse struct {
	Code    protocol.Code
	Reason  string
	Payload []byte
}

func (s *Service) handleAsk(ctx context.Context, m gameMessage) (askResponse, error) {
	call := envelope.NewNodeCall(m.To, m.Event, m.Payload)
	call.Flags = envelope.FlagAsk
	reply, err := s.callEntity(ctx, call)
	return askResponse{Code: reply.Code, Reason: reply.Text, Payload: reply.Payload}, err
}
