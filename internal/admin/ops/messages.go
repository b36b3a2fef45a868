package ops

import "gamed/internal/envelope"

// queryMessage carries the request of a query to another node.
type queryMessage struct {
	Ref     uint64 `msgpack:"ref"`
	Name    string `msgpack:"what"`
	Request []byte `msgpack:"arg"` // the request, as msgpack
}

func (*queryMessage) Kind() envelope.Kind { return envelope.Query }

// answerMessage replies to the queryMessage with the same Ref.
type answerMessage struct {
	Ref   uint64 `msgpack:"ref"`
	Body  []byte `msgpack:"body"` // JSON, or a page of a backup as it was read
	Error string `msgpack:"error"`
	Class string `msgpack:"class"` // the text of one of errorClasses
}

func (*answerMessage) Kind() envelope.Kind { return envelope.Answer }
