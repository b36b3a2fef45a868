package ops

import "gamed/internal/envelope"

// queryMessage carries the request of a query to another node.
//
// The keys "what" and "arg" must not be used again. Older nodes read an untyped query from them. Without them, such a node answers that
// it does not know the query.
type queryMessage struct {
	Ref     uint64 `msgpack:"ref"`
	Name    string `msgpack:"name"`
	Request []byte `msgpack:"request"` // JSON
}

func (*queryMessage) Kind() envelope.Kind { return envelope.Query }

// answerMessage answers the queryMessage with the same Ref.
type answerMessage struct {
	Ref   uint64 `msgpack:"ref"`
	Body  []byte `msgpack:"body"` // the response, as JSON
	Error string `msgpack:"error"`
	Class string `msgpack:"class"` // the text of one of errorClasses
}

func (*answerMessage) Kind() envelope.Kind { return envelope.Answer }
