package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// hourOfRetention makes messages expire after an hour, at any time of the day.
var hourOfRetention = []string{
	"--set", "fileReservedTime=1", "--set", "deleteWhen=00;01;02;03;04;05;06;07;08;09;10;11;12;13;14;15;16;17;18;19;20;21;22;23",
	"--http", "127.0.0.1:0",
}

func (b *bench) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// newAgedBench returns a stopped server whose topic Orders has 20 messages. None of its groups pod-0, pod-1
// and so on has read them. Each has a retry topic and a POP retry topic with a message, and there are as many more topics,
// each with a group that keeps unread messages.
func newAgedBench(t *testing.T, pods int) *bench {
	b := newBench(t)
	s := b.serve(hourOfRetention...)
	s.must(exitOK, "topic", "create", "Orders", "--queues", "1")
	s.mustIn(exitOK, strings.Repeat("order\n", 20), "send", "Orders", "--lines")
	s.stop()

	const dir = "/data/config"
	var retries strings.Builder
	for i := range pods {
		fmt.Fprintf(&retries, `{"topic":"%%RETRY%%pod-%d_Orders","queueId":0,"body":"retry"}`+"\n", i)
	}
	b.mustIn(exitOK, retries.String(), "store", "import", "/data")
	topics, err := metadata.OpenTopics(b.fs, dir, metadata.Defaults{ClusterName: "DefaultCluster", BrokerName: "broker-a"}, nil)
	b.check(err)
	groups, err := metadata.OpenGroups(b.fs, dir, nil)
	b.check(err)
	offsets, err := metadata.OpenOffsets(b.fs, dir, nil)
	b.check(err)
	add := func(group remoting.GroupConfig, read ...string) {
		_, err := groups.Update(group)
		b.check(err)
		for _, topic := range read {
			_, err := topics.Update(remoting.TopicConfig{TopicName: topic, ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: remoting.FilterTypeSingle})
			b.check(err)
			offsets.Commit(group.GroupName, topic, 0, 0)
		}
	}
	for i := range pods {
		pod := fmt.Sprint("pod-", i)
		add(remoting.NewGroupConfig(pod), "Orders", metadata.RetryTopic(pod), metadata.RetryTopic(pod)+"_Orders")
		keeper := remoting.NewGroupConfig(fmt.Sprint("keeper-", i))
		keeper.Attributes = map[string]string{"+keep.unread": "true"}
		add(keeper, fmt.Sprint("Tenant", i))
	}
	for _, save := range []func() error{topics.Save, groups.Save, offsets.Save} {
		b.check(save())
	}
	return b
}

// page returns a page of the server's HTTP port.
func (r *running) page(path string) string {
	r.b.t.Helper()
	resp, err := r.b.httpClient(nil).Get("http://" + r.at.HTTP + path)
	r.b.check(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if r.b.check(err); resp.StatusCode != http.StatusOK {
		r.b.t.Fatalf("GET %s: %s\n%.500s", path, resp.Status, body)
	}
	return string(body)
}

// join starts a member of a group that reads Orders and never finishes a message. The result stops it.
func (r *running) join(group string) (leave func()) {
	c, err := client.New(client.Options{NameServers: []string{r.at.NameServer}, Network: r.b.network})
	r.b.check(err)
	ctx, cancel := context.WithCancel(context.Background())
	_, err = client.NewConsumer(ctx, c, client.ConsumerOptions{
		Group: group, Subscriptions: map[string]client.Expression{"Orders": {}},
		Handler: func(context.Context, message.Ext) client.Result { <-ctx.Done(); return client.Consumed() },
	})
	r.b.check(err)
	time.Sleep(time.Second)
	return func() { cancel(); c.Close() }
}

// A creatingFS counts the files that are created, each of which costs a sync.
type creatingFS struct {
	vfs.FS
	created atomic.Int64
}

func (c *creatingFS) Create(name string) (vfs.File, error) {
	c.created.Add(1)
	return c.FS.Create(name)
}

// A cost is what a task takes, by measures that do not depend on the machine.
type cost struct{ walked, bytes, files int64 }

func namesUpTo(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i))
	}
	return names
}

// costsWith returns the costs of an operator's tasks at a server with a number of pods.
func costsWith(t *testing.T, pods int) map[string]cost {
	costs := make(map[string]cost)
	inBubble(t, func(t *testing.T) {
		b := newAgedBench(t, pods)
		disk := &creatingFS{FS: b.fs}
		b.fs = disk
		measure := func(name string, task func()) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			walked, files := metadata.Walked(), disk.created.Load()
			task()
			runtime.ReadMemStats(&after)
			costs[name] = cost{metadata.Walked() - walked, int64(after.TotalAlloc - before.TotalAlloc), disk.created.Load() - files}
		}
		var s *running
		run := func(name string, args ...string) {
			measure(name, func() {
				if got := s.ask(args...); got.code > exitFound {
					t.Errorf("%s: exit code %d\n%s", name, got.code, got.stderr)
				}
			})
		}
		look := func(when string) {
			for _, page := range []string{"/metrics", "/", "/topics", "/topic?name=Orders", "/groups", "/group?name=pod-0", "/clients", "/dead-letters", "/findings"} {
				measure(when+"GET "+page, func() { s.page(page) })
			}
			for _, line := range []string{"topic list --all", "topic describe Orders", "group list", "group list --idle", "group describe pod-0", "lag", "doctor"} {
				run(when+line, strings.Fields(line)...)
			}
		}
		measure("start", func() { s = b.serve(hourOfRetention...) })
		look("")
		measure("a minute with a consumer", func() { defer s.join("billing")(); time.Sleep(time.Minute) })
		s.closeLogFile()
		s.stop()
		measure("backup", func() { b.must(exitOK, "store", "backup", "/data", "--out", "/backup") })

		time.Sleep(2 * time.Hour)
		s = b.serve(hourOfRetention...)
		look("idle: ")
		measure("expiry", func() { time.Sleep(expiryTime) })
		run("delete groups by name", append([]string{"group", "delete", "--force"}, namesUpTo("pod-", pods/2)...)...)
		time.Sleep(2 * time.Minute)
		run("delete idle groups", "group", "delete", "--idle", "--force")
		run("delete topics", append([]string{"topic", "delete", "--force"}, namesUpTo("Tenant", pods)...)...)
		if left := s.must(exitOK, "topic", "list", "--all") + s.must(exitOK, "group", "list"); strings.Contains(left, "pod-") || strings.Contains(left, "Tenant") {
			t.Errorf("not all is deleted:\n%.1000s", left)
		}
	})
	return costs
}

// expiryTime is how long a server may take to delete the log files that have expired.
const expiryTime = 90 * time.Second

// closeLogFile makes the log continue in another file.
func (r *running) closeLogFile() {
	for range 3 {
		r.must(exitOK, "send", "Filler", "--body", "filler", "--property", "padding="+strings.Repeat("x", 30_000))
	}
}

// Work that walks all groups or topics for each of them costs a hundred times as
// much at ten times the size. The test is not parallel, because it counts for the whole process.
func TestCostsGrowNoFasterThanGroupsAndTopics(t *testing.T) {
	tier.Full(t, "it runs a server with hundreds of groups")
	pods := tier.Pick(20, 300)
	small, large := costsWith(t, pods), costsWith(t, 10*pods)
	for _, name := range slices.Sorted(maps.Keys(small)) {
		s, l := small[name], large[name]
		t.Logf("%-32s %+v, then %+v", name, s, l)
		// The allowances are for background work that falls into only one of the two runs.
		if l.walked > 20*s.walked+int64(200*pods) || l.bytes > 20*s.bytes+32<<20 || l.files > 2*s.files+20 {
			t.Errorf("%s costs %+v with %d pods, and %+v with ten times as many", name, s, pods, l)
		}
	}
}

func TestIdleGroupsAreSummedUp(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b := newAgedBench(t, 30)
		s := b.serve(hourOfRetention...)
		s.must(exitOK, "topic", "create", "Quiet", "--queues", "1")
		s.must(exitOK, "send", "Quiet", "--body", "read long ago")
		for group, place := range map[string][]string{"billing": {"Orders", "earliest"}, "keda": {"Quiet", "latest"}} {
			s.must(exitOK, "group", "create", group)
			s.must(exitOK, "group", "seek", group, "--topic", place[0], "--to", place[1], "--force")
		}
		want := func(text string, has bool, patterns ...string) {
			t.Helper()
			for _, pattern := range patterns {
				if regexp.MustCompile(pattern).MatchString(text) != has {
					t.Errorf("%s: want a match: %t, in\n%.3000s", pattern, has, text)
				}
			}
		}
		want(s.page("/metrics"), true, `consumer_lag_messages.*"pod-7".*"Orders"} 20`, `gantry_idle_groups{.*} 0`)
		s.stop()

		time.Sleep(2 * time.Hour)
		s = b.serve(hourOfRetention...)
		leave := s.join("billing")
		metrics := s.page("/metrics")
		want(metrics, true, `gantry_idle_groups{.*} 30`, `gantry_idle_groups_lag_messages{.*} 630`, `consumer_lag_messages.*"billing".*"Orders"} 20`,
			`consumer_lag_messages.*"keda".*"Quiet"} 0`, `consumer_lag_messages.*"keeper-7"`)
		want(metrics, false, `"pod-`)
		s.must(exitOK, "send", "Quiet", "--body", "wake up")
		want(s.page("/metrics"), true, `consumer_lag_messages.*"keda".*"Quiet"} 1`)

		s.must(exitOK, "group", "delete", "keda", "--force")
		s.closeLogFile()
		s.stop()
		leave()
		time.Sleep(2 * time.Hour)
		// Only forced cleaning takes messages from a group in use, and from the idle ones in the same pass.
		s = b.serve(append([]string{"--set", "cleanFileForciblyEnable=true"}, hourOfRetention...)...)
		leave = s.join("billing")
		b.fs.(*memfs.FS).SetUsage(&vfs.Usage{Total: 100 << 30, Used: 87 << 30, Free: 13 << 30})
		time.Sleep(expiryTime)
		metrics = s.page("/metrics")
		want(metrics, true, `gantry_idle_groups_expired_unread_messages_total{.*} 630`, `gantry_expired_unread_messages_total.*"billing".* 20`)
		want(metrics, false, `"pod-`)
		want(s.stderr.String(), true, `(?s)were deleted that a group has not read[^\n]*billing.*idle groups have lost unread messages[^\n]*30[^\n]*630`)
		want(s.stderr.String(), false, `"group":"pod-7"`) // the one line names them
		report := s.ask("doctor").stdout
		want(report, true, `(?s)before group billing read them.*before idle groups read them.*longer than the retention: 30`)
		want(report, false, `[gG]roup pod-`)

		leave()
		s.must(exitOK, "group", "delete", "billing", "--force")
		want(s.page("/metrics"), false, `gantry_expired_unread_messages_total.*"billing"`)
	})
}

func TestDeletingIdleGroupsNeedsPermissions(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newAgedBench(t, 3)
		time.Sleep(2 * time.Hour)
		s := b.serve(append([]string{"--config", writeFile(t, "broker.conf", usersConf)}, hourOfRetention...)...)
		time.Sleep(2 * time.Minute)
		s.must(exitOK, signedBy("root", "user create ann --password ann-hush")...)
		s.must(exitFailed, signedBy("ann", "group list --idle")...)
		s.must(exitOK, signedBy("root", "user allow ann --resource Cluster:* --actions get")...)
		s.must(exitOK, signedBy("root", "user allow ann --resource Group:pod-0 --actions delete")...)
		s.must(exitFailed, signedBy("ann", "group delete --idle --force")...)
		if idle := s.must(exitOK, signedBy("ann", "group list --idle")...); strings.Count(idle, "pod-") != 3 {
			t.Errorf("after a rejected deletion, the idle groups are\n%s", idle)
		}
		s.must(exitOK, signedBy("root", "group delete --idle --force")...)
	})
}
