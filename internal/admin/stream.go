package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"gamed/internal/wait"
)

// stream is one response with server-sent events.
type stream struct {
	server   *Server
	response http.ResponseWriter
	request  *http.Request
	rc       *http.ResponseController
}

// open starts a stream. If too many are open, it answers that and returns false. Otherwise the caller must call closeStream.
func (s *Server) open(w http.ResponseWriter, r *http.Request) (st *stream, ok bool) {
	if !wait.Offer(s.streams) {
		fail(w, http.StatusServiceUnavailable, "too many streams are open",
			fmt.Sprintf("at most %d: close some, or ask another node", maxStreams))
		return nil, false
	}
	s.metrics.streams.Inc()
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusOK)
	return &stream{server: s, response: w, request: r, rc: http.NewResponseController(w)}, true
}

func (s *Server) closeStream() {
	<-s.streams
	s.metrics.streams.Dec()
}

// allowed reports whether the request would still be allowed. A stream has no end, but its token may have been removed since it began.
func (st *stream) allowed() bool {
	_, status, _ := st.server.judge(st.request)
	return status == 0
}

// send writes one event. If v is nil, it writes a comment, which keeps the connection alive. False: the client is gone or too slow.
func (st *stream) send(id uint64, v any) bool {
	_ = st.rc.SetWriteDeadline(time.Now().Add(answerTimeout))
	text := ": alive\n\n"
	if v != nil {
		b, err := json.Marshal(v)
		if err != nil {
			return false
		}
		text = "data: " + string(b) + "\n\n"
		if id > 0 {
			text = "id: " + strconv.FormatUint(id, 10) + "\n" + text
		}
	}
	if _, err := st.response.Write([]byte(text)); err != nil {
		return false
	}
	return st.rc.Flush() == nil
}

// streamEvents sends the stored events that come after ?after= or Last-Event-ID, then each new one.
func (s *Server) streamEvents(w http.ResponseWriter, r *http.Request) {
	after, err := number(r, "after", 0, 1<<63)
	if err != nil {
		failWith(w, err)
		return
	}
	if id, err := strconv.ParseUint(r.Header.Get("Last-Event-ID"), 10, 64); err == nil {
		after = id
	}
	st, ok := s.open(w, r)
	if !ok {
		return
	}
	defer s.closeStream()
	last := time.Now()
	if !st.send(0, nil) {
		return
	}
	for st.allowed() {
		for _, e := range s.opt.Source.Events(after) {
			if !st.send(e.Seq, e) {
				return
			}
			after, last = e.Seq, time.Now()
		}
		if time.Since(last) > 10*time.Second {
			if !st.send(0, nil) {
				return
			}
			last = time.Now()
		}
		if !wait.Sleep(r.Context(), s.opt.EventPoll) {
			return
		}
	}
}

// streamStats sends the present numbers, at once and then every second.
func (s *Server) streamStats(w http.ResponseWriter, r *http.Request) {
	st, ok := s.open(w, r)
	if !ok {
		return
	}
	defer s.closeStream()
	for st.allowed() && st.send(0, s.opt.Source.Stats()) {
		if !wait.Sleep(r.Context(), s.opt.StatsEvery) {
			return
		}
	}
}
