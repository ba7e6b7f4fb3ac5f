package base

import (
	"cmp"
	"iter"
	"slices"
	"sort"
)

// Package slices has its whole algorithm compiled for each type of element, in each package that
// sorts. These functions give the same order through package sort, which is compiled once. They
// allocate and are somewhat slower, so the fast path uses package slices.

// SortFunc is slices.SortFunc.
func SortFunc[T any](s []T, compare func(a, b T) int) {
	sort.Slice(s, func(i, j int) bool { return compare(s[i], s[j]) < 0 })
}

// SortStableFunc is slices.SortStableFunc.
func SortStableFunc[T any](s []T, compare func(a, b T) int) {
	sort.SliceStable(s, func(i, j int) bool { return compare(s[i], s[j]) < 0 })
}

// SortedFunc is slices.SortedFunc.
func SortedFunc[T any](seq iter.Seq[T], compare func(a, b T) int) []T {
	s := slices.Collect(seq)
	SortFunc(s, compare)
	return s
}

// SortedKeys returns the keys of m in ascending order, and nil if m is empty.
func SortedKeys[K cmp.Ordered, V any](m map[K]V) (keys []K) {
	for key := range m {
		keys = append(keys, key)
	}
	sort.Slice(keys, func(i, j int) bool { return keys[i] < keys[j] })
	return keys
}
