package inspect

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"iter"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
)

// index compares, for each message, the hashes of its keys in the two indexes. In
// which files they are does not matter.
func (d *differ) index() (err error) {
	x := Difference{Part: PartIndex, File: "index"}
	place := func(k *keys) (int64, int64) { return k.phy, k.phy }
	for a, b := range pairs(d, d.keys(d.a, "first", &err), d.keys(d.b, "second", &err), place) {
		switch {
		case b == nil:
			x.first(a.phy, "the message at %d is only in the first index", a.phy)
			x.OnlyA += a.count
		case a == nil:
			x.first(b.phy, "the message at %d is only in the second index", b.phy)
			x.OnlyB += b.count
		default:
			d.res.IndexEntries += a.count
			if *a != *b {
				x.first(a.phy, "the message at %d has %s in the first index, %d in the second, or others", a.phy, base.Plural(a.count, "key"), b.count)
				x.Differ++
			}
		}
	}
	if err == nil && x.Detail != "" {
		x.Detail += fmt.Sprintf("; %s only in the first, %d only in the second, %s with other entries", base.Plural(x.OnlyA, "entry"), x.OnlyB, base.Plural(x.Differ, "message"))
		d.report(x)
	}
	return err
}

// keys stands for the index entries of one message, in any order.
type keys struct {
	phy, count int64
	sum        uint64 // of the entries' hashes, each hashed with keySeed
}

var keySeed = maphash.MakeSeed()

// keys yields the entries of a store's index message by message, and keeps an error
// that ends them in *failed. It reports files that cannot be decoded.
func (d *differ) keys(s *Store, which string, failed *error) iter.Seq[keys] {
	return func(yield func(keys) bool) {
		var k keys
		more := true
		for _, path := range s.indexFiles() {
			r, err := indexfile.OpenReader(s.fs, path)
			if err != nil {
				d.report(Difference{Part: PartIndex, File: s.show(path), Differ: 1,
					Detail: fmt.Sprintf("cannot be decoded in the %s store; see gantry store verify", which)})
				continue
			}
			err = r.Entries(1, r.Header().Count, func(_ int32, e indexfile.Entry) bool {
				if k.count > 0 && int64(e.Phy) != k.phy {
					more, k = yield(k), keys{}
				}
				k = keys{int64(e.Phy), k.count + 1, k.sum + maphash.Comparable(keySeed, e.Hash)}
				return more && d.ctx.Err() == nil
			})
			r.Close() // only read
			if *failed = cmp.Or(*failed, err, d.ctx.Err()); *failed != nil || !more {
				return
			}
		}
		if k.count > 0 {
			yield(k)
		}
	}
}
