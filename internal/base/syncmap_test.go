package base

import (
	"sync"
	"testing"
)

func TestMapKeepsConcurrentFirstStores(t *testing.T) {
	var m Map
	var stores sync.WaitGroup
	for i := range 8 {
		stores.Go(func() { m.Store(i, -i) })
	}
	stores.Wait()
	for i := range 8 {
		if got, ok := m.Load(i); !ok || got != -i {
			t.Errorf("Load(%d) = %v, %v", i, got, ok)
		}
	}
}

func TestMapLoadDoesNotAllocate(t *testing.T) {
	var m Map
	name := t.Name()
	m.Store(name, 1)
	if allocs := testing.AllocsPerRun(10, func() { m.Load(name) }); allocs != 0 {
		t.Errorf("%v allocations, want 0", allocs)
	}
}
