package repair

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// posBody is where the body of a record with two IPv4 hosts begins.
const posBody = 88

// buffer is a file in memory.
type buffer []byte

func (b buffer) WriteAt(p []byte, off int64) (int, error) { return copy(b[off:], p), nil }

// TestFillers: a range of every size from the smallest on is covered by records
// that are valid, of no effect, and known again.
func TestFillers(t *testing.T) {
	const start = 4096
	sizes := []int64{}
	for n := int64(minFiller); n < 300; n++ {
		sizes = append(sizes, n)
	}
	sizes = append(sizes, 4096, 100_000, 1<<20-1, 1<<20, 1<<20+1, 1<<20+91, 3<<20, 5<<20+17)
	for _, n := range sizes {
		b := make(buffer, n+20)
		if err := writeFillers(b, start, start+10, start+10+n, 1_700_000_000_000, fillerTopic); err != nil {
			t.Fatal(err)
		}
		if !base.AllZero(b[:10]) || !base.AllZero(b[10+n:]) {
			t.Fatalf("%d bytes: something is written outside", n)
		}
		for off := int64(10); off < 10+n; {
			size := int64(message.Size(b[off:]))
			if size < minFiller || size > maxFiller+maxFiller/2 || off+size > 10+n {
				t.Fatalf("%d bytes: a record of %d at %d", n, size, off)
			}
			v, err := message.Check(b[off:off+size], message.PhysicalOffset(start+off), message.CheckOptions{BodyCRC: true, Strict: true})
			if err != nil {
				t.Fatalf("%d bytes, record at %d: %v", n, off, err)
			}
			if v.SysFlag.Queued() || v.SysFlag.Indexed() || v.QueueOffset != 0 || v.StoreTimestamp != 1_700_000_000_000 || !isFiller(&v) || !base.AllZero(v.Body()) {
				t.Fatalf("%d bytes: %+v", n, v.Header)
			}
			off += size
		}
	}
}

// TestPlaceholders: in any room there is either a valid record for the lost slot,
// after which nothing or a filler fits, or none.
func TestPlaceholders(t *testing.T) {
	for _, topic := range []string{"T", "TopicTest", strings.Repeat("x", 127), "%RETRY%" + strings.Repeat("g", 200)} {
		for _, count := range []int16{1, 3} {
			fits := false
			for room := int64(80); room < 900; room++ {
				rec := placeholder(nameOf(consumequeue.Simple, topic, 3), derive.Unit{Base: 77, Count: count, Physical: 5000, StoreTime: 1_700_000_000_000}, room)
				if rec == nil {
					if fits {
						t.Fatalf("%s: %d bytes are not enough, less were", topic, room)
					}
					continue
				}
				fits = true
				if left := room - int64(len(rec)); left < 0 || left > 0 && left < minFiller {
					t.Fatalf("%s: %d of %d bytes", topic, len(rec), room)
				}
				v, err := message.Check(rec, 5000, message.CheckOptions{BodyCRC: true, Strict: true})
				if err != nil {
					t.Fatal(err)
				}
				base, num, batch := v.InnerBatch()
				if v.Topic() != topic || v.QueueID != 3 || v.QueueOffset != 77 || !v.SysFlag.Queued() || batch != (count > 1) || batch && (base != 77 || num != count) ||
					v.StoreTimestamp != 1_700_000_000_000 {
					t.Fatalf("%+v", v.Header)
				}
				if count == 1 && v.BodyLen != 0 {
					t.Fatal("the body is not empty")
				}
				if !isPlaceholder(&v) && v.BodyLen+v.BodyOffset+int32(len(topic))+60 < int32(room) {
					t.Fatalf("%d bytes have room for the mark", room)
				}
			}
			if !fits {
				t.Errorf("%s: never fits", topic)
			}
		}
	}
}

// TestClearRange: what was put into a range can be taken out again.
func TestClearRange(t *testing.T) {
	fsys := memfs.New()
	f, err := fsys.Create("/f")
	if err != nil {
		t.Fatal(err)
	}
	const size = 2 << 20
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}
	if err := writeFillers(f, 0, 0, 1000, 5, fillerTopic); err != nil {
		t.Fatal(err)
	}
	rec := placeholder(nameOf(consumequeue.Simple, "T", 0), derive.Unit{Count: 2, Physical: 1000}, 400)
	if _, err := f.WriteAt(rec, 1000); err != nil {
		t.Fatal(err)
	}
	if err := writeFillers(f, 0, 1000+int64(len(rec)), size-100, 5, message.HalfTopic); err != nil {
		t.Fatal(err)
	}
	if err := (&repairer{fileSize: size}).cover(f, size-100, size, 5); err != nil {
		t.Fatal(err)
	}
	if err := clearRange(t.Context(), f, 0, size); err != nil {
		t.Fatal(err)
	}
	p := make([]byte, size)
	if _, err := f.ReadAt(p, 0); err != nil && err != io.EOF {
		t.Fatal(err)
	}
	if !base.AllZero(p) {
		t.Errorf("something is left at %d", bytes.IndexFunc(p, func(r rune) bool { return r != 0 }))
	}
}
