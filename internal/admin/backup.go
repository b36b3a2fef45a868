package admin

import (
	"net/http"
	"time"
)

func (s *Server) serveBackup(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", GetBackup.MediaType)
	w.Header().Set("Cache-Control", "no-store")
	out := &downloadWriter{to: w}
	err := s.opt.Source.Backup(r.Context(), out)
	s.writeAuditLog(r, GetBackup, "", err)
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
