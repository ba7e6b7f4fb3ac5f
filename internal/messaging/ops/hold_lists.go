package ops

import "iter"

// A hold is the place of a pull in the lists of holds, whose mutex guards it. Holding a pull allocates nothing.
type hold struct {
	isHeld bool
	links  [2]struct{ prev, next *pull } // by listKind
	index  int                           // in deadlines
}

// A listKind says which of its links a pull uses in a list.
type listKind int

const (
	inQueue listKind = iota
	inCaller
)

// A holdList has held pulls, the oldest first.
type holdList struct{ first, last *pull }

// all yields the pulls of a list. The caller may unlink the one that it has got.
func (l holdList) all(kind listKind) iter.Seq[*pull] {
	return func(yield func(*pull) bool) {
		for p := l.first; p != nil; {
			next := p.hold.links[kind].next
			if !yield(p) {
				return
			}
			p = next
		}
	}
}

// link appends p to the list of a key.
func link[K comparable](lists map[K]holdList, key K, p *pull, kind listKind) {
	l := lists[key]
	if p.hold.links[kind].prev = l.last; l.last == nil {
		l.first = p
	} else {
		l.last.hold.links[kind].next = p
	}
	l.last = p
	lists[key] = l
}

// unlink takes p out of the list of a key, and deletes an empty list.
func unlink[K comparable](lists map[K]holdList, key K, p *pull, kind listKind) {
	prev, next := p.hold.links[kind].prev, p.hold.links[kind].next
	p.hold.links[kind].prev, p.hold.links[kind].next = nil, nil
	if prev == nil && next == nil {
		delete(lists, key)
		return
	}
	l := lists[key]
	if prev == nil {
		l.first = next
	} else {
		prev.hold.links[kind].next = next
	}
	if next == nil {
		l.last = prev
	} else {
		next.hold.links[kind].prev = prev
	}
	lists[key] = l
}

// deadlines is a heap of the held pulls, with the earliest deadline first.
type deadlines []*pull

func (d deadlines) Len() int           { return len(d) }
func (d deadlines) Less(i, j int) bool { return d[i].deadline.Before(d[j].deadline) }

func (d deadlines) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].hold.index, d[j].hold.index = i, j
}

func (d *deadlines) Push(x any) {
	p := x.(*pull)
	p.hold.index, *d = len(*d), append(*d, p)
}

func (d *deadlines) Pop() any {
	last := len(*d) - 1
	p := (*d)[last]
	(*d)[last], *d = nil, (*d)[:last]
	return p
}
