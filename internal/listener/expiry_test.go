package listener

import (
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/part"
	"gamed/protocol"
)

func TestExpiredToken_CallsForAnHourAtMost(t *testing.T) {
	for _, c := range []struct {
		role    string
		overdue time.Duration
		want    bool
	}{
		{role: "", overdue: 50 * time.Minute, want: true},
		{role: "", overdue: time.Hour, want: false},
		{role: "host", overdue: 0, want: false},
		{role: part.GuestRole, overdue: 2 * time.Hour, want: true},
	} {
		token := Identity{Role: c.role, ExpiresAt: time.Now().Add(-auth.Skew - c.overdue).Unix()}
		if got := token.mayCall(); got != c.want {
			t.Errorf("role %q, %v after the expiry: mayCall = %t, want %t", c.role, c.overdue, got, c.want)
		}
	}
}

// A program's own check may accept an expired token. Such a token must not link or erase either.
func TestVerifyToken_RejectsExpiredTokenUnlessGuest(t *testing.T) {
	s := &Server{opt: Options{Authenticate: func(role string) (Identity, protocol.Code, error) {
		return Identity{Player: "ann", Role: role, ExpiresAt: 1}, protocol.CodeOK, nil
	}}}
	for role, want := range map[string]protocol.Code{"host": protocol.CodeExpiredToken, "guest": protocol.CodeOK} {
		if _, code, err := s.VerifyToken(t.Context(), role); code != want || (err == nil) != (want == protocol.CodeOK) {
			t.Errorf("role %s: VerifyToken = %s, %v, want %s", role, code, err, want)
		}
	}
}
