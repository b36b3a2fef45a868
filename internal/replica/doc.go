// Package replica replicates the state of every entity to several nodes and persists it, so that no crash loses an acknowledged change. It
// enforces rules 1, 2, 4, 6 and 8 of docs/how-it-works/architecture.md.
//
// [Partitions] is a node's share of all state. It is a state machine without a goroutine: tables, messages and ticks go in, messages and
// batches for the store come out. [StoreWriter] does the reads and writes. Each running entity has an [Outbox], which is its interface to
// Partitions:
//
//	o.ToNode(gateway, &reply)  // while the entity handles a message: nothing is sent yet
//	o.Finish(p, key, &change)  // the change goes to the copies and the store; the reply is sent after the commit
//
// # Streams
//
// A partition's owner has a replication stream to each of its followers. These are the copies (in-sync replicas) and the filling node (a
// replica that is still catching up). A stream begins with a comparison:
//
//	owner     versionCheck     the entities in my memory, with their versions
//	follower  snapshotRequest  those that differ here
//	owner     listing          with a file store, to a filling node: the entities on my disk, page by page. The reply is a snapshotRequest
//	owner     update           a snapshot (the whole state) of each requested entity, then every change as it is committed
//	follower  confirmation     the positions that I have applied and persisted
//
// The updates of a stream are numbered. A follower that misses one reports the gap, and the owner starts another stream. So a broken link,
// a full queue and a new owner are all handled in the same way.
//
// # Positions
//
// An owner numbers the changes of a partition. A follower that confirms position 7 has every change up to the seventh. A new owner uses up
// one position for everything that it has inherited. An entity's version is the owner's term and the position of its last change.
//
// # Alarms
//
// An evicted entity that has timers leaves an [Alarm], which the streams replicate too (alarms.go).
//
// # The store
//
// With a file store, each replica writes the changes that it has, and a change counts as persisted when the owner and all copies have it on
// disk. With a database only the owner writes, and only what all copies have. So a new owner never finds a newer state there than its own.
//
// With a file store no single disk is trusted. A partition that no node has in memory first takes the highest version of each entity from
// all replicas (start.go), and an entity that cannot be read is restored from another replica (damage.go).
package replica
