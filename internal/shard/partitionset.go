package shard

import (
	"math/bits"
	"slices"
)

// PartitionSet is a set of partitions, as a bitmap. The zero value is the empty set.
type PartitionSet [(Partitions + 7) / 8]byte

// Add adds a partition.
func (s *PartitionSet) Add(partition uint16) { s[partition/8] |= 1 << (partition % 8) }

// Remove removes a partition.
func (s *PartitionSet) Remove(partition uint16) { s[partition/8] &^= 1 << (partition % 8) }

// Has reports whether the set contains a partition. It returns false for an out-of-range number.
func (s *PartitionSet) Has(partition uint16) bool {
	return partition < Partitions && s[partition/8]&(1<<(partition%8)) != 0
}

// AddAll adds all partitions of another set.
func (s *PartitionSet) AddAll(o *PartitionSet) {
	for i := range s {
		s[i] |= o[i]
	}
}

// Len returns the number of partitions in the set.
func (s PartitionSet) Len() int { return len(slices.Collect(s.All)) }

// Empty reports whether the set is empty.
func (s *PartitionSet) Empty() bool { return *s == PartitionSet{} }

// All yields the partitions of the set, in order.
func (s *PartitionSet) All(yield func(partition uint16) bool) {
	for i, eight := range s {
		for ; eight != 0; eight &= eight - 1 {
			if partition := uint16(8*i + bits.TrailingZeros8(eight)); partition < Partitions && !yield(partition) {
				return
			}
		}
	}
}

// Overlaps reports whether both sets have a partition in common.
func (s *PartitionSet) Overlaps(o *PartitionSet) bool {
	for i := range s {
		if s[i]&o[i] != 0 {
			return true
		}
	}
	return false
}
