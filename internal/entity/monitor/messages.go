package monitor

import (
	"gamed/internal/envelope"
	"gamed/internal/part"
)

// Watch asks an entity whether it is alive, and asks it to notify the watcher when it ends. The reply is Down.
type Watch struct {
	Watcher string `msgpack:"watcher"` // its key
	Ref     uint64 `msgpack:"ref"`     // the watcher's number of the monitor
	Life    uint64 `msgpack:"life"`    // the watched incarnation (see Set.Life); 0 before the first reply
	IsOver  bool   `msgpack:"over"`    // the watcher cancels the watch, and gets no reply
}

// Kind implements envelope.Message.
func (*Watch) Kind() envelope.Kind { return envelope.Watch }

// WatchWorker is like Watch, for one of a node's workers.
type WatchWorker struct {
	Watch  Watch  `msgpack:"watch"`
	Worker uint64 `msgpack:"worker"`
}

// Kind implements envelope.Message.
func (*WatchWorker) Kind() envelope.Kind { return envelope.WatchWorker }

// Down replies to a Watch, or reports that the watched incarnation of an entity or worker has ended.
type Down struct {
	Ref    uint64          `msgpack:"ref"`
	Life   uint64          `msgpack:"life"`
	Reason part.DownReason `msgpack:"reason"` // "": it is alive
}

// Kind implements envelope.Message.
func (*Down) Kind() envelope.Kind { return envelope.Down }
