package store

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs"
)

// fullSite returns a stopped store that has every kind of file.
func fullSite(t *testing.T, how stop) *site {
	c := newSite(t, inMemory)
	c.opts.CommitLogFileSize, c.opts.ConsumeQueueFileSize, c.opts.BatchConsumeQueueFileSize = 4096, 1000, 460
	c.opts.QueueExt, c.opts.ConsumeQueueExtFileSize = true, 1<<16
	c.opts.IsBatchTopic = func(topic string) bool { return topic == "Bulk" }
	c.opts.CheckpointInterval = time.Hour
	s := c.open()
	c.putMany(s, "Bulk", 0, 2)
	c.putMany(s, "TopicTest", 0, 80)
	mustPut(t, s, testMessage("later", "DELAY", "18"))
	s = c.reopen(s, stopClean)
	c.putMany(s, "TopicTest", 1, 2)
	mustPut(t, s, testMessage("later", "DELAY", "17"))
	waitDispatched(t, s)
	c.stop(s, how)
	return c
}

// paths lists the files and directories below dir, relative to the store.
func (c *site) paths(dir string) []string {
	var all []string
	for _, name := range c.names(dir) {
		name = filepath.Join(dir, name)
		all = append(append(all, name), c.paths(name)...)
	}
	return all
}

// Each directory in turn is replaced by a file, and each file by a directory.
// The store opens, or is rejected and unchanged.
func TestOpenRefusedByObstacleChangesNothing(t *testing.T) {
	for _, how := range []stop{stopClean, stopKill} {
		base := fullSite(t, how)
		var refused []string
		for _, name := range base.paths("") {
			c := base.fork()
			was, err := c.fs.Stat(c.path(name))
			must(t, err)
			c.remove(name)
			if was.IsDir() {
				c.create(name, []byte("in the way"))
			} else {
				must(t, c.fs.MkdirAll(c.path(name)))
			}
			before, names := c.tree(), c.paths("")
			s, err := Open(t.Context(), c.dir, c.options())
			if err == nil {
				s.abandon()
				continue
			}
			refused = append(refused, filepath.ToSlash(name))
			if d := golden.DiffTrees(before, c.tree()); len(d) > 0 || !slices.Equal(names, c.paths("")) {
				t.Errorf("%s, %s: refused (%v), but changed: %q", how, name, err, d)
			}
		}
		if !slices.Contains(refused, "consumequeue/TopicTest/0") {
			t.Errorf("%s: refused were only %q", how, refused)
		}
	}
}

func TestOpenRefusedByOldDamageChangesNothing(t *testing.T) {
	for _, how := range []stop{stopClean, stopKill} {
		base := fullSite(t, how)
		for _, lost := range []string{"consumequeue", "consumequeue/TopicTest/0", "index"} {
			for _, damage := range []func(*site){
				func(c *site) { c.patchLog(c.acked[5].physical+recMagic, []byte("????")) },
				func(c *site) { c.remove("commitlog", fmt.Sprintf("%020d", 4096)) },
			} {
				c := base.fork()
				c.remove(lost)
				damage(c)
				holds(t, c.refused(), "commitlog", "repair the store")
			}
		}
	}
}

// protectedFS refuses to open one file for writing.
type protectedFS struct {
	vfs.FS
	name string
}

func (p protectedFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if name == p.name && mode == vfs.ReadWrite {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrPermission}
	}
	return p.FS.Open(name, mode)
}

func TestOpenRefusedByPermissionChangesNothing(t *testing.T) {
	base := fullSite(t, stopClean)
	lastLog, _ := base.logPlace(base.acked[len(base.acked)-1].physical)
	for _, name := range []string{"checkpoint", lastLog} {
		c := base.fork()
		c.fs = protectedFS{c.fs, c.path(name)}
		holds(t, c.refused(), name, "permission denied")
	}
}
