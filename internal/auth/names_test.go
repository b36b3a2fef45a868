package auth

import (
	"strings"
	"testing"
)

func TestLogins_Candidates(t *testing.T) {
	open := Logins{AnyName: true}
	own := Logins{OwnTokens: true}
	service := Logins{Service: true}
	all := Logins{OwnTokens: true, Service: true, Guests: true}
	hashed := PlayerOf("auth0|123")
	guest, _, _ := OpenKeyring("a").NewGuest()
	for _, c := range []struct {
		logins     Logins
		text, want string
		isCertain  bool
	}{
		{open, "ann", "ann", true},
		{open, "auth0|123", "", false},
		{own, "user=ann", "ann", true},
		{own, "auth0|123", hashed, true},
		{own, "player/ann", PlayerOf("player/ann"), false},
		{own, "ann\r", PlayerOf("ann\r"), false},
		{own, "/host#eyJh.eyJz.c2ln", PlayerOf("/host#eyJh.eyJz.c2ln"), false},
		{service, "user=player/7", PlayerOf("player/7"), true},
		{service, "ann", "id.ann", true},
		{service, "id.ann", "id.ann", true},
		{service, hashed, hashed, true},
		{service, "user=id.ann", "id.id.ann", true},
		{service, "user=", "", false},
		{service, "name=ann", "ann", false},
		{service, "id.auth0|123", PlayerOf("id.auth0|123"), false},
		{service, guest, guest + " id." + guest, false},
		{all, guest, guest, true},
		{all, "ann", "ann id.ann", false},
		{all, "name=ann", "ann", true},
		{all, "auth0|123", hashed, true},
	} {
		if got, isCertain := c.logins.Candidates(c.text); strings.Join(got, " ") != c.want || isCertain != c.isCertain {
			t.Errorf("%+v: Candidates(%q) = %q, %v, want %q, %v", c.logins, c.text, got, isCertain, c.want, c.isCertain)
		}
	}
}
