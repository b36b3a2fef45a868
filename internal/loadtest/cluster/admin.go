package cluster

import (
	"context"
	"fmt"

	"gamed/internal/admin"
)

// Locate returns the node that owns a key, such as "trivia/friday", and the node that has its first copy.
func (n *Nodes) Locate(ctx context.Context, key string) (owner, copyNode string, err error) {
	alive := n.Alive()
	if len(alive) == 0 {
		return "", "", fmt.Errorf("locate %s: no node is running", key)
	}
	at, err := admin.Locate.Call(ctx, n.Admin(alive[0]), admin.LocateQuery{Key: key})
	if len(at.Copies) > 0 {
		copyNode = at.Copies[0]
	}
	return at.Owner, copyNode, err
}

// Admin returns a client of a node's admin port. If the node has never run, its requests fail.
func (n *Nodes) Admin(node string) *admin.Client {
	if p := n.Process(node); p != nil {
		return p.Client("")
	}
	return &admin.Client{}
}
