package sched

import (
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"
)

// Range iterates over a map in random order, as a range statement does: it skips entries that are deleted meanwhile, and may skip new
// ones. It allocates only in a simulation. There it panics unless the keys are strings, integers, structs of those, or implement
// [fmt.Stringer] with distinct results. Pointers need that method, since addresses differ between runs.
func Range[M ~map[K]V, K comparable, V any](m M) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if installed != nil && len(m) > 0 {
			rangeShuffled(m, yield)
			return
		}

		for key, value := range m {
			if !yield(key, value) {
				return
			}
		}
	}
}

// Keys is [Range] for the keys alone.
func Keys[M ~map[K]V, K comparable, V any](m M) iter.Seq[K] {
	return func(yield func(K) bool) { Range(m)(func(key K, _ V) bool { return yield(key) }) }
}

// Values is [Range] for the values alone.
func Values[M ~map[K]V, K comparable, V any](m M) iter.Seq[V] {
	return func(yield func(V) bool) { Range(m)(func(_ K, value V) bool { return yield(value) }) }
}

func rangeShuffled[K comparable, V any](m map[K]V, yield func(K, V) bool) {
	keys := make([]*K, 0, len(m))
	for key := range m {
		keys = append(keys, &key)
	}
	slices.SortFunc(keys, func(a, b *K) int { return compare(reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()) })
	installed.Rand().Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })

	for _, key := range keys {
		if value, exists := m[*key]; exists && !yield(*key, value) {
			return
		}
	}
}

func compare(a, b reflect.Value) (order int) {
	switch {
	case a.Kind() == reflect.String:
		return cmp.Compare(a.String(), b.String())
	case a.CanInt():
		return cmp.Compare(a.Int(), b.Int())
	case a.CanUint():
		return cmp.Compare(a.Uint(), b.Uint())
	case a.CanInterface() && a.Type().Implements(reflect.TypeFor[fmt.Stringer]()):
		return cmp.Compare(a.Interface().(fmt.Stringer).String(), b.Interface().(fmt.Stringer).String())
	case a.Kind() == reflect.Struct:
		for i := 0; i < a.NumField() && order == 0; i++ {
			order = compare(a.Field(i), b.Field(i))
		}
		return order
	}
	panic(fmt.Sprintf("sched: cannot order map keys that contain %v: give the key a String method", a.Type()))
}
