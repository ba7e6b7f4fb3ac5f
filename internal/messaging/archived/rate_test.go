package archived

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

const roundTrip = 30 * time.Millisecond

// A distantBucket takes roundTrip for each request, and notes when segments arrive.
type distantBucket struct {
	objects.Store

	mu                  sync.Mutex
	arrivals            []time.Time
	uploading, mostHeld int // bytes of segments
}

func (b *distantBucket) Create(ctx context.Context, name string, data []byte) error {
	if strings.HasSuffix(name, ".seg") {
		b.mu.Lock()
		b.uploading += len(data)
		b.mostHeld = max(b.mostHeld, b.uploading)
		b.mu.Unlock()
		defer func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.arrivals, b.uploading = append(b.arrivals, time.Now()), b.uploading-len(data)
		}()
	}
	time.Sleep(roundTrip)
	return b.Store.Create(ctx, name, data)
}

func (b *distantBucket) arrived() []time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.arrivals
}

func (b *distantBucket) Read(ctx context.Context, name string, off, n int64) ([]byte, error) {
	time.Sleep(roundTrip)
	return b.Store.Read(ctx, name, off, n)
}

func (b *distantBucket) List(ctx context.Context, folder, after string) iter.Seq2[objects.Info, error] {
	time.Sleep(roundTrip)
	return b.Store.List(ctx, folder, after)
}

func (b *distantBucket) Delete(ctx context.Context, name string) error {
	time.Sleep(roundTrip)
	return b.Store.Delete(ctx, name)
}

// copyQueues makes a segment of each of some queues due at once, and returns how long it takes until all have arrived.
// The queues have a segment already.
func copyQueues(t *testing.T, queues int, memory int64, size int) (took time.Duration, b *distantBucket) {
	synctest.Test(t, func(t *testing.T) {
		b = &distantBucket{Store: objects.Dir(memfs.New(), "/archive")}
		r := newRig(t, memfs.New(), b)
		r.memory = memory
		r.open()
		r.update("T", forADay)
		body := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{}).Read(body)
		for range 2 {
			for id := range queues {
				must(r.Put(background, &message.Message{Topic: "T", QueueID: int32(id), Body: body}))
			}
			r.closeLogFile()
			r.pass(time.Second)
			before := len(b.arrived())
			r.ahead.Add(int64(logTime))
			began := time.Now()
			for r.TopicsChanged(); len(b.arrived()) < before+queues; r.pass(10 * time.Second) {
				if time.Since(began) > 5*time.Minute {
					t.Fatalf("%d segments have arrived: %+v", len(b.arrived())-before, r.Status())
				}
			}
			took = b.arrived()[before+queues-1].Sub(began) + roundTrip // with the end note
		}
	})
	return took, b
}

func TestRateOfSegmentsFollowsTheQueuesThatAreDue(t *testing.T) {
	for _, c := range []struct{ queues, memoryMiB, leastRate int }{{1, 256, 8}, {16, 256, 130}, {128, 256, 500}, {128, 16, 250}} {
		t.Run(fmt.Sprintf("queues=%d,memory=%d", c.queues, c.memoryMiB), func(t *testing.T) {
			took, _ := copyQueues(t, c.queues, int64(c.memoryMiB)<<20, 10)
			rate := float64(c.queues) / took.Seconds()
			if t.Logf("%.1f segments a second", rate); rate < float64(c.leastRate) {
				t.Errorf("want at least %d", c.leastRate)
			}
		})
	}
}

func TestSegmentsThatWaitForTheBucketKeepToTheBudget(t *testing.T) {
	const memory, size = 128 << 10, 10 << 10
	// Three segments fit into the room for uploads, and one more keeps the only builder.
	if _, b := copyQueues(t, 16, memory, size); b.mostHeld < 3*size || b.mostHeld > 5*size {
		t.Errorf("%d bytes were uploaded at once, in segments of about %d", b.mostHeld, size)
	}
}
