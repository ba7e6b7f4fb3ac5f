package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/internal/vfs"
)

// A distantArchive makes each request for an object of the archive take some time.
type distantArchive struct {
	vfs.FS
	latency atomic.Int64
}

func (d *distantArchive) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if strings.HasPrefix(name, "/bucket/") && strings.Contains(name, "Orders") {
		time.Sleep(time.Duration(d.latency.Load()))
	}
	return d.FS.Open(name, mode)
}

func TestQueryShowsTheNewestFirstAndGoesOn(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	inBubble(t, func(t *testing.T) {
		const archived = 120
		b := newBench(t)
		bucket := &distantArchive{FS: b.fs}
		b.fs = bucket
		settings := slices.Concat(hourOfRetention, []string{"--set", "archiveLocation=/bucket", "--set", "fileReservedTime=0"})
		s := b.serve(settings...)
		s.must(exitOK, "topic", "create", "Orders", "--queues", "2", "--retention", "30d")
		var want []string
		for i := range archived { // each fills most of a log file, and so gets a segment
			body := fmt.Sprint(i)
			s.must(exitOK, "send", "Orders", "--body", body, "--key", "all", "--key", "k"+body,
				"--property", "padding="+strings.Repeat("x", 32_600))
			want = slices.Insert(want, 0, body)
			time.Sleep(3 * time.Second)
		}
		s.closeLogFile()
		time.Sleep(2 * expiryTime)
		s.must(exitOK, "send", "Orders", "--body", "new", "--key", "all", "--key", "fresh")
		want = slices.Insert(want, 0, "new")
		bucket.latency.Store(int64(200 * time.Millisecond))

		goOn := regexp.MustCompile(`searched back to \S+; --to (\S+) continues`)
		query := func(args ...string) (found []string, to string, took time.Duration) {
			t.Helper()
			began := time.Now()
			got := s.ask(append([]string{"query", "Orders", "--json"}, args...)...)
			if got.code != exitOK {
				t.Fatalf("query %v: exit code %d\n%s", args, got.code, got.stderr)
			}
			for _, m := range jsonLines[msgtext.Message](t, got.stdout) {
				found = append(found, bodyOf(t, m))
			}
			if match := goOn.FindStringSubmatch(got.stderr); match != nil {
				to = match[1]
			}
			return found, to, time.Since(began)
		}
		if found, to, took := query("fresh"); !slices.Equal(found, []string{"new"}) || to == "" || took > 2*time.Second {
			t.Errorf("a new message: found %v after %v, and the search goes on at %q", found, took, to)
		}
		if got := s.ask("message", "search", "fresh", "--topic", "Orders"); got.code != exitOK || !goOn.MatchString(got.stderr) {
			t.Errorf("message search: %+v", got)
		}
		if found, _, _ := query("k0"); !slices.Equal(found, []string{"0"}) {
			t.Errorf("the oldest message: found %v", found)
		}
		if got := s.ask("query", "Orders", "none"); got.code != exitFound || goOn.MatchString(got.stderr) {
			t.Errorf("a key that no message has: %+v", got)
		}
		if found, to, _ := query("all", "-n", "0"); !slices.Equal(found, want) || to != "" {
			t.Errorf("-n 0: found %v, and the search goes on at %q", found, to)
		}
		if found, _, _ := query("all", "-n", "5", "--from", "-30d"); !slices.Equal(found, want[:5]) {
			t.Errorf("-n 5: found %v", found)
		}
		all, to, _ := query("all", "-n", "1000")
		for pages := 1; to != "" && pages < archived; pages++ {
			var found []string
			found, to, _ = query("all", "-n", "1000", "--to", to)
			all = append(all, found...)
		}
		if all = slices.Compact(all); !slices.Equal(all, want) {
			t.Errorf("by going on: found %v", all)
		}
	})
}
