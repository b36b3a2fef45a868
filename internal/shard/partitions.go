//go:build !fewpartitions

package shard

// Partitions is the number of slices of the key space. It is the same for every cluster and must never change.
const Partitions = 1021
