// Package poison keeps a handler that has killed one node from killing the next. Go cannot recover from a stack overflow, an endless
// loop or os.Exit, and a failover would carry the fatal message to the new owner.
//
//	breadcrumb   while a handler runs, a slot in shared memory names it and its entity; see Guard.Enter
//	witness      reads the breadcrumbs: the Guard for an endless loop, the reporter process when the node dies, or the node's next process
//	mark         the witness's verdict on whether that handler may run in that entity. All nodes have all marks, and Guard.Enter obeys them
//
// Marks are not part of an entity's state, because a dying node cannot commit. They form a small set in which the later mark wins, so
// they may arrive twice and in any order. See docs/adr/0134.
package poison
