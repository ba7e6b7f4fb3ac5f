package store

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/check"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// caseless is a file system that keeps the case of names and ignores it, as macOS does.
type caseless struct{ vfs.FS }

func (c caseless) resolve(name string) string {
	if name == filepath.Dir(name) {
		return name
	}
	dir := c.resolve(filepath.Dir(name))
	entries, _ := c.FS.List(dir)
	for _, e := range entries {
		if strings.EqualFold(e.Name, filepath.Base(name)) {
			return filepath.Join(dir, e.Name)
		}
	}
	return filepath.Join(dir, filepath.Base(name))
}

func (c caseless) Create(name string) (vfs.File, error) { return c.FS.Create(c.resolve(name)) }
func (c caseless) Remove(name string) error             { return c.FS.Remove(c.resolve(name)) }
func (c caseless) Mkdir(dir string) error               { return c.FS.Mkdir(c.resolve(dir)) }
func (c caseless) SyncDir(dir string) error             { return c.FS.SyncDir(c.resolve(dir)) }
func (c caseless) List(dir string) ([]vfs.Entry, error) { return c.FS.List(c.resolve(dir)) }
func (c caseless) Stat(name string) (vfs.Entry, error)  { return c.FS.Stat(c.resolve(name)) }
func (c caseless) Open(name string, mode vfs.Mode) (vfs.File, error) {
	return c.FS.Open(c.resolve(name), mode)
}

func openOn(t *testing.T, fsys vfs.FS, readOnly bool) *Store {
	t.Helper()
	s, err := Open(t.Context(), "/s", &Options{FS: fsys, CommitLogFileSize: 64 << 10, ConsumeQueueFileSize: 200, NoIndex: true, ReadOnly: readOnly})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// named returns a message whose body names its queue.
func named(topic string, id int32) *message.Message {
	return &message.Message{Topic: topic, QueueID: id, Body: fmt.Appendf(nil, "%s/%d", topic, id)}
}

// wantNamed expects the bodies of all queues, in the order of their names.
func wantNamed(t *testing.T, s *Store, want ...string) {
	t.Helper()
	must(t, s.WaitDispatched(t.Context()))
	var bodies []string
	for _, q := range s.Queues() {
		got, err := s.Get(q.Topic, q.QueueID, 0, GetOptions{})
		must(t, err)
		messages, err := got.Messages()
		must(t, err)
		for _, m := range messages {
			if bodies = append(bodies, string(m.Body)); m.Topic != q.Topic {
				t.Errorf("a queue of %s has a message of %s", q.Topic, m.Topic)
			}
		}
	}
	if !slices.Equal(bodies, want) {
		t.Errorf("messages %q, want %q", bodies, want)
	}
}

// Orders and orders would share a directory.
func TestSecondSpellingIsRefused(t *testing.T) {
	fsys := caseless{memfs.New()}
	for range 2 {
		s := openOn(t, fsys, false)
		_, err := s.Put(t.Context(), named("Orders", 0))
		must(t, err)
		_, err = s.Put(t.Context(), named("orders", 1))
		_, batchErr := s.PutBatch(t.Context(), []*message.Message{named("ORDERS", 0)})
		if !errors.Is(err, ErrMessageIllegal) || !strings.Contains(err.Error(), `"Orders" exists`) || !errors.Is(batchErr, ErrMessageIllegal) {
			t.Fatalf("the second spelling: %v; in a batch: %v", err, batchErr)
		}
		must(t, s.RemoveTopic(t.Context(), "orders")) // must leave the folder of Orders alone
		must(t, s.Close())
	}
	s := openOn(t, fsys, false)
	wantNamed(t, s, "Orders/0", "Orders/0")
	must(t, s.RemoveTopic(t.Context(), "Orders"))
	must(t, s.ClaimTopic("ORDERS"))
	must(t, s.RemoveTopic(t.Context(), "ORDERS"))
	for _, topic := range []string{"orders", "%RETRY%g", "%RETRY%G", "a|b"} {
		_, err := s.Put(t.Context(), named(topic, 0))
		must(t, err)
	}
	must(t, s.Close())
	wantNamed(t, openOn(t, fsys, false), "%RETRY%G/0", "%RETRY%g/0", "a|b/0", "orders/0")
}

// The queues of both topics lie in one folder, as a Java broker leaves them.
func TestStoreWithBothSpellingsOpens(t *testing.T) {
	for _, lost := range []string{"", "/s/checkpoint"} {
		mem := memfs.New()
		s := openOn(t, mem, false)
		for _, m := range []*message.Message{named("Orders", 0), named("orders", 1), named("Orders", 1), named("orders", 0)} {
			_, err := s.Put(t.Context(), m)
			must(t, err)
		}
		must(t, s.Close())
		const file, second = "/00000000000000000000", "/s/consumequeue/orders"
		must(t, mem.Rename(second+"/1"+file, "/s/consumequeue/Orders/1"+file))
		for _, name := range []string{second + "/0" + file, second + "/0", second + "/1", second, lost} {
			if name != "" {
				must(t, mem.Remove(name))
			}
		}
		all := []string{"Orders/0", "Orders/1", "orders/0", "orders/1"}
		wantNamed(t, openOn(t, caseless{mem}, true), all...)
		for i, fsys := range []vfs.FS{caseless{mem}, caseless{mem}, mem} {
			s = openOn(t, fsys, false)
			if wantNamed(t, s, all...); i > 0 && len(s.Recovery().Repaired) > 0 {
				t.Errorf("opening %d has repaired %q", i, s.Recovery().Repaired)
			}
			_, err := s.Put(t.Context(), named("orders", 1))
			must(t, err)
			all = append(all, "orders/1")
			must(t, s.Close())
		}
		_, err := check.Run(t.Context(), check.Options{FS: caseless{mem}, Dir: "/s"}, func(f check.Finding) {
			if f.Severity > check.Info {
				t.Errorf("verify: %+v", f)
			}
		})
		must(t, err)
	}
}
