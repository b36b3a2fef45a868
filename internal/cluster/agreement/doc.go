// Package agreement lets the nodes of a cluster agree on one table. It decides which nodes are members, which node makes the next table,
// and which table each node installs.
//
// The package is a pure step machine: events go in, actions come out. It has no goroutine, no clock and no I/O, so tests can run it under a
// seeded simulator. Only one goroutine at a time may use a Machine.
//
//	m := agreement.New(agreement.Config{Self: self, Copies: 1})
//	for _, a := range m.Step(now, agreement.LinkUp{ID: other}) { // the mesh has a link to another node
//		do(a) // Install: use this table. Send, Fetch: talk to a node. Lease: act as an owner until then
//	}
//	wait := m.Wake() // call Step with a Tick after this time at the latest
//
// # Rules
//
//   - Coordinator: the nodes of a table stand in the order of their seniority. The first one that is not gone is the coordinator. Only the
//     coordinator makes the next table. Its term is one higher than every term that the coordinator has heard of.
//   - Newer tables: a table replaces another one only if its (term, coordinator) is larger. A node that hears of such a table fetches it
//     before it makes one itself.
//   - Lineage: a table names the tables that it follows. A node that serves accepts only a table that lists it as a member. That table must
//     also follow the node's own one, or absorb the node's side of a split.
//   - Healing a split: when two sides meet, the coordinator of the larger side makes one table of both. Until that table comes, the
//     smaller side goes on with its own.
//   - The next owner is always a copy: when neither the owner nor a copy can be reached, the partition has no owner. That lasts until one
//     of them comes back in the same life, or until every node that had it is known to be dead.
//   - Membership: a node enters the table only with a working mesh link to the coordinator. It leaves the table when it says so, or when it
//     is gone (see the method gone). Suppose that our link to a node is down, but another member still has one. Then the node is not gone:
//     one dead link between two live nodes moves nothing.
//   - Repair first: after a crash the next table only repairs. A lost partition goes to a copy, and nothing else moves. A later table
//     moves partitions to where placement wants them.
//   - Flapping nodes: a node that was lost may come back at once, because it may have the only state of a partition, and players.
//   - No balancing in doubt: while a node comes and goes, partitions are moved for balance at most once a minute. They are not moved either
//     while a member is silent and no other member has a link to it: then this node itself may be cut off.
//   - Fencing: each partition has its own term, the fencing token. It becomes the table's term whenever the owner changes. It grows for all
//     partitions at once when a node knows a token that contradicts the table, for example after a split.
//   - First table: before the first table there is no seniority. Of the nodes that are linked, the one with the lowest name makes it. Under
//     quorum all future members have to agree first: see founding.go.
//   - Pauses: a gap between two steps means that this process was paused. It then considers no node gone until it has listened again. It
//     has no lease until the other nodes have confirmed that its table still holds.
//   - Quorum: a table is installed when a majority of the previous table's members has accepted it: see Vote. A lease needs answers from a
//     majority of the table's members within 3 s. A table may leave out a node that is still alive. Such a table is in force only when that
//     node's lease has surely ended. docs/adr/0010 explains why the lease waits, and not the table.
package agreement
