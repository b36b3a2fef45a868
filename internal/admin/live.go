package admin

import (
	"bytes"
	"net/http"
	"time"
)

// RoomsPage is one page of the list of rooms.
type RoomsPage struct {
	Rooms  []RoomRow `json:"rooms" required:"true"`
	Cursor string    `json:"cursor"`           // for the next page; "" on the last one
	Errors []string  `json:"errors,omitempty"` // nodes that did not respond; their rooms are missing
}

// RoomRow is a room in the list.
type RoomRow struct {
	Topic      string `json:"topic"`
	Owner      string `json:"owner"`
	Members    int    `json:"members"`
	StateBytes int    `json:"state_bytes"`
}

// TraceLine is one run of a handler. Without Handler it is a remark about the trace itself, in Text.
type TraceLine struct {
	Time       time.Time `json:"time"`
	Node       string    `json:"node,omitempty"`
	Topic      string    `json:"topic,omitempty"`
	Player     string    `json:"player,omitempty"`
	Handler    string    `json:"handler,omitempty"`
	From       string    `json:"from,omitempty"` // the sender of a Deliver
	DurationMS float64   `json:"duration_ms,omitempty"`
	Result     string    `json:"result,omitempty"` // a result code, "forwarded" or "deferred"
	Text       string    `json:"text,omitempty"`
	Lost       uint64    `json:"lost,omitempty"` // the number of lines dropped at this point
}

const (
	traceInterval     = 50 * time.Millisecond
	traceWriteTimeout = 10 * time.Minute // a person may pause the output in a pager
)

func (s *Server) streamTrace(w http.ResponseWriter, r *http.Request) {
	take, err := s.opt.Source.Trace(r.Context(), r.PathValue("id"))
	s.writeAuditLog(r, Trace.Spec, r.PathValue("id"), err)
	if err != nil {
		writeError(w, err)
		return
	}

	s.serveEventStream(w, r, traceInterval, traceWriteTimeout, func(to *bytes.Buffer) {
		for _, line := range take() {
			writeEventData(to, line)
		}
	})
}
