package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"gamed/internal/base/wait"
)

// serveEventStream responds with server-sent events. It calls write at once and then after every interval, and sends what that has written.
// It returns when the client is gone or a write takes longer than timeout.
func (s *Server) serveEventStream(w http.ResponseWriter, r *http.Request, interval, timeout time.Duration, write func(*bytes.Buffer)) {
	if !wait.TrySignal(s.streams) {
		writeFailure(w, http.StatusServiceUnavailable, "too many streams are open",
			fmt.Sprintf("at most %d: close some, or ask another node", maxStreams))
		return
	}
	defer func() { <-s.streams }()

	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	control := http.NewResponseController(w)
	var sent time.Time
	for isOpen := true; isOpen; isOpen = wait.Sleep(r.Context(), interval) {
		if _, refusal, _ := s.authorize(r); refusal != 0 { // a stream has no end, but its token may have been removed since it began
			return
		}

		var text bytes.Buffer
		write(&text)
		if text.Len() == 0 {
			if time.Since(sent) <= 10*time.Second {
				continue
			}
			text.WriteString(": alive\n\n") // a comment, which keeps the connection alive
		}

		sent = time.Now()
		_ = control.SetWriteDeadline(sent.Add(timeout))
		if _, err := text.WriteTo(w); err != nil || control.Flush() != nil {
			return
		}
	}
}

func writeEventData(to *bytes.Buffer, v any) {
	b, _ := json.Marshal(v) // events and numbers can always be encoded
	fmt.Fprintf(to, "data: %s\n\n", b)
}

// streamEvents sends the stored events that come after ?after= or Last-Event-ID, then each new one.
func (s *Server) streamEvents(w http.ResponseWriter, r *http.Request) {
	query, err := decodeRequest[EventsQuery](StreamEvents.Spec, r)
	if err != nil {
		writeError(w, err)
		return
	}
	if id, err := strconv.ParseUint(r.Header.Get("Last-Event-ID"), 10, 64); err == nil {
		query.After = id
	}

	s.serveEventStream(w, r, s.opt.EventPoll, responseTimeout, func(to *bytes.Buffer) {
		for _, e := range s.opt.Source.Events(query.After) {
			fmt.Fprintf(to, "id: %d\n", e.Seq)
			writeEventData(to, e)
			query.After = e.Seq
		}
	})
}

// streamStats sends the current statistics, at once and then every second.
func (s *Server) streamStats(w http.ResponseWriter, r *http.Request) {
	s.serveEventStream(w, r, s.opt.StatsEvery, responseTimeout, func(to *bytes.Buffer) { writeEventData(to, s.opt.Source.Stats()) })
}
