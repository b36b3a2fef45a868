package admin

import (
	"fmt"
	"time"
)

// Account describes the status of a player's account.
type Account struct {
	Player   string    `json:"player"`             // the name that games see. For a linked account it is the former guest's name
	Account  string    `json:"account,omitempty"`  // the account that is linked to Player
	Status   string    `json:"status"`             // active, linking, erasing or erased
	ErasedAt time.Time `json:"erased_at,omitzero"` // tokens that were issued up to then are rejected
	Ban      *Ban      `json:"ban,omitempty"`
}

// Ban keeps a player from logging in.
type Ban struct {
	Reason string    `json:"reason" required:"true"` // the player sees it; 1 to 200 bytes
	Until  time.Time `json:"until,omitzero"`         // without it, the ban does not expire
}

// Link has the tokens of a guest and of an account. Without authentication, names serve as tokens.
type Link struct {
	Guest   string `json:"guest" required:"true"`
	Account string `json:"account" required:"true"`
}

// BanRequest is the request of [BanPlayer].
type BanRequest struct {
	Player string `path:"id"`
	Body   Ban    `hint:"send {\"reason\": TEXT, \"until\": \"2030-01-31T12:00:00Z\"}; until is optional"`
}

func (r BanRequest) describeForAudit(Done) (target string, details []any) {
	return r.Player, []any{"reason", fmt.Sprintf("%.200s", r.Body.Reason), "until", r.Body.Until}
}

// LinkRequest is the request of [LinkGuest].
type LinkRequest struct {
	Body Link `hint:"send {\"guest\": TOKEN, \"account\": TOKEN}"`
}

func (LinkRequest) describeForAudit(linked Account) (target string, details []any) {
	return linked.Player, []any{"account", linked.Account}
}

var (
	_ auditedRequest[Done]    = BanRequest{}
	_ auditedRequest[Account] = LinkRequest{}
)
