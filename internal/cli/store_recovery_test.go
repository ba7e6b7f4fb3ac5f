package cli

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/testkit/manual"
	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// groupRecovery is the blocks of the manual's procedure, in their order.
type groupRecovery struct{ forget, restore, forAll, forOthers, awaitMaster, list string }

func readGroupRecovery(t *testing.T) groupRecovery {
	var b []string
	for _, block := range manual.Read(t, "operate/backup.md#Recover a whole replica group") {
		b = append(b, strings.TrimPrefix(strings.TrimSpace(block.Text), "gantry "))
	}
	if len(b) != 6 {
		t.Fatalf("the procedure has the blocks %q", b)
	}
	return groupRecovery{b[0], b[1], b[2], b[3], b[4], b[5]}
}

func TestRecipeRecoversAGroup(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	recipe := readGroupRecovery(t)
	t.Chdir(t.TempDir())
	const controlled, classic = "enableControllerMode=true\ncontrollerAddr=10.0.0.1:9878\nminInSyncReplicas=2", "brokerRole=SLAVE\nbrokerId=1"
	const guarded = "\n" + usersConf + innerConf + "archiveLocation=/mnt/archive"
	for _, c := range tier.Sample(7, []struct {
		name  string
		roles []string // the first member is restored
		order []int
	}{
		{"pair, master first", []string{"brokerRole=SYNC_MASTER", classic}, []int{0, 1}},
		{"pair, slave first", []string{"brokerRole=SYNC_MASTER", classic}, []int{1, 0}},
		{"controller, restored first", []string{controlled, controlled, controlled}, []int{0, 1, 2}},
		{"controller, restored second", []string{controlled, controlled, controlled}, []int{1, 0, 2}},
		{"controller, restored last", []string{controlled, controlled, controlled}, []int{1, 2, 0}},
		{"pair with users and an archive", []string{"brokerRole=SYNC_MASTER" + guarded, classic + guarded}, []int{1, 0}},
		{"controller with users and an archive", []string{controlled + guarded, controlled + guarded, controlled + guarded}, []int{1, 2, 0}},
	}) {
		t.Run(c.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) { recoverGroup(t, recipe, c.roles, c.order) })
		})
	}
}

func recoverGroup(t *testing.T, recipe groupRecovery, roles []string, order []int) {
	b := newBench(t)
	b.network = memnet.New().Host("10.0.0.1")
	isGuarded := strings.Contains(roles[0], usersConf)
	if isGuarded {
		t.Setenv(accessKeyEnv, "root")
		t.Setenv(secretKeyFileEnv, writeFile(t, "password", "root-hush"))
	}
	names := b.server("namesrv", "--data", "/names", "--listen", "10.0.0.1:9876", "--no-auth")
	isControlled := strings.Contains(roles[0], "controller")
	if isControlled {
		b.server("controller", "--data", "/controller", "--listen", "10.0.0.1:9878", "--no-auth")
	}
	file := func(i int) string { return strings.TrimPrefix(fmt.Sprint(i, "broker.conf"), "0") }
	dir := func(i int) string { return strings.TrimPrefix(fmt.Sprint(i, "broker-data"), "0") }
	configure := func(i int, lines ...string) {
		rewrite(t, file(i), strings.Join(append(lines, roles[i], "brokerName=broker-a", "namesrvAddr=10.0.0.1:9876", "backupIntervalMillis=1000",
			"mappedFileSizeCommitLog=65536", "mappedFileSizeConsumeQueue=2000", "maxHashSlotNum=100", "maxIndexNum=400"), "\n"))
	}
	members := make([]*running, len(roles))
	start := func(i int) {
		members[i] = b.start("broker", "--config", file(i), "--data", dir(i), "--listen", fmt.Sprintf("10.0.0.1:%d0911", i+1), fmt.Sprint("--no-auth=", !isGuarded))
	}
	until := func(command, says string) {
		t.Helper()
		var got outcome
		for end := time.Now().Add(patience); ; time.Sleep(time.Second) {
			b.now = time.Now()
			if got = b.run(strings.Fields(command)...); got.code == exitOK && strings.Contains(got.stdout, says) {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("gantry %s: %+v\n%s", command, got, members[0].stderr)
			}
		}
	}
	const send = "send Orders --namesrv 10.0.0.1:9876 --body "
	for i := range roles {
		configure(i, "backupLocation=/mnt/backups/broker-a")
		start(i)
	}
	until(send+"before", "")
	if isGuarded {
		for _, command := range []string{
			"updateTopic -t Orders -a +reserve.time=8760", "createUser -u ann -p ann-hush", "createAcl -s User:ann -r Topic:Orders -a Pub -d Allow",
		} {
			until("admin "+command+" -n 10.0.0.1:9876 -c DefaultCluster", "")
		}
		// The first message leaves the log, so that only the archive has it.
		for range 40 {
			until(send+strings.Repeat("x", 3000), "")
		}
		until("admin updateBrokerConfig -n 10.0.0.1:9876 -c DefaultCluster -k fileReservedTime -v 0", "")
		for range 4 {
			time.Sleep(10 * time.Second)
			until("admin deleteExpiredCommitLog -n 10.0.0.1:9876 -c DefaultCluster", "")
		}
	}
	time.Sleep(3 * time.Second)
	for i, m := range members {
		m.stop()
		if err := vfs.RemoveAll(b.fs, dir(i)); err != nil {
			t.Fatal(err)
		}
	}

	if isControlled {
		until(recipe.forget, "")
	}
	b.must(exitOK, strings.Fields(recipe.restore)...)
	configure(0, recipe.forAll)
	for i := 1; i < len(roles); i++ {
		configure(i, recipe.forAll, recipe.forOthers)
	}
	for n, i := range order {
		start(i)
		time.Sleep(4 * time.Second)
		if !slices.Contains(order[:n+1], 0) && names.ask("send", "Orders", "--body", "too early").code == exitOK {
			t.Fatal("an empty member has taken a message")
		}
	}
	until(recipe.awaitMaster, "")
	for i := 1; i < len(roles); i++ {
		configure(i, recipe.forAll)
		members[i].hangUp()
	}
	until(send+"after", "")
	time.Sleep(3 * time.Second)
	until(recipe.list, "of log")
	inLog := []string{"before", "after"}
	if isGuarded {
		until(strings.Join(signedBy("ann", send+"signed"), " "), "")
		until("admin printMsg -n 10.0.0.1:9876 -t Orders", "before")
		inLog = inLog[1:]
	}

	location := strings.TrimPrefix(recipe.forAll, "backupLocation=")
	b.must(exitOK, "store", "backups", "check", location)
	b.must(exitOK, "store", "restore", location, "--out", "/again")
	if isGuarded {
		b.must(exitFound, "store", "grep", "/again", "--body", "before")
	}
	if isControlled { // a successor takes messages, and continues the backup
		members[0].stop()
		until(send+"later", "")
		time.Sleep(3 * time.Second)
		b.must(exitOK, "store", "restore", location, "--out", "/later")
		b.must(exitOK, "store", "grep", "/later", "--body", "later")
	}
	for i, m := range members {
		m.stop()
		for _, body := range inLog {
			b.must(exitOK, "store", "grep", dir(i), "--body", body)
			b.must(exitOK, "store", "grep", "/again", "--body", body)
		}
	}
}

// serveThrottled serves the objects of a location for reading, as the bucket "backups". It responds
// 503 while throttles says so.
func (b *bench) serveThrottled(location objects.Store, throttles func(name string) bool) (url string) {
	l, err := b.network.Listen("127.0.0.1:0")
	if err != nil {
		b.t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, query := strings.TrimPrefix(r.URL.Path, "/backups/"), r.URL.Query()
		w.Header().Set("Connection", "close")
		if throttles(name) {
			http.Error(w, "<Error><Code>SlowDown</Code></Error>", http.StatusServiceUnavailable)
			return
		}
		if query.Has("list-type") {
			fmt.Fprint(w, "<ListBucketResult><Name>backups</Name>")
			for o := range location.List(r.Context(), query.Get("prefix"), "") {
				entry := "<Contents><Key>%s</Key></Contents>"
				if strings.HasSuffix(o.Name, "/") {
					entry = "<CommonPrefixes><Prefix>%s</Prefix></CommonPrefixes>"
				}
				fmt.Fprintf(w, entry, query.Get("prefix")+o.Name)
			}
			fmt.Fprint(w, "</ListBucketResult>")
			return
		}
		data, err := location.Read(r.Context(), name, 0, -1)
		if err != nil {
			http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
			return
		}
		w.Header().Set("ETag", `"1"`)
		http.ServeContent(w, r, "", testNow, strings.NewReader(string(data)))
	})}
	go server.Serve(l)
	b.t.Cleanup(func() { server.Close() })
	return "s3://backups?endpoint=http://" + l.Addr().String()
}

func TestCommandsWaitOutThrottling(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		b.store("/data", 10)
		b.must(exitOK, "store", "backup", "/data", "--out", "/backup")
		for i, c := range []struct {
			command, object string
			lasts           time.Duration
			code            int
			says            string
		}{
			{"store restore URL --out /a", "packs/", 5 * time.Minute, exitOK, "verified: 10 messages"},
			{"store backups check URL", "", 5 * time.Minute, exitOK, "OK"},
			{"archive verify URL", "", 5 * time.Minute, exitFound, "has no archive"},
			{"store restore URL --out /b", "packs/", time.Hour, exitFailed, "continues with what is in /b.partial"},
		} {
			end := time.Now().Add(c.lasts)
			var packReads atomic.Int32
			url := b.serveThrottled(objects.Dir(b.fs, "/backup"), func(name string) bool {
				// A restore first reads the number of the format, and has no work to continue by then.
				isFirstPackRead := strings.HasPrefix(name, "packs/") && packReads.Add(1) == 1
				return !isFirstPackRead && strings.HasPrefix(name, c.object) && time.Now().Before(end)
			})
			got := b.run(strings.Fields(strings.Replace(c.command, "URL", url, 1))...)
			if got.code != c.code || !platform.Contains(got.stdout+got.stderr, c.says) || strings.Count(got.stderr, "waiting for the bucket") < 10 {
				t.Errorf("%d, %s: %+v", i, c.command, got)
			}
		}
	})
}
