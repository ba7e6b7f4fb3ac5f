//go:build interop

package buckets

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/interop/bucket"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func (b *backedUp) connect() *remotingtest.Peer {
	return remotingtest.NewPeer(b.t, "client", func() (net.Conn, error) { return net.Dial("tcp", b.Addr()) }, nil)
}

// outliveTheLog returns when all messages so far have left the log.
func (b *backedUp) outliveTheLog() {
	b.t.Helper()
	_, end := b.Store().Range()
	for range 5 {
		b.put()
	}
	for deadline := time.Now().Add(5 * time.Minute); b.Store().Stats().MinOffset < end; time.Sleep(100 * time.Millisecond) {
		if _, err := b.Store().Clean(b.t.Context(), store.CleanOptions{AnyHour: true}); err != nil || time.Now().After(deadline) {
			b.t.Fatalf("the log does not expire: %v", err)
		}
	}
}

func TestArchivedMessagesAreRestoredWithoutTheirArchive(t *testing.T) {
	server, root := bucket.Start(t), t.TempDir()
	proxy, dir := bucket.NewProxy(t, server), filepath.Join(root, "data")
	b, archive := &backedUp{t: t}, "archiveLocation="+proxy.URL("archive")
	b.start(dir, proxy.URL("continuous"), archive, "fileReservedTime=0", "compactionScheduleInternal=100")
	client := b.connect()
	client.CreateTopic("Kept", 1, func(h *remoting.CreateTopicRequest) { h.Attributes = "+reserve.time=100" })
	client.CreateTopic("Compacted", 1, func(h *remoting.CreateTopicRequest) { h.Attributes = "+cleanup.policy=COMPACTION" })

	var want []string
	for i, fault := range []bucket.Fault{bucket.SlowDown, bucket.LoseResponse, bucket.CutBody} {
		proxy.SetFaults(bucket.Every(5, fault))
		want = append(want, fmt.Sprint("value", i))
		client.Send("Kept", 0, want[i])
		client.Send("Compacted", 0, "replaced", message.PropKeys, want[i])
		client.Send("Compacted", 0, want[i], message.PropKeys, want[i])
		b.outliveTheLog()
		storeCommand(t, min(i, 1), "", "backup", dir, "--out", proxy.URL("once"), "--set", archive) // the later copies follow a break
	}
	b.awaitCopy(server.URL("continuous"))
	if err := b.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	lost := openObjects(t, server.URL("archive"))
	for _, name := range objectstest.Walk(t, lost, "") {
		if err := lost.Delete(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}

	for _, name := range []string{"continuous", "once"} {
		storeCommand(t, 0, "", "backups", "prune", proxy.URL(name), "--keep", "1")
		storeCommand(t, 0, "OK", "backups", "check", proxy.URL(name))
		storeCommand(t, 0, "verified", "restore", proxy.URL(name), "--out", filepath.Join(root, name), "--set", archive)
		b.start(filepath.Join(root, name), "", archive)
		for _, topic := range []string{"Kept", "Compacted"} {
			got := slices.DeleteFunc(b.connect().Bodies(topic, 0, 0), func(body string) bool { return body == "replaced" }) // compaction may come later
			if !slices.Equal(got, want) {
				t.Errorf("%s: topic %s has %q, want %q", name, topic, got, want)
			}
		}
	}
}
