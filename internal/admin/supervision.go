package admin

import "time"

// Supervision shows all nodes with their workers, and the entities that are in quarantine because they kept panicking.
type Supervision struct {
	Nodes []SupervisedNode `json:"nodes"`
}

// SupervisedNode is a node with its workers.
type SupervisedNode struct {
	Node        string              `json:"node"`
	Dispatch    string              `json:"dispatch,omitempty"`
	Entities    int                 `json:"entities"`
	DeadLetters uint64              `json:"dead_letters"` // since the process started
	Quarantines uint64              `json:"quarantines"`  // since the process started
	Workers     []SupervisedWorker  `json:"workers"`      // with --dispatch per-player, only the unhealthy workers
	Quarantined []QuarantinedEntity `json:"quarantined"`
	Error       string              `json:"error,omitempty"` // the node did not respond
}

// SupervisedWorker is the state of a worker, as its watchdog sees it.
type SupervisedWorker struct {
	Worker string `json:"worker"`
	// fine, slow (one message takes 100 ms or more), stuck (1 s), blocked (10 s), or resting (it has died too often)
	State     string `json:"state"`
	Entities  int    `json:"entities"`
	Mailbox   int    `json:"mailbox"` // number of queued messages
	Restarts  uint64 `json:"restarts"`
	Key       string `json:"key,omitempty"`  // the entity whose message takes so long
	What      string `json:"what,omitempty"` // kind, topic and event of that message
	RunningMS int64  `json:"running_ms"`     // how long it has taken so far
}

// QuarantinedEntity is an entity that gets no messages for a while, because it kept panicking.
type QuarantinedEntity struct {
	Key    string `json:"key"`
	LeftMS int64  `json:"left_ms"`
}

// DeadLettersPage contains the undelivered durable messages and then the panics, newest first.
type DeadLettersPage struct {
	DeadLetters []DeadLetter `json:"dead_letters" required:"true"`
	Total       uint64       `json:"total"` // across all nodes that responded, since their processes started
	Errors      []string     `json:"errors,omitempty"`
}

// DeadLetter is a message whose handler panicked, or a message sent with Deliver that is stuck. Only the latter has an id, and is stored
// with its payload in the state of its sender.
type DeadLetter struct {
	ID          string     `json:"id,omitempty"`
	IsWaiting   bool       `json:"waiting,omitempty"` // it waits for another game version. Otherwise, with an id, it was rejected
	Time        time.Time  `json:"time"`
	Node        string     `json:"node"`
	Key         string     `json:"key"`
	What        string     `json:"what"`
	Bytes       int        `json:"bytes"` // size of the payload
	Cause       string     `json:"cause"`
	Stack       string     `json:"stack,omitempty"`       // only for the newest letters of each node
	Quarantined *time.Time `json:"quarantined,omitempty"` // end of the quarantine that the entity got for this panic
}
