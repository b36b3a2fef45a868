package cli

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

// hostile is a text that a player or a node may use as its name. It sets a terminal's title, changes colours and the direction of
// writing, and starts new cells and rows.
const hostile = "\x1b]0;owned\x07\u009b31m\u202eevil\tcell\nFORGED\r\x7f"

// spoil replaces every text in v by hostile.
func spoil(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		spoil(v.Elem())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		spoil(v.Index(0))
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			return
		}
		for i := range v.NumField() {
			if v.Type().Field(i).Name != "Cursor" { // an empty cursor marks the last page
				spoil(v.Field(i))
			}
		}
	case reflect.String:
		v.SetString(hostile)
	case reflect.Float64:
		v.SetFloat(1)
	}
}

// No string from a node can inject terminal control characters or forged lines into a command's output.
func TestOutput_EscapesControlCharacters(t *testing.T) {
	answers := map[string]any{"/readyz": &admin.Readiness{}, "/api/v1/members": &[]admin.Member{}, "/api/v1/table": &admin.Table{},
		"/api/v1/locate":  &admin.Location{},
		"/api/v1/players": &admin.PlayersPage{}, "/api/v1/players/x": &admin.Player{}, "/api/v1/events": &[]admin.Event{},
		"/api/v1/events/stream": &admin.Event{},
		"/api/v1/stats/stream":  &admin.Stats{}, "/api/v1/limits": &[]admin.Limit{},
		"/api/v1/supervision": &admin.Supervision{}, "/api/v1/deadletters": &admin.DeadLettersPage{}}

	for _, v := range answers {
		spoil(reflect.ValueOf(v).Elem())
	}

	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v, ok := answers[r.URL.Path]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
			v = admin.Failure{Error: hostile, Hint: hostile}
		}
		b, err := json.Marshal(v)
		if err != nil {
			t.Error(err)
		}
		if strings.HasSuffix(r.URL.Path, "/stream") {
			b = []byte("data: " + string(b) + "\n\ndata: " + string(b) + "\n\n")
		}
		_, _ = w.Write(b)
	}))
	defer node.Close()
	for _, line := range []string{"members", "table", "table --all", "locate player/x", "players", "player x", "player none", "events",
		"events --watch", "top --count 1",
		"player show x", "supervision", "deadletters", "check", "health", "version --admin", "kick x"} {
		for _, form := range []string{"text", "json"} {
			args := append(strings.Fields(strings.TrimSuffix(line, " --admin")), "--admin", strings.TrimPrefix(node.URL, "http://"))
			if line != "kick x" {
				args = append(args, "--output", form)
			}

			tm := newTerminal()
			tm.run(args...)
			out := tm.out.String() + tm.err.String()
			if !strings.Contains(out, "evil") {
				t.Errorf("%s: output is missing the printable part of the string: %q", args, out)
			}
			if i := strings.IndexFunc(out, func(r rune) bool { return r != '\n' && cmdkit.IsTerminalControl(r) }); i >= 0 {
				t.Errorf("%s: control character %q in %q", args, out[i:i+1], out)
			}
			if strings.Contains(out, "\nFORGED") {
				t.Errorf("%s: output has a forged line: %q", args, out)
			}
		}
	}
}
