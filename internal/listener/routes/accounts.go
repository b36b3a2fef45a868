package routes

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"gamed/protocol"
)

// Accounts handles players' requests to link or erase their own accounts. Both methods verify the tokens, are idempotent, and block until
// the change is durable. Only the text of a [*Rejection] reaches the client.
type Accounts interface {
	LinkGuest(ctx context.Context, guestToken, accountToken string) (player string, err error)
	EraseSelf(ctx context.Context, token string) (player string, err error)
}

type accountResponse struct {
	Player    string `json:"player"`
	KeepLogin bool   `json:"keep_login,omitempty"` // there is no authentication, so the account has no token to log in with
}

// Rejection is an error of Accounts, and the body of the response.
type Rejection struct {
	Code    protocol.Code `json:"code"`
	Message string        `json:"message"`
}

func (r *Rejection) Error() string { return r.Message }

func (r *Rejection) httpStatus() int {
	switch {
	case r.Code == protocol.CodeRateLimited:
		return http.StatusTooManyRequests
	case r.Code.Class() == protocol.ClassRetry:
		return http.StatusServiceUnavailable
	case r.Code == protocol.CodeConflict:
		return http.StatusConflict
	case r.Code == protocol.CodeInvalid:
		return http.StatusBadRequest
	}
	return http.StatusForbidden
}

const (
	linkPath  = "/account/link"
	erasePath = "/account/erase"

	accountTimeout = 5 * time.Second // after this timeout the client gets unavailable and retries
)

// serveAccountRequest handles linkPath and erasePath.
func (s *server) serveAccountRequest(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodOptions {
		servePreflight(w, r, "POST, OPTIONS")
		return
	}

	player, err := s.runAccountRequest(r)
	if err == nil {
		writeJSON(w, accountResponse{Player: player, KeepLogin: s.opt.AcceptsNames})
		return
	}

	rejection, isPublic := errors.AsType[*Rejection](err)
	if !isPublic {
		s.opt.Log.Warn("account", "cannot link or erase a player", "err", err)
		rejection = &Rejection{Code: protocol.CodeUnavailable, Message: "the outcome is not known yet: try again"}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(rejection.httpStatus())
	writeJSON(w, rejection)
}

func (s *server) runAccountRequest(r *http.Request) (player string, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), accountTimeout)
	defer cancel()

	var in struct{ Guest, Account, Token string }
	switch client := s.opt.ClientOf(r); {
	case s.opt.Accounts == nil:
		return "", &Rejection{Code: protocol.CodeForbidden, Message: "this server has no accounts"}
	case !client.IsOriginAllowed():
		return "", &Rejection{Code: protocol.CodeForbidden, Message: client.ReportOrigin()}
	case r.Method != http.MethodPost || json.NewDecoder(r.Body).Decode(&in) != nil:
		return "", &Rejection{Code: protocol.CodeInvalid, Message: `POST the JSON {"guest", "account"} to link, or {"token"} to erase`}
	case !client.AllowRequest(): // each request may cause durable writes
		return "", &Rejection{Code: protocol.CodeRateLimited, Message: "too many requests come from your address: try again in a second"}
	case strings.HasSuffix(r.URL.Path, linkPath):
		return s.opt.Accounts.LinkGuest(ctx, in.Guest, in.Account)
	}
	return s.opt.Accounts.EraseSelf(ctx, in.Token)
}
