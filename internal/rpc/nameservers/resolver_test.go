package nameservers

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// answering returns a LookUp that has the addresses in text for every name. "" is a name
// that does not exist, and "silent" a DNS server that does not respond.
func answering(text *atomic.Value) LookUp {
	return func(ctx context.Context, _ string) (ips []netip.Addr, err error) {
		switch text.Load() {
		case "":
			return nil, errors.New("no such host")
		case "silent":
			<-ctx.Done()
			return nil, ctx.Err()
		}
		for ip := range strings.FieldsSeq(text.Load().(string)) {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		return ips, nil
	}
}

func TestExpand(t *testing.T) {
	for _, c := range []struct{ name, given, answer, want string }{
		{"several", "n:1 10.0.0.9:2", "10.0.0.2 ::ffff:10.0.0.1 10.0.0.2", "n/10.0.0.1:1 n/10.0.0.2:1 10.0.0.9:2"},
		{"one", "n:1", "10.0.0.1", "n:1"},
		{"one of each family", "localhost:1", "::1 127.0.0.1", "localhost:1"},
		{"IPv6", "n:1", "fd00::2 fd00::1", "[n/fd00::1]:1 [n/fd00::2]:1"},
		{"none yet", "n:1", "", "n:1"},
		{"silent", "n:1 m:1 o:1", "silent", "n:1 m:1 o:1"},
		{"pinned", "n/10.0.0.1:1", "10.0.0.1 10.0.0.2", "n/10.0.0.1:1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var answer atomic.Value
			answer.Store(c.answer)
			r, began := NewResolver(answering(&answer), nil), time.Now()
			for range 2 {
				if got := strings.Join(r.Expand(strings.Fields(c.given)), " "); got != c.want || time.Since(began) > Timeout {
					t.Errorf("%s: got %s after %v, want %s", c.name, got, time.Since(began), c.want)
				}
			}
		})
	}
}

func TestWatchFollowsTheName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var answer atomic.Value
		var changes atomic.Int32
		answer.Store("")
		r, given := NewResolver(answering(&answer), nil), []string{"n:1"}
		go r.Watch(t.Context(), func() []string { return given }, func() { changes.Add(1) })
		for _, step := range []struct {
			answer, want string
			changes      int32
		}{
			{"", "n:1", 0},
			{"10.0.0.1 10.0.0.2", "n/10.0.0.1:1 n/10.0.0.2:1", 1},
			{"10.0.0.2 10.0.0.1", "n/10.0.0.1:1 n/10.0.0.2:1", 0},
			{"", "n/10.0.0.1:1 n/10.0.0.2:1", 0},
			{"silent", "n/10.0.0.1:1 n/10.0.0.2:1", 0},
			{"10.0.0.3 10.0.0.2", "n/10.0.0.2:1 n/10.0.0.3:1", 1},
			{"10.0.0.3", "n:1", 1},
		} {
			answer.Store(step.answer)
			time.Sleep(2 * (r.Interval + Timeout))
			synctest.Wait()
			if got, n := strings.Join(r.Expand(given), " "), changes.Swap(0); got != step.want || n != step.changes {
				t.Errorf("answer %q: got %s with %d changes, want %s with %d", step.answer, got, n, step.want, step.changes)
			}
		}
	})
}
