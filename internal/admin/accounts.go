package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// Account describes the status of a player's account.
type Account struct {
	Player   string    `json:"player"`            // the name that games see. For a linked account it is the former guest's name
	Account  string    `json:"account,omitempty"` // the account that is linked to Player
	Status   string    `json:"status"`            // active, linking, erasing or erased
	ErasedAt time.Time `json:"erased_at,omitzero"`
	Ban      *Ban      `json:"ban,omitempty"`
}

// Ban keeps a player from logging in.
type Ban struct {
	Reason string    `json:"reason"`         // the player sees it; 1 to 200 bytes
	Until  time.Time `json:"until,omitzero"` // zero: the ban does not expire
}

// Link has the tokens of a guest and of an account. Without authentication, names serve as tokens.
type Link struct {
	Guest   string `json:"guest"`
	Account string `json:"account"`
}

const linkPath = "/api/v1/link"

func (s *Server) linkPlayer(ctx context.Context, r *http.Request) (any, error) {
	link, err := readBody[Link](r, `send {"guest": TOKEN, "account": TOKEN}`)
	if err != nil {
		return nil, err
	}

	account, err := s.opt.Source.Link(ctx, link)
	r.SetPathValue("id", account.Player)
	s.writeAuditLog(r, "admin change", "link", err, "account", account.Account)
	return account, err
}

func (s *Server) banPlayer(ctx context.Context, r *http.Request) (any, error) {
	ban, err := readBody[Ban](r, `send {"reason": TEXT, "until": "2030-01-31T12:00:00Z"}; until is optional`)
	if err != nil {
		return nil, err
	}

	err = s.opt.Source.Ban(ctx, r.PathValue("id"), ban)
	s.writeAuditLog(r, "admin change", "ban", err, "reason", fmt.Sprintf("%.200s", ban.Reason), "until", ban.Until)
	return Done{Action: "ban", Target: r.PathValue("id")}, err
}

func (s *Server) readAccount(ctx context.Context, r *http.Request) (any, error) {
	account, err := s.opt.Source.Account(ctx, r.PathValue("id"))
	s.writeAuditLog(r, "admin read", "account", err)
	return account, err
}

// readBody rejects unknown fields. With a misspelt "until", a ban would last forever.
func readBody[T any](r *http.Request, hint string) (body T, err error) {
	in := json.NewDecoder(r.Body)
	in.DisallowUnknownFields()
	if err := in.Decode(&body); err != nil {
		return body, hintedError{error: fmt.Errorf("%w: the body: %w", ErrInvalid, err), hint: hint}
	}
	return body, nil
}
