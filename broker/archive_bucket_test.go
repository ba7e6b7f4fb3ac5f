package broker

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects/s3/s3test"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/store"
)

// A sharedLog has the log lines of a broker's runs.
type sharedLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *sharedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(line))
	return len(line), nil
}

// about returns the lines that have one of some words.
func (l *sharedLog) about(words ...string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.lines), func(line string) bool {
		return !slices.ContainsFunc(words, func(word string) bool { return strings.Contains(line, word) })
	})
}

// The endpoint is not Tencent's, so nothing tells the broker that listings are late.
func TestBrokerArchivesInABucketThatListsLate(t *testing.T) {
	const lag = 3 * time.Second
	s3test.Setenv(t)
	synctest.Test(t, func(t *testing.T) {
		bucket := s3test.New(s3test.Amazon)
		bucket.ListingLag = lag
		var log sharedLog
		network := s3test.Serve(t, bucket)
		r := startRig(t, withShortLog(t, memfs.New(), "/store", "archiveLocation="+bucket.URL()), func(o *Options) {
			o.Network, o.Logger = network, slog.New(slog.NewTextHandler(&log, nil))
		})
		r.createWith("T", "+reserve.time=100")
		var sent []string
		// archive sends messages, and returns as soon as only the archive has them. The result is a time before that segment.
		archive := func() (before time.Time) {
			for range 3 {
				sent = append(sent, name("m", len(sent)))
				r.Send("T", 0, sent[len(sent)-1])
			}
			_, end := r.b.store.Range()
			for range 8 {
				r.Send("Ballast", 0, strings.Repeat(" ", 1000))
			}
			before = time.Now()
			for began := before; r.b.store.Stats().MinOffset < end; time.Sleep(100 * time.Millisecond) {
				if r.b.ops.Archive().UncopiedFrom("T", 0) < end {
					before = time.Now()
				}
				if _, err := r.b.store.Clean(t.Context(), store.CleanOptions{AnyHour: true}); err != nil || time.Since(began) > time.Minute {
					t.Fatalf("the log does not expire: %v: %+v", err, r.b.ops.Archive().Status())
				}
			}
			return before
		}
		wantAll := func() {
			t.Helper()
			if got := r.Bodies("T", 0, 0); !slices.Equal(got, sent) {
				t.Fatalf("read %q, want %q", got, sent)
			}
			if s := r.b.ops.Archive().Status(); s.Errors+s.Dropped > 0 || s.Dispute != "" {
				t.Fatalf("the status is %+v", s)
			}
		}

		for range 3 {
			archive()
			before := archive() // this segment follows one that is not listed yet
			wantAll()
			r.restart()
			wantAll()
			if age := time.Since(before); age >= lag {
				t.Fatalf("the segment was read after %v, when it may have been listed", age)
			}
		}
		time.Sleep(time.Minute)
		wantAll()
		if lines := log.about("another broker", "giveUpArchive", "ownArchive", "new generation", "missing"); len(lines) > 0 {
			t.Errorf("the broker has logged %q", lines)
		}
	})
}
