package show

import (
	"encoding/json"
	"errors"
	"net/http"
	"path"
	"strconv"
	"strings"

	"gamed/internal/cli"
	"gamed/internal/show/showfile"
)

// importResult is what the host's page learns about a file of questions.
type importResult struct {
	Show     json.RawMessage `json:"show"`
	Defaults json.RawMessage `json:"defaults"` // the options that differ from these come from the file
	Warnings []string        `json:"warnings,omitempty"`
	Error    string          `json:"error,omitempty"`
	Table    [][]string      `json:"table,omitempty"` // its first rows, if the host has to choose the columns

	Doubt *showfile.ReadingError `json:"doubt,omitempty"` // if the host has to choose how to read the correct answers
}

// serveImport reads the questions of an uploaded file. It needs no token: only the host who uploaded the file knows its id.
func (s *site) serveImport(w http.ResponseWriter, r *http.Request) {
	id := r.PathValue("id")
	err := s.readInTurn(r, func() error { // check the id first, so that a stranger cannot occupy the import slot
		_, _, err := s.readChunk(r.Context(), id, 0, false)
		return err
	})
	if err == nil {
		err = s.imports.Acquire(r.Context(), 1)
	}
	if err != nil {
		writeReadError(w, err)
		return
	}
	defer s.imports.Release(1)

	content, err := s.readFile(r.Context(), id, false)
	if err != nil {
		writeReadError(w, err)
		return
	}

	query := r.URL.Query()
	defaults := showfile.Defaults{IsForHall: true, Columns: query["column"], HasHeadings: query.Has("headings")}
	defaults.Seconds, _ = strconv.ParseFloat(query.Get("seconds"), 64) // 0 without one
	defaults.Draw, _ = strconv.Atoi(query.Get("draw"))
	if reading := showfile.Reading(query.Get("answers")); reading.IsValid() {
		defaults.Reading = reading
	}
	show, warnings, err := defaults.Parse(content, strings.ToLower(path.Ext(query.Get("name"))))
	result := importResult{Show: cli.JSONOf(show.Payload()), Defaults: cli.JSONOf(defaults.NewShow().Payload())}
	for _, warning := range warnings {
		result.Warnings = append(result.Warnings, warning.String())
	}
	if err != nil {
		result.Error = err.Error()
	}
	result.Doubt, _ = errors.AsType[*showfile.ReadingError](err)
	if unknown, ok := errors.AsType[*showfile.UnknownTableError](err); ok {
		result.Table = unknown.Rows
	}

	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(result) // an error means that the client is gone
}
