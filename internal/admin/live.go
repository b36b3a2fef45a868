package admin

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// ListQuery chooses a page of the list of players or rooms.
type ListQuery struct {
	Filter string // only names or topics that contain this text
	Cursor string // from the previous page; "": the first page
	Limit  int
}

func (q ListQuery) encode() string {
	return url.Values{"filter": {q.Filter}, "cursor": {q.Cursor}, "limit": {strconv.Itoa(q.Limit)}}.Encode()
}

func parseListQuery(r *http.Request) (ListQuery, error) {
	limit, err := uintParam(r, "limit", 100, 1000)
	return ListQuery{Filter: r.URL.Query().Get("filter"), Cursor: r.URL.Query().Get("cursor"), Limit: int(max(limit, 1))}, err
}

// RoomsPage is one page of the list of rooms.
type RoomsPage struct {
	Rooms  []RoomRow `json:"rooms"`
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

func (s *Server) listPlayers(ctx context.Context, r *http.Request) (any, error) {
	query, err := parseListQuery(r)
	if err != nil {
		return nil, err
	}
	page, err := s.opt.Source.Players(ctx, query)
	page.Players = emptyIfNil(page.Players)
	return page, err
}

func (s *Server) listRooms(ctx context.Context, r *http.Request) (any, error) {
	query, err := parseListQuery(r)
	if err != nil {
		return nil, err
	}
	page, err := s.opt.Source.Rooms(ctx, query)
	page.Rooms = emptyIfNil(page.Rooms)
	return page, err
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
	s.writeAuditLog(r, "admin read", "trace", err)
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
