package inspect

import (
	"slices"

	"github.com/gantrymq/gantry/internal/storage/indexfile"
)

// indexHits is what an index file knows about a hash.
type indexHits struct {
	begin, end int64   // the range of the log that it covers
	list       []int64 // positions, rising
}

// lookIndex follows the chain of a hash in one file. ok is false when the file
// is corrupt; x must not be used then.
func (s *Store) lookIndex(path string, hash int32) (x indexHits, ok bool) {
	r, err := indexfile.OpenReader(s.fs, path)
	if err != nil {
		return x, false
	}
	defer r.Close()
	h, g := r.Header(), r.Geometry()
	if r.Wrong() != "" || !h.HasEntries() || h.Count > g.Entries || r.Size() < g.Size() || h.BeginPhy > h.EndPhy {
		return x, false
	}
	x.begin = int64(h.BeginPhy)
	if x.end, ok = s.recordEnd(int64(h.EndPhy)); !ok {
		return x, false
	}
	ok = r.Chain(hash, func(e indexfile.Entry) bool {
		phy := int64(e.Phy)
		if e.Hash == hash {
			x.list = append(x.list, phy)
		}
		return x.begin <= phy && phy < x.end && len(x.list) <= maxPointers
	})
	slices.Sort(x.list)
	x.list = slices.Compact(x.list) // a message may have a key twice
	return x, ok
}

// recordEnd returns the position behind the record at phy. Of one that was
// deleted with its file it is the position itself.
func (s *Store) recordEnd(phy int64) (int64, bool) {
	if phy < s.Min() {
		return phy, true
	}
	size := s.header(phy).Size
	return phy + int64(size), size > 0
}
