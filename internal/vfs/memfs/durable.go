package memfs

import "bytes"

// IsDurable reports whether every crash at this moment leaves the n bytes at off of a file as they
// are now, and under that name. It changes nothing, so later crashes are the same with and without it.
func (f *FS) IsDurable(name string, off, n int64) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	parts, err := split(name)
	if err != nil || !f.crashable {
		return false
	}
	at := f.root
	for _, part := range parts {
		next := at.entries[part]
		for _, state := range at.history[part] {
			if state.node != next {
				return false
			}
		}
		if at = next; at == nil {
			return false
		}
	}
	return !at.dir && at.isDurable(off, off+n)
}

func (c *content) isDurable(from, to int64) bool {
	if d := c.dirtySize; c.size < to || d != nil && (d.old < to || d.midSeq > 0 && d.mid < to) {
		return false
	}
	for idx := from / pageSize; idx < pagesFor(to); idx++ {
		d := c.dirty[idx]
		if d == nil {
			continue
		}
		// A write elsewhere in the page does not put these bytes at risk.
		part := func(p *page) []byte {
			if p == nil {
				p = zeroPage
			}
			return p.data[max(from-idx*pageSize, 0):min(to-idx*pageSize, pageSize)]
		}
		if now := part(c.pages[idx]); !bytes.Equal(part(d.old), now) || d.mid != nil && !bytes.Equal(part(d.mid), now) {
			return false
		}
	}
	return true
}
