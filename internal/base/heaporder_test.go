package base

import (
	"math/rand/v2"
	"slices"
	"sort"
	"testing"
)

func TestHeapOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for n := range 40 {
		h := make(sort.IntSlice, n)
		for i := 1; i < n; i++ {
			h[i] = h[(i-1)/2] + random.IntN(9)
		}
		var got []int
		for i := range HeapOrder(h) {
			got = append(got, h[i])
		}
		if want := slices.Sorted(slices.Values(h)); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}
