// Package consensus replicates a cluster's partition tables in a Raft log (go.etcd.io/raft/v3). It decides which nodes are members, which
// of them vote, and which hold each partition. It enforces rules 3, 4, 6 and 7 of docs/how-it-works/architecture.md.
//
// The package is a state machine: events go in, and actions come out for the caller to execute. It has no goroutine, no clock
// and no I/O, so the simulator runs it too. Only one goroutine at a time may use a Machine.
//
//	m, err := consensus.New(consensus.Config{Self: self, Name: "live", Log: savedLog})
//	for _, a := range m.Step(now, consensus.LinkUp{ID: other}) { // the mesh has a link to another node
//		do(a) // Install: use this table. Send: talk to a node. Save: write the log. Lease: act as an owner until then
//	}
//	m.Step(later, consensus.Tick{}) // after m.NextTickIn() at the latest
//
// # Files
//
//   - raft.go: the log. Each entry is a whole table, so a snapshot is just the last table.
//   - peer.go, lease.go: who is alive, and for how long this node may act.
//   - members.go, plan.go: the leader plans the next table.
//   - founding.go: how a node joins or bootstraps a cluster, and how a cluster without a majority is recovered.
//   - claim.go: a database belongs to one cluster.
package consensus
