package base

import "sync"

// A Map is a sync.Map whose type importers do not see. A field of type sync.Map makes each package
// that can reach it compile a hundred generic functions again. The zero Map is empty and ready.
type Map struct {
	once  sync.Once
	inner any // *sync.Map
}

// syncMap is no method, because importers also see the signatures of methods.
func syncMap(m *Map) *sync.Map {
	m.once.Do(func() { m.inner = new(sync.Map) })
	return m.inner.(*sync.Map)
}

// These are the methods of sync.Map.

func (m *Map) Load(key any) (any, bool)               { return syncMap(m).Load(key) }
func (m *Map) Store(key, value any)                   { syncMap(m).Store(key, value) }
func (m *Map) Delete(key any)                         { syncMap(m).Delete(key) }
func (m *Map) Swap(key, value any) (any, bool)        { return syncMap(m).Swap(key, value) }
func (m *Map) LoadOrStore(key, value any) (any, bool) { return syncMap(m).LoadOrStore(key, value) }
func (m *Map) LoadAndDelete(key any) (any, bool)      { return syncMap(m).LoadAndDelete(key) }
func (m *Map) CompareAndDelete(key, old any) bool     { return syncMap(m).CompareAndDelete(key, old) }
func (m *Map) CompareAndSwap(key, old, next any) bool {
	return syncMap(m).CompareAndSwap(key, old, next)
}
func (m *Map) Range(f func(key, value any) bool) { syncMap(m).Range(f) }
