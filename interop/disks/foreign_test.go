//go:build interop && linux

package disks

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/store"
)

// smallFiles suit a small disk that gives each file all its blocks.
var smallFiles = []string{"mappedFileSizeCommitLog=8388608", "mappedFileSizeConsumeQueue=20000", "maxHashSlotNum=100000", "maxIndexNum=100000", "timerWheelEnable=false"}

// keysOf returns the keys of all messages of a topic, sorted.
func keysOf(t *testing.T, s *server, topic string) (keys []string) {
	c, _ := s.connect()
	for _, q := range s.queues(c, topic) {
		for res := (client.PullResult{Status: client.PullFound}); res.Status == client.PullFound; {
			var err error
			res, err = c.Pull(t.Context(), client.PullRequest{Group: "readers", Queue: q, Offset: res.Next})
			must(t, err)
			for _, m := range res.Messages {
				keys = slices.AppendSeq(keys, m.Keys())
			}
		}
	}
	slices.Sort(keys)
	return keys
}

func wantKeys(t *testing.T, s *server, topic string, want ...string) {
	t.Helper()
	eventually(t, func() error {
		if got := keysOf(t, s, topic); !slices.Equal(got, want) {
			return fmt.Errorf("%s has %d messages, want %d: %.200s", topic, len(got), len(want), strings.Join(got, " "))
		}
		return nil
	})
}

// Orders and orders would share a directory.
func TestNamesThatIgnoreCase(t *testing.T) {
	d := newDisk(t, "exfat", 256<<20)
	for _, stop := range []func(*server){(*server).kill, (*server).stop} {
		s := serve(t, d.path("new"), smallFiles...)
		_, p := s.connect()
		for _, topic := range []string{"Orders", "a|b"} {
			_, err := p.Send(t.Context(), keyed(topic, topic, []byte("x")))
			must(t, err)
		}
		_, err := p.Send(t.Context(), keyed("orders", "second", []byte("x")))
		out, _ := s.updateTopic("ORDERS", 1).CombinedOutput()
		if !strings.Contains(fmt.Sprint(err), "ignores case") || !strings.Contains(string(out), "ignores case") {
			t.Errorf("the second spelling: %v; updateTopic: %s", err, out)
		}
		stop(s)
	}
	s := serve(t, d.path("new"), smallFiles...)
	wantKeys(t, s, "Orders", "Orders", "Orders")
	wantKeys(t, s, "a|b", "a|b", "a|b")

	// A copy puts the queues of both topics into one folder.
	origin := t.TempDir()
	both, err := store.Open(t.Context(), origin, &store.Options{CommitLogFileSize: 8 << 20, ConsumeQueueFileSize: 20000, NoIndex: true, Flush: store.FlushAsync})
	must(t, err)
	for id, topic := range []string{"Orders", "orders", "Orders"} {
		m := keyed(topic, topic, []byte("x"))
		m.QueueID = int32(id)
		_, err := both.Put(t.Context(), m)
		must(t, err)
	}
	must(t, both.Close())
	second := filepath.Join(origin, "consumequeue", "orders")
	must(t, errors.Join(os.Rename(second+"/1", filepath.Join(origin, "consumequeue", "Orders", "1")), os.Remove(second)))
	must(t, os.CopyFS(d.path("both"), os.DirFS(origin)))
	s = serve(t, d.path("both"), smallFiles...)
	wantKeys(t, s, "Orders", "Orders", "Orders")
	wantKeys(t, s, "orders", "orders")
	s.stop()
	output(t, gantry(t, "store", "verify", d.path("both")))
}

// fill takes all free space for a file, and returns its name.
func (d *disk) fill() string {
	f, err := os.Create(d.path("ballast"))
	must(d.t, err)
	defer f.Close()
	for _, size := range []int{1 << 20, 4096, 4096} {
		for err = nil; err == nil; {
			_, err = f.Write(make([]byte, size))
		}
		if !errors.Is(err, syscall.ENOSPC) {
			d.t.Fatal(err)
		}
		_ = f.Sync() // frees what was reserved in excess; it may find no space itself
	}
	return f.Name()
}

// The store must take messages again without a restart.
func TestFilledByAnotherProgram(t *testing.T) {
	for _, c := range []struct {
		kind, setting string
		shared        bool // the blocks of the store, with a copy
	}{
		{"btrfs", "flushDiskType=ASYNC_FLUSH", false},
		{"btrfs", "flushDiskType=SYNC_FLUSH", true},
		{"xfs", "flushDiskType=ASYNC_FLUSH", true},
		{"btrfs", "storePathCommitLog=ELSEWHERE", false}, // so the index meets the full disk
		{"xfs", "storePathCommitLog=ELSEWHERE", true},
	} {
		t.Run(c.kind+" "+c.setting, func(t *testing.T) {
			d := newDisk(t, c.kind, 320<<20, "-q")
			setting := strings.Replace(c.setting, "ELSEWHERE", t.TempDir(), 1)
			// The store must meet the full disk in its writes, not in its own look at the usage.
			settings := append([]string{setting, "diskSpaceWarningLevelRatio=100", "cleanFileForciblyEnable=false"}, smallFiles...)
			s := serve(t, d.path("store"), settings...)
			cl, p := s.connect()
			var acked []string
			sent := 0
			send := func(n int) (last error) {
				for range n {
					sent++
					key := fmt.Sprintf("%06d", sent)
					if _, last = p.Send(t.Context(), keyed("T", key, slices.Repeat([]byte(key), 300))); last == nil {
						acked = append(acked, key)
					}
				}
				return last
			}
			must(t, send(500))
			for range 2 {
				output(t, exec.Command("sync", "--file-system", d.dir))
				if c.shared {
					output(t, exec.Command("cp", "-r", "--reflink=always", d.path("store"), d.path("copy"+strconv.Itoa(sent))))
				}
				ballast, before, errorsBefore := d.fill(), len(acked), s.metric("gantry_store_write_errors_total")
				eventually(t, func() error {
					if send(200) == nil && s.metric("gantry_store_write_errors_total") == errorsBefore {
						return errors.New("no write has failed on the full disk")
					}
					return nil
				})
				t.Logf("%d messages were stored on the full disk", len(acked)-before)
				must(t, os.Remove(ballast))
				eventually(t, func() error {
					if s.metric("gantry_store_read_only") > 0 {
						t.Fatal("the store is read-only")
					}
					return send(10)
				})
			}
			for _, key := range acked {
				eventually(t, func() error { // the index catches up with new messages
					res, err := cl.QueryAt(t.Context(), s.Broker, "T", key, client.QueryOptions{})
					if len(res.Messages) == 1 {
						return nil
					}
					return errors.Join(fmt.Errorf("key %s has %d messages", key, len(res.Messages)), err, send(1))
				})
			}
			wantKeys(t, s, "T", acked...)
			s.stop()
			output(t, gantry(t, "store", "verify", d.path("store"), "--set", setting))
		})
	}
}

// store info must work on the root of a volume whose lost+found belongs to root.
func TestUnreadableLostAndFound(t *testing.T) {
	const nobody = 65534
	d := newDisk(t, "ext4", 256<<20, "-q")
	// The user has to reach the volume and the program.
	must(t, os.Chmod(filepath.Dir(d.dir), 0o755))
	program := filepath.Join(filepath.Dir(d.dir), "gantry")
	output(t, exec.Command("install", gantry(t).Path, program))
	out := filepath.Join(filepath.Dir(d.dir), "out")
	for _, dir := range []string{out, d.dir, d.path("commitlog"), d.path("consumequeue"), d.path("index"), d.path("config")} {
		must(t, errors.Join(os.MkdirAll(dir, 0o755), os.MkdirAll(dir+"/lost+found", 0o700), os.Chown(dir, nobody, nobody)))
	}
	asUser := func(args ...string) *exec.Cmd {
		cmd := gantry(t, args...)
		cmd.Path, cmd.Dir, cmd.SysProcAttr.Credential = program, out, &syscall.Credential{Uid: nobody, Gid: nobody}
		return cmd
	}
	for range 2 {
		s := start(t, asUser("serve", "--data", d.dir, "--namesrv-listen", anyPort), smallFiles...)
		_, p := s.connect()
		_, err := p.Send(t.Context(), keyed("T", "k", []byte("x")))
		must(t, err)
		s.stop()
	}
	for _, line := range []string{
		"info DIR", "verify DIR", "grep DIR", "export DIR --out all.ndjson", "import DIR --in all.ndjson", "query DIR T k",
		"recover DIR --dry-run", "rebuild DIR --out rebuilt", "rebuild DIR --in-place", "repair DIR --out repaired", "diff DIR repaired", "verify DIR",
	} {
		args := strings.Fields("store " + strings.Replace(line, "DIR", d.dir, 1))
		if text, err := asUser(args...).CombinedOutput(); err != nil || strings.Contains(string(text), "lost+found") {
			t.Errorf("%s: %v\n%s", line, err, text)
		}
	}
}
