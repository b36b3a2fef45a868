package shard

import (
	"math/bits"
	"slices"
)

// PartSet is a set of partitions, as a bitmap. The zero value is the empty set.
type PartSet [(Partitions + 7) / 8]byte

// Add adds a partition.
func (s *PartSet) Add(part uint16) { s[part/8] |= 1 << (part % 8) }

// Remove removes a partition.
func (s *PartSet) Remove(part uint16) { s[part/8] &^= 1 << (part % 8) }

// Has reports whether the set contains a partition. It returns false for numbers that are no partition.
func (s *PartSet) Has(part uint16) bool { return part < Partitions && s[part/8]&(1<<(part%8)) != 0 }

// AddAll adds all partitions of another set.
func (s *PartSet) AddAll(o *PartSet) {
	for i := range s {
		s[i] |= o[i]
	}
}

// Len returns the number of partitions in the set.
func (s PartSet) Len() int { return len(slices.Collect(s.All)) }

// Empty reports whether the set is empty.
func (s *PartSet) Empty() bool { return *s == PartSet{} }

// All yields the partitions of the set, in order.
func (s *PartSet) All(yield func(part uint16) bool) {
	for i, eight := range s {
		for ; eight != 0; eight &= eight - 1 {
			if part := uint16(8*i + bits.TrailingZeros8(eight)); part < Partitions && !yield(part) {
				return
			}
		}
	}
}

// Overlaps reports whether both sets have a partition in common.
func (s *PartSet) Overlaps(o *PartSet) bool {
	for i := range s {
		if s[i]&o[i] != 0 {
			return true
		}
	}
	return false
}
