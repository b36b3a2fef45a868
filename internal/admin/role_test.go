package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"gamed/internal/auth"
)

// crew returns the holders of the tests' tokens.
func crew(token string) (Bearer, bool) {
	b, ok := map[string]Bearer{"watch": {"vera", Viewer}, "operate": {"otto", Operator}, "s3cret": {"ada", Admin},
		"shop": {"bea", Backend}, "nightly": {"cron", Backup}}[token]
	return b, ok
}

// memo is a log buffer that is safe for concurrent use.
type memo struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (m *memo) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.b.Write(p)
}

func (m *memo) String() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.b.String()
}

// TestRoles checks each role's permissions on a non-loopback address. The audit log records who made each change.
func TestRoles(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	log := &memo{}
	f := &fake{ready: true}
	start(t, f, func(o *Options) { o.Listener, o.Who, o.Log = beyond{ln}, crew, slog.New(slog.NewTextHandler(log, nil)) })

	url := "http://" + ln.Addr().String()
	for _, tc := range []struct {
		token                                  string
		look, change, profile, health, deliver int
	}{
		{"", 401, 401, 401, 200, 401},
		{"wrong", 401, 401, 401, 200, 401},
		{"watch", 200, 403, 403, 200, 403},
		{"operate", 200, 202, 403, 200, 403},
		{"s3cret", 200, 202, 200, 200, 400}, // the request has no key
		{"shop", 403, 403, 403, 200, 400},
		{"nightly", 403, 403, 403, 200, 403},
	} {
		for _, ask := range []struct {
			method, path string
			want         int
		}{{"GET", "/api/v1/members", tc.look}, {"POST", "/api/v1/nodes/a/drain", tc.change}, {"GET", "/debug/pprof/symbol", tc.profile}, {"GET",
			"/livez", tc.health}, {"POST", "/api/v1/deliver", tc.deliver}} {
			if got, body := do(t, ask.method, url+ask.path, "Authorization", "Bearer "+tc.token); got != ask.want {
				t.Errorf("%q %s %s: %d %s, want %d", tc.token, ask.method, ask.path, got, body, ask.want)
			}
		}
	}

	if len(f.done) != 2 {
		t.Errorf("executed actions = %v, want 2 drains", f.done)
	}

	text := log.String()
	for _, want := range []string{"refused\" audit=true path=/api/v1/nodes/a/drain by=\"\" role=nobody",
		"refused\" audit=true path=/api/v1/nodes/a/drain by=vera role=viewer",
		"change\" audit=true action=drain target=a by=otto role=operator", "change\" audit=true action=drain target=a by=ada role=admin"} {
		if !strings.Contains(text, want) {
			t.Errorf("audit log is missing %s", want)
		}
	}

	for _, token := range []string{"operate", "s3cret", "wrong"} {
		if strings.Contains(text, token+" ") || strings.Contains(text, "Bearer") {
			t.Errorf("log leaks the token %q:\n%s", token, text)
		}
	}

	for range 1000 {
		do(t, "POST", url+"/api/v1/nodes/a/drain", "Authorization", "Bearer x")
	}
	if n := strings.Count(log.String(), "refused"); n > 200 {
		t.Errorf("logged rejections = %d, want at most 200", n)
	}
}

func TestRoleNames(t *testing.T) {
	known := []Role{Viewer, Operator, Admin, Backend, Backup}
	if got, want := fmt.Sprint(known), fmt.Sprint(auth.OperatorRoles); got != want {
		t.Errorf("roles = %s, want %s as in auth.OperatorRoles", got, want)
	}
	for _, unknown := range []Role{"", "nobody", "root", "Admin"} {
		if slices.ContainsFunc(known, unknown.includes) {
			t.Errorf("unknown role %q has permissions, want none", unknown)
		}
	}
}

func (f *fake) Backup(context.Context, io.Writer) error { return nil }
func (f *fake) Erase(context.Context, string) error     { return nil }

func (f *fake) Account(context.Context, string) (Account, error)   { return Account{}, nil }
func (f *fake) Link(context.Context, LinkRequest) (Account, error) { return Account{}, nil }
func (f *fake) Ban(context.Context, BanRequest) error              { return nil }
func (f *fake) Unban(context.Context, string) error                { return nil }

func (f *fake) RoomState(context.Context, RoomStateQuery) (RoomState, error) {
	return RoomState{}, nil
}

func (f *fake) PlayerState(context.Context, PlayerStateQuery) (json.RawMessage, error) {
	return []byte("{}"), nil
}

// A viewer needs no token on loopback. Player data requires one even there, and the audit log records each access.
func TestPlayerData_RequiresRole(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	log := &memo{}
	start(t, &fake{}, func(o *Options) { o.Listener, o.Who, o.Log = ln, crew, slog.New(slog.NewTextHandler(log, nil)) })
	for _, tc := range []struct{ method, path, refused, allowed, logged string }{
		{"GET", "players/ann/state", "watch", "operate", "action=state target=ann by=otto"},
		{"GET", "rooms/chat:a/state", "watch", "operate", "action=state target=chat:a by=otto"},
		{"POST", "players/ann/erase", "operate", "s3cret", "action=erase target=ann by=ada"},
		{"POST", "players/bob/erase", "nightly", "shop", "action=erase target=bob"},
		{"POST", "players/ann/unban", "watch", "shop", "action=unban target=ann"},
		{"GET", "players/ann/account", "watch", "shop", "action=account target=ann"},
		{"GET", "%70layers/bob/%61ccount", "watch", "operate", "action=account target=bob"},
		{"GET", "players/account/state", "shop", "operate", "action=state target=account"},
		{"GET", "backup", "operate", "s3cret", `action=backup target="" by=ada`},
		{"GET", "backup", "shop", "nightly", `action=backup target="" by=cron`},
	} {
		url := "http://" + ln.Addr().String() + "/api/v1/" + tc.path
		without, _ := do(t, tc.method, url)
		refused, _ := do(t, tc.method, url, "Authorization", "Bearer "+tc.refused)
		allowed, _ := do(t, tc.method, url, "Authorization", "Bearer "+tc.allowed)
		if [3]int{without, refused, allowed} != [3]int{401, 403, 200} || !strings.Contains(log.String(), tc.logged) {
			t.Errorf("%s: statuses = %d, %d, %d, want 401, 403, 200 and an audit entry; log:\n%s", tc.path, without, refused, allowed, log)
		}
	}
}

func (f *fake) Deliver(context.Context, DeliverRequest) (Outcome, error) { return Outcome{}, nil }
