package admin

import (
	"cmp"
	"strings"
)

// Role says what the holder of a token may do. It is the role's name in the token file.
type Role string

// The roles.
const (
	Backend  Role = "backend"  // send messages to games, and ask them; link, erase and ban players
	Backup   Role = "backup"   // take backups, and nothing else
	Viewer   Role = "viewer"   // read
	Operator Role = "operator" // also drain nodes, kick, link and ban players, close rooms, and read what games have stored
	Admin    Role = "admin"    // also take profiles and backups, erase players, and drop dead letters
)

func (r Role) String() string { return cmp.Or(string(r), "nobody") }

// includes reports whether r may do what the other role may. Only Admin includes Backend, because a message can grant money,
// and Backup, because a backup has the data of all players.
func (r Role) includes(other Role) bool {
	operatorReads := r == Operator && other == Viewer
	return r == other || r == Admin || operatorReads
}

func joinRoles(roles []Role) string {
	names := make([]string, len(roles))
	for i, role := range roles {
		names[i] = role.String()
	}
	return strings.Join(names, " or ")
}

// Bearer is the holder of a token. The zero value stands for a request without a known token.
type Bearer struct {
	Name string // for the audit log
	Role Role
}

type bearerKey struct{}
