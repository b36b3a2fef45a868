package listener

import (
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/part"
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
