package namesrv

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

// enrol registers a member with some topics.
func enrol(t *testing.T, table *routeTable, name string, id int64, addr string, topics ...string) {
	t.Helper()
	r := &registration{BrokerIdentity: remoting.BrokerIdentity{ClusterName: "C", BrokerName: name, BrokerID: id, BrokerAddr: addr}, timeout: time.Minute}
	for _, topic := range topics {
		r.topics = append(r.topics, topicQueues{topic, remoting.QueueData{Perm: 6}})
	}
	if _, err := table.register(r); err != nil {
		t.Fatal(err)
	}
}

func describeMembers(table *routeTable) string {
	var words []string
	for _, e := range table.rosterEntries(true) {
		for _, m := range e.Members {
			words = append(words, strings.TrimSuffix(m.Addr+"="+string(m.Gone), "="))
		}
	}
	return strings.Join(words, " ")
}

func TestRosterFollowsMembers(t *testing.T) {
	now := time.Now()
	table := newRouteTable(slog.New(slog.DiscardHandler), func() time.Time { return now }, defaultBounds)
	retire := func(r rosterwire.Retirement, fails bool) {
		if r.Broker = "a"; (table.retire(r) != nil) != fails {
			t.Errorf("%+v: want failure %t", r, fails)
		}
	}
	for i, step := range []struct {
		do   func()
		want string
	}{
		{func() { enrol(t, table, "a", 0, "m:1"); enrol(t, table, "a", 2, "s:1") }, "m:1 s:1"},
		{func() { enrol(t, table, "a", 0, "s:1") }, "m:1=disconnected s:1"}, // a failover
		{func() { enrol(t, table, "a", 1, "m:2") }, "m:2 s:1"},              // the old master is back at a new address
		{func() { retire(rosterwire.Retirement{Addr: "m:2"}, true); table.unregister("a", "m:2", 0) }, "m:2=stopped s:1"},
		{func() { retire(rosterwire.Retirement{}, true); retire(rosterwire.Retirement{Addr: "m:2"}, false) }, "s:1"},
		{func() {
			retire(rosterwire.Retirement{Shrink: true}, false)
			now = now.Add(rosterwire.ShrinkTime)
			table.expire()
		}, "s:1=silent"},
		{func() { retire(rosterwire.Retirement{}, false); retire(rosterwire.Retirement{}, true) }, ""},
	} {
		if step.do(); describeMembers(table) != step.want {
			t.Fatalf("step %d: got %q, want %q", i, describeMembers(table), step.want)
		}
	}
}

func TestRosterIsBounded(t *testing.T) {
	s, err := newServer(Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.server.Close()
	var topics []string
	for i := range 100 {
		topics = append(topics, fmt.Sprint(i, strings.Repeat("x", 200)))
	}
	for i := range maxVanished + 5 {
		enrol(t, s.routes, fmt.Sprint("b", i), 0, "h:1", topics...)
		s.routes.unregister(fmt.Sprint("b", i), "h:1", 0)
	}
	text := s.describeRoster()
	r, err := rosterwire.Decode(text)
	if err != nil || len(r.Brokers) != maxVanished || len(text) > 2*maxToldTopicBytes {
		t.Fatalf("%d bytes, %v", len(text), err)
	}
	if b := r.Brokers[0]; b.TopicCount != 100 || len(b.Topics) == 0 || len(b.Topics) == 100 || !b.MayHave(topics[99]) {
		t.Errorf("%d of %d topics", len(b.Topics), b.TopicCount)
	}
}

// rosterAgeAfterAMinute runs a name server for a minute, saves its roster, and returns the age that it tells.
func rosterAgeAfterAMinute(t *testing.T, fsys vfs.FS, dir string) time.Duration {
	t.Helper()
	s, err := newServer(Options{FS: fsys, Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer s.server.Close()
	time.Sleep(time.Minute)
	r, err := rosterwire.Decode(s.describeRoster())
	if err != nil || s.saveRoster() != nil {
		t.Fatal("the roster cannot be read or saved:", err)
	}
	return r.Age(r.Began)
}

func TestRosterTellsWhenItBegan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := memfs.New()
		for i, start := range []struct {
			dir  string
			want time.Duration
		}{{"/names", time.Minute}, {"/names", 2 * time.Minute}, {"/empty", time.Minute}, {"", time.Minute}} {
			if got := rosterAgeAfterAMinute(t, fsys, start.dir); got != start.want {
				t.Errorf("start %d: the roster began %v ago, want %v", i, got, start.want)
			}
		}
	})
}

func TestStopBeforeAnyBrokerNeedsNoDirectory(t *testing.T) {
	var log strings.Builder
	fsys := memfs.New()
	s, err := newServer(Options{FS: fsys, Dir: "/names", Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	if err := fsys.Remove("/names"); err != nil {
		t.Fatal(err)
	}
	if err := s.Shutdown(t.Context()); err != nil || strings.Contains(log.String(), "ERROR") {
		t.Errorf("got %v and the log\n%s", err, &log)
	}
}

func TestRosterDoesNotBeginInTheFuture(t *testing.T) {
	fsys := memfs.New()
	// Each bubble's clock begins at the same time, so a new bubble sets the clock back.
	for i, start := range []struct{ at, want time.Duration }{
		{24 * time.Hour, time.Minute},
		{0, time.Minute},
		{time.Hour, time.Hour + time.Minute}, // the correction was saved
	} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(start.at)
			if got := rosterAgeAfterAMinute(t, fsys, "/names"); got != start.want {
				t.Errorf("start %d: the roster began %v ago, want %v", i, got, start.want)
			}
		})
	}
}

func FuzzRosterFile(f *testing.F) {
	f.Add(`{"brokers":[{"brokerName":"a","members":[{"brokerAddr":"h:1"}],"topics":["T"],"topicCount":1},{"brokerName":"empty"}]}`)
	f.Add(`{"brokers":[{`)
	f.Fuzz(func(t *testing.T, content string) {
		fsys := memfs.New()
		if err := fsys.MkdirAll("/names"); err != nil {
			t.Fatal(err)
		}
		if err := javajson.Save(fsys, "/names/"+rosterFileName, []byte(content)); err != nil {
			t.Fatal(err)
		}
		s, err := newServer(Options{FS: fsys, Dir: "/names"})
		if err != nil {
			t.Fatalf("the roster keeps the server from starting: %v", err)
		}
		defer s.server.Close()
		enrol(t, s.routes, "new", 0, "h:2")
		s.routes.unregister("new", "h:2", 0)
		r, err := rosterwire.Decode(s.describeRoster())
		if damaged := content == `{"brokers":[{`; err != nil || damaged && r.Problem == "" || s.saveRoster() != nil {
			t.Errorf("%+v, %v", r, err)
		}
	})
}
