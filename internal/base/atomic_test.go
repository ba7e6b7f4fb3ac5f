package base

import "testing"

func TestAtomic(t *testing.T) {
	var a Atomic[*int]
	if got := a.Load(); got != nil {
		t.Errorf("the zero value has %p", got)
	}
	pointers := []*int{nil, new(1), new(2), nil}
	allocs := testing.AllocsPerRun(10, func() {
		for _, p := range pointers {
			a.Store(p)
			if got := a.Load(); got != p {
				t.Errorf("Load = %p, want %p", got, p)
			}
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations, want 0", allocs)
	}
}
