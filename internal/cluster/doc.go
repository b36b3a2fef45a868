// Package cluster makes this process a member of a cluster of gamed nodes.
//
// It does so in three steps. It discovers the other nodes by gossip (memberlist). It maintains links to all of them (package mesh). Over
// these links the nodes replicate a Raft log of tables, which assign each partition to its owner (package consensus).
//
//	c, err := cluster.New(cluster.Options{Name: "gamed-1", Cluster: "prod", MeshAddr: ":7301", GossipAddr: ":7302",
//		Join: []string{"gamed-2:7302"}, Receive: receive, OnTable: install, OnEvent: record})
//	go c.Run(ctx)
//	ok, reasons := c.Ready() // false until this node is in the table
//	err = c.Send(other, &e)  // to another node; its Receive gets e
//	err = c.Leave(ctx)       // move all partitions away and leave; then cancel ctx
//
// # Three sources of membership information
//
//   - Gossip finds nodes, and suspects that nodes are dead.
//   - The mesh knows which nodes can be reached.
//   - Only consensus moves partitions. A node is in the table when Raft's leader has a working link to it.
//
// memberlist's types are not exposed outside this package.
//
// # Goroutines
//
// Run starts and stops all goroutines. One of them, the event loop, owns the state: the known members and the consensus machine. The others
// report to it through the inbox: memberlist's callbacks, which run under memberlist's lock, and the readers of the mesh. The inbox keeps
// only the latest report of each kind for each node. So it never blocks, and never grows beyond the number of nodes.
//
// The loop publishes immutable views. Table, Members and Ready read them from any goroutine without a lock. The loop calls OnEvent, and its
// installer calls OnTable. The mesh's reader of a peer and lane calls Receive. None of these callbacks may block.
//
// # Identity
//
// A node is identified by its name and its boot id, a random number that is new at each start. Its name in gossip contains both, because
// memberlist does not report a quick restart under the same name. Its id in Raft belongs to its data directory, if it has one.
//
//   - Two live nodes have the same name: the one that started later exits with ErrDuplicate.
//   - The cluster already has a newer process of this node, for example after a long pause: this one exits with ErrReplaced.
//
// Gossip is a hint, never a proof: any process that has the gossip key can claim anything about any node. So a node exits only because of
// what it learns over the mesh, where the peer presents a certificate. For a node that has a link, gossip can change only whether it has
// served and whether it is draining.
//
// # Simulation
//
// Tests named Sim run whole clusters of real nodes, with the real memberlist and mesh, in synctest bubbles. The network is simulated in
// memory (simnet_test.go, simconn_test.go). Options.network substitutes it for the real network.
//
// # Debugging
//
// Ready explains why a node does not serve. The gamed_cluster_* metrics show the table's term and the members by state. The log has a line
// for every table, and for every member that joins, leaves or is rejected. Cut and Kill simulate faults.
package cluster
