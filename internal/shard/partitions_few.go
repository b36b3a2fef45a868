//go:build fewpartitions

package shard

// Partitions is small for the simulator. Its few entities then share partitions, as those of a real cluster do, and a table costs little.
// Package node does not compile with this number, so no server can have it.
const Partitions = 17
