package admin

import (
	"context"
	"fmt"
)

// Role says what the holder of a token may do. Each role includes the ones before it.
type Role uint8

// The roles.
const (
	Nobody   Role = iota // no token, or an unknown one
	Viewer               // read
	Operator             // also drain nodes, kick players, close rooms, and read what games have stored
	Admin                // also take profiles and backups, erase players, and drop dead letters
	roles
)

var roleNames = [roles]string{"nobody", "viewer", "operator", "admin"}

func (r Role) String() string {
	if r < roles {
		return roleNames[r]
	}
	return "unknown"
}

// ParseRole returns the role with this name, as it is written in the file of tokens.
func ParseRole(name string) (Role, error) {
	for r := Viewer; r < roles; r++ {
		if roleNames[r] == name {
			return r, nil
		}
	}
	return Nobody, fmt.Errorf("role %q: want viewer, operator or admin", name)
}

// Bearer is the holder of a token. The zero value stands for a request without a known token.
type Bearer struct {
	Name string // for the log of changes
	Role Role
}

type bearerKey struct{}

// bearer returns the holder of the token of a request that was allowed.
func bearer(ctx context.Context) Bearer {
	who, _ := ctx.Value(bearerKey{}).(Bearer)
	return who
}
