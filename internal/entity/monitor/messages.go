package monitor

import (
	"gamed/internal/envelope"
	"gamed/internal/part"
)

// Watch asks an entity whether it is there, and to report its end. The answer is Down.
type Watch struct {
	Watcher string `msgpack:"watcher"` // its key
	Ref     uint64 `msgpack:"ref"`     // the watcher's number of the monitor
	Life    uint64 `msgpack:"life"`    // the watched life; 0 before the first answer
	IsOver  bool   `msgpack:"over"`    // the watcher has lost interest, and gets no answer
}

// Kind implements envelope.Message.
func (*Watch) Kind() envelope.Kind { return envelope.Watch }

// WatchWorker asks a node the same about one of its workers.
type WatchWorker struct {
	Watch  Watch  `msgpack:"watch"`
	Worker uint64 `msgpack:"worker"`
}

// Kind implements envelope.Message.
func (*WatchWorker) Kind() envelope.Kind { return envelope.WatchWorker }

// Down answers a Watch, or reports the end of the watched life.
type Down struct {
	Ref    uint64          `msgpack:"ref"`
	Life   uint64          `msgpack:"life"`
	Reason part.DownReason `msgpack:"reason"` // "": it is there
}

// Kind implements envelope.Message.
func (*Down) Kind() envelope.Kind { return envelope.Down }
