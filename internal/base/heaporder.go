package base

import (
	"container/heap"
	"iter"
	"sort"
)

// HeapOrder yields the indexes of a heap's elements, smallest element first. It does not change
// the heap, and its cost depends only on how many are taken.
func HeapOrder(h sort.Interface) iter.Seq[int] {
	return func(yield func(int) bool) {
		for f := (&frontier{of: h, indexes: []int{0}}); h.Len() > 0 && len(f.indexes) > 0; {
			i := f.indexes[0]
			if !yield(i) {
				return
			}
			heap.Pop(f)
			for child := 2*i + 1; child <= 2*i+2 && child < h.Len(); child++ {
				heap.Push(f, child)
			}
		}
	}
}

// A frontier is a heap of the indexes whose parents have been yielded.
type frontier struct {
	of      sort.Interface
	indexes []int
}

func (f *frontier) Len() int           { return len(f.indexes) }
func (f *frontier) Less(i, j int) bool { return f.of.Less(f.indexes[i], f.indexes[j]) }
func (f *frontier) Swap(i, j int)      { f.indexes[i], f.indexes[j] = f.indexes[j], f.indexes[i] }
func (f *frontier) Push(x any)         { f.indexes = append(f.indexes, x.(int)) }

// Pop returns nothing: HeapOrder reads the first index beforehand.
func (f *frontier) Pop() any {
	f.indexes = f.indexes[:len(f.indexes)-1]
	return nil
}
