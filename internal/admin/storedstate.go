package admin

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// writeAuditLog records who has changed something, or has read players' data.
func (s *Server) writeAuditLog(r *http.Request, message, action string, err error, details ...any) {
	who, _ := r.Context().Value(bearerKey{}).(Bearer)
	s.audit.With(details...).Info(message, "action", action, "target", r.PathValue("id"),
		"by", who.Name, "role", who.Role.String(), "remote", r.RemoteAddr, "err", err)
}

// readPlayerState returns what the games have stored for a player: for all topics, or for the one that ?topic= names.
func (s *Server) readPlayerState(ctx context.Context, r *http.Request) (any, error) {
	parts, err := s.opt.Source.PlayerState(ctx, r.PathValue("id"))
	s.writeAuditLog(r, "admin read", "state", err)
	topic := r.URL.Query().Get("topic")
	switch {
	case err != nil || topic == "":
		return parts, err
	case parts[topic] == nil:
		return nil, hintedError{fmt.Errorf("%w: the player has no state for %q", ErrNotFound, topic), "leave the topic out to see all"}
	}
	return parts[topic], nil
}

func (s *Server) readRoomState(ctx context.Context, r *http.Request) (any, error) {
	state, err := s.opt.Source.RoomState(ctx, r.PathValue("id"), r.URL.Query().Get("key"))
	s.writeAuditLog(r, "admin read", "state", err)
	return state, err
}

func (s *Server) serveBackup(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/jsonl")
	w.Header().Set("Cache-Control", "no-store")
	out := &downloadWriter{to: w}
	err := s.opt.Source.Backup(r.Context(), out)
	s.writeAuditLog(r, "admin read", "backup", err)
	if err != nil && !out.hasBegun {
		writeError(w, err)
	}
}

// downloadWriter is a response that may take any time, as long as the client goes on reading.
type downloadWriter struct {
	to       http.ResponseWriter
	hasBegun bool
}

func (d *downloadWriter) Write(b []byte) (int, error) {
	d.hasBegun = true
	_ = http.NewResponseController(d.to).SetWriteDeadline(time.Now().Add(responseTimeout)) // if this fails, so does the write
	return d.to.Write(b)
}
