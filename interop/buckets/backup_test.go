//go:build interop

package buckets

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/cli"
	"github.com/gantrymq/gantry/internal/tools/backup"
	"github.com/gantrymq/gantry/interop/bucket"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A backedUp is a broker with a continuous backup.
type backedUp struct {
	*broker.Broker
	t     *testing.T
	times []int64 // the store times of its messages
}

func (b *backedUp) start(dir, location string, settings ...string) {
	b.t.Helper()
	o := broker.Options{Dir: dir, Config: broker.NewConfig(), Store: store.Options{Flush: store.FlushAsync, CommitLogFileSize: 10 << 20, IndexSlots: 1000, IndexEntries: 100_000, DiskWarningPercent: 100}}
	o.Config.ListenPort = 0
	for _, setting := range append(settings, "backupLocation="+location, "backupIntervalMillis=200") {
		name, value, _ := strings.Cut(setting, "=")
		if err := o.Set(name, value); err != nil {
			b.t.Fatal(err)
		}
	}
	started, err := broker.Start(b.t.Context(), o)
	if err != nil {
		b.t.Fatal(err)
	}
	b.Broker = started
	b.t.Cleanup(func() { _ = started.Shutdown(context.Background()) })
}

// put stores 5 MB that cannot be compressed, which is more than a block.
func (b *backedUp) put() {
	b.t.Helper()
	body, random := make([]byte, 10_000), rand.NewChaCha8([32]byte{byte(len(b.times) / 500)})
	for range 500 {
		_, _ = random.Read(body) // never fails
		res, err := b.Store().Put(b.t.Context(), &message.Message{Topic: "T", Body: body})
		if err != nil {
			b.t.Fatal(err)
		}
		b.times = append(b.times, res.StoreTimestamp)
	}
}

func (b *backedUp) awaitCopy(location string) {
	b.t.Helper()
	since, place := time.Now().UnixMilli(), backup.New(openObjects(b.t, location), 0)
	for deadline := time.Now().Add(5 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		c, err := place.Newest(b.t.Context())
		if err == nil && c.Time > since {
			return
		}
		if time.Now().After(deadline) {
			b.t.Fatalf("no copy after %d: %+v, %v", since, c, err)
		}
	}
}

// storeCommand runs gantry store, and checks its exit code and output.
func storeCommand(t *testing.T, code int, says string, args ...string) string {
	t.Helper()
	var out strings.Builder
	if got := cli.Main(t.Context(), append([]string{"store"}, args...), nil, &out, &out); got != code || !strings.Contains(out.String(), says) {
		t.Fatalf("store %v: exit code %d, want %d and %q:\n%s", args, got, code, says, &out)
	}
	return out.String()
}

func TestBackup(t *testing.T) {
	server, root := bucket.Start(t), t.TempDir()
	proxy, dir := bucket.NewProxy(t, server), filepath.Join(root, "data")
	direct, faulty := server.URL("continuous"), proxy.URL("continuous")+"&timeout=5s"
	b := &backedUp{t: t}

	// It starts, takes messages and stops while the bucket does not respond.
	proxy.SetFaults(bucket.Every(1, bucket.Hang))
	b.start(dir, faulty)
	b.put()
	if err := b.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	proxy.SetFaults(nil)
	b.start(dir, faulty)
	b.awaitCopy(direct)

	faults := []bucket.Fault{bucket.Drop, bucket.SlowDown, bucket.LoseResponse, bucket.CutBody, bucket.DamageBody, bucket.DamageRequest}
	for i, fault := range faults {
		proxy.SetFaults(bucket.Every(4, fault))
		b.put()
		b.awaitCopy(direct)
		storeCommand(t, 0, fmt.Sprintf(`"copy":%d,`, i+1), "backup", dir, "--out", server.URL("once"), "--json")
	}

	for i, fault := range []bucket.Fault{bucket.SlowDown, bucket.CutBody, bucket.None} {
		proxy.SetFaults(bucket.Every(4, fault))
		by, want := b.times[1250+1000*i], 0
		for _, stored := range b.times {
			if stored <= by {
				want++
			}
		}
		for name, location := range map[string]string{"continuous": faulty, "once": proxy.URL("once")} {
			storeCommand(t, 0, "", "backups", "prune", location, "--before", strconv.FormatInt(by, 10))
			storeCommand(t, 0, fmt.Sprintf(`"messages":%d,`, want), "restore", location, "--out", filepath.Join(root, fmt.Sprint(name, i)), "--to", strconv.FormatInt(by, 10), "--json")
		}
	}
	storeCommand(t, 0, "OK", "backups", "check", direct)
	storeCommand(t, 0, "OK", "backups", "check", server.URL("once"))
	if err := b.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	storeCommand(t, 0, "verified", "restore", direct, "--out", filepath.Join(root, "newest"))
	storeCommand(t, 0, "", "diff", dir, filepath.Join(root, "newest"))
	storeCommand(t, 3, "was restored", "backup", filepath.Join(root, "newest"), "--out", direct)

	proxy.SetFaults(bucket.Every(1, bucket.DamageBody))
	var out strings.Builder
	if cli.Main(t.Context(), []string{"store", "restore", faulty, "--out", filepath.Join(root, "damaged")}, nil, &out, &out) == 0 {
		t.Errorf("restored from damaged responses: %s", &out)
	}
	t.Setenv("AWS_SECRET_ACCESS_KEY", "a-wrong-secret")
	if out := storeCommand(t, 3, "credentials", "backup", dir, "--out", direct); strings.Contains(out, "a-wrong-secret") {
		t.Errorf("the secret is shown: %s", out)
	}
}
