package ops

import "gamed/internal/envelope"

// query is a question of the admin API to another node.
type query struct {
	Ref  uint64 `msgpack:"ref"`
	What string `msgpack:"what"`
	Arg  string `msgpack:"arg"`
}

func (*query) Kind() envelope.Kind { return envelope.Query }

// answer answers the query with the same Ref.
type answer struct {
	Ref   uint64 `msgpack:"ref"`
	Body  []byte `msgpack:"body"` // JSON, as the admin API shows it
	Error string `msgpack:"error"`
	Class string `msgpack:"class"` // the text of one of package admin's errors
}

func (*answer) Kind() envelope.Kind { return envelope.Answer }
