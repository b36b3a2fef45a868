package node

import "gamed/internal/shard"

// This line fails to compile with the build tag fewpartitions, which is only for test/sim. A server with another number of partitions
// would look for each stored entity in the wrong one.
var _ [1021]struct{} = [shard.Partitions]struct{}{}
