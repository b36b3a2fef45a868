package admin

import (
	"context"
	"fmt"
)

// Role says what the holder of a token may do. Each role from Viewer on includes the ones before it, but only Admin includes Backend.
type Role uint8

// The roles.
const (
	Nobody   Role = iota // no token, or an unknown one
	Backend              // send messages to games, and nothing else
	Viewer               // read
	Operator             // also drain nodes, kick players, close rooms, and read what games have stored
	Admin                // also take profiles and backups, erase players, and drop dead letters
	roles
)

var roleNames = [roles]string{"nobody", "backend", "viewer", "operator", "admin"}

func (r Role) String() string {
	if r < roles {
		return roleNames[r]
	}
	return "unknown"
}

func (r Role) includes(other Role) bool {
	if other == Backend { // a message can grant money, which an operator may not
		return r == Backend || r == Admin
	}
	return r >= other
}

// ParseRole returns the role with this name, as it is written in the file of tokens.
func ParseRole(name string) (Role, error) {
	for r := Backend; r < roles; r++ {
		if roleNames[r] == name {
			return r, nil
		}
	}
	return Nobody, fmt.Errorf("role %q: want viewer, operator, admin or backend", name)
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
