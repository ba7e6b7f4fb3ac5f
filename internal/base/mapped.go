package base

import (
	"runtime/debug"
	"slices"
	"unsafe"
)

// Mapped is the body of a response that still lies in a mapped file, which it pins. A cut of the
// commit log waits for that pin. So the holder must not wait for a peer or for the store before it
// calls Release. The zero Mapped is empty. It belongs to one goroutine at a time, and is not copied.
type Mapped struct {
	pieces [][]byte
	size   int
	pin    Pinner
	first  [1][]byte // spares a body in one piece an allocation
}

// A Pinner keeps mapped bytes as they are until Release.
type Pinner interface{ Release() }

// Add appends b, which is not empty. Bytes that follow each other in the mapping become one piece.
func (m *Mapped) Add(b []byte) {
	m.size += len(b)
	if len(m.pieces) == 0 {
		m.pieces = append(m.first[:0], b)
		return
	}
	last := &m.pieces[len(m.pieces)-1]
	if n := len(*last); uintptr(unsafe.Pointer(&(*last)[0]))+uintptr(n) == uintptr(unsafe.Pointer(&b[0])) {
		*last = unsafe.Slice(&(*last)[0], n+len(b))
	} else {
		m.pieces = append(m.pieces, b)
	}
}

// Keep makes m the owner of the pin of its bytes.
func (m *Mapped) Keep(pin Pinner) { m.pin = pin }

// Len is the number of bytes. m may be nil.
func (m *Mapped) Len() int {
	if m == nil {
		return 0
	}
	return m.size
}

// Pieces returns the bytes. They may be read only by a system call or under GuardFaults.
func (m *Mapped) Pieces() [][]byte { return m.pieces }

// AppendTo appends the bytes after the first skip to dst. If a page is not available, it returns
// dst and false.
func (m *Mapped) AppendTo(dst []byte, skip int) (_ []byte, ok bool) {
	out := dst
	faulted := GuardFaults(func() {
		out = slices.Grow(out, m.size-skip)
		for _, p := range m.pieces {
			n := min(skip, len(p))
			out, skip = append(out, p[n:]...), skip-n
		}
	})
	if faulted {
		return dst, false
	}
	return out, true
}

// Release gives up the pin and empties m, which may be nil or empty already.
func (m *Mapped) Release() {
	if m == nil {
		return
	}
	pin := m.pin
	*m = Mapped{}
	if pin != nil {
		pin.Release()
	}
}

// GuardFaults calls f, which reads a mapped file. If the kernel cannot provide a page, because the
// disk fails or the file has become shorter, f ends there, where SIGBUS would end the process.
// Any other panic continues.
func GuardFaults(f func()) (faulted bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		r := recover()
		if _, faulted = r.(interface{ Addr() uintptr }); r != nil && !faulted { // a nil pointer's panic has no address
			panic(r)
		}
	}()
	f()
	return false
}
