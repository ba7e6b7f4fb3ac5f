//go:build interop && linux

package disks

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// watchUse samples the disk until the func that it returns is called, which gives the highest use in percent.
func (d *disk) watchUse() (peak func() float64) {
	ctx, stop := context.WithCancel(d.t.Context())
	var highest float64
	var watching sync.WaitGroup
	watching.Go(func() {
		base.Every(ctx.Done(), 2*time.Millisecond, func() {
			usage, _ := vfs.OS().DiskUsage(d.dir) // the callers expect a high use
			highest = max(highest, 100*usage.Ratio())
		})
	})
	return func() float64 {
		stop()
		watching.Wait()
		return highest
	}
}

// flood sends large messages as fast as the server takes them, up to some bytes or the first error.
func flood(t *testing.T, p *client.Producer, topic string, bytes int64) (sent int64, err error) {
	const size, senders = 128 << 10, 4
	body := make([]byte, size)
	var count atomic.Int64
	var sending sync.WaitGroup
	errs, began := make([]error, senders), time.Now()
	for i := range senders {
		sending.Go(func() {
			for errs[i] == nil && count.Load()*size < bytes {
				m := keyed(topic, fmt.Sprint(count.Load()), body)
				m.SysFlag = m.SysFlag.WithCompression(message.CompressionLZ4) // so that the client leaves the body as it is
				if _, errs[i] = p.Send(t.Context(), m); errs[i] == nil {
					count.Add(1)
				}
			}
		})
	}
	sending.Wait()
	t.Logf("sent %d MiB at %.0f MB/s", count.Load()*size>>20, float64(count.Load()*size)/1e6/time.Since(began).Seconds())
	return count.Load(), errors.Join(errs...)
}

// consume starts a member of the group readers, and counts its messages.
func (s *server) consume(c *client.Client, topic string, received *atomic.Int64) *client.Consumer {
	consumer, err := client.NewConsumer(s.t.Context(), c, client.ConsumerOptions{
		Group: "readers", Subscriptions: map[string]client.Expression{topic: {}}, From: remoting.FromFirstOffset,
		Handler: func(context.Context, message.Ext) client.Result {
			received.Add(1)
			return client.Consumed()
		},
	})
	must(s.t, err)
	s.t.Cleanup(func() { consumer.Close() })
	return consumer
}

// With RocketMQ's file size, the only file would fill such a volume for good.
func TestVolumeOfOneGiB(t *testing.T) {
	const volume = 1 << 30
	d := newMemoryDisk(t, volume)
	s := serve(t, d.path("data"))
	output(t, s.updateTopic("Orders", 4))
	c, p := s.connect()
	s.queues(c, "Orders")
	var received atomic.Int64
	awaitReceived := func(want int64) {
		t.Helper()
		eventually(t, func() error {
			if n := received.Load(); n < want {
				return fmt.Errorf("%d of %d messages were received", n, want)
			}
			return nil
		})
	}

	// Consumed messages make room as fast as new ones come. The portions keep the consumer near the producer.
	consumer, peak := s.consume(c, "Orders", &received), d.watchUse()
	var sent int64
	for range 6 {
		n, err := flood(t, p, "Orders", volume/4)
		must(t, err)
		sent += n
		awaitReceived(sent)
	}
	if use := peak(); use < 85 || use > 90 {
		t.Errorf("beside a consumer the disk was used to %.1f %%", use)
	} else {
		t.Logf("beside a consumer the disk was used to %.1f %%", use)
	}

	// Unread messages stop the producer at the limit, which leaves the reserve to the consumer.
	consumer.Close()
	peak = d.watchUse()
	n, err := flood(t, p, "Orders", volume)
	if use := peak(); !strings.Contains(fmt.Sprint(err), "disk") || use < 90 || use > 94 {
		t.Fatalf("without a consumer the disk was used to %.1f %%: %v", use, err)
	} else {
		t.Logf("without a consumer the disk was used to %.1f %%", use)
	}
	s.consume(c, "Orders", &received)
	awaitReceived(sent + n)
	eventually(t, func() error {
		_, err := p.Send(t.Context(), keyed("Orders", "last", []byte("x")))
		return err
	})
	s.stop()
	output(t, gantry(t, "store", "verify", d.path("data")))
}

func TestSmallFilesStayOnALargeVolume(t *testing.T) {
	small, large := newMemoryDisk(t, 1<<30), newMemoryDisk(t, 20<<30)
	sendFirst := func(dir string) {
		s := serve(t, dir)
		_, p := s.connect()
		_, err := p.Send(t.Context(), keyed("Orders", "first", []byte("x")))
		must(t, err)
		s.stop()
	}
	sendFirst(small.path("data"))
	output(t, gantry(t, "store", "backup", small.path("data"), "--out", large.path("backup")))
	output(t, gantry(t, "store", "restore", large.path("backup"), "--out", large.path("restored")))
	output(t, gantry(t, "store", "repair", small.path("data"), "--out", large.path("repaired")))
	for _, dir := range []string{small.path("data"), large.path("restored"), large.path("repaired")} {
		s := serve(t, dir)
		wantKeys(t, s, "Orders", "first")
		s.stop()
		info := output(t, gantry(t, "store", "info", dir))
		if !strings.Contains(info, "mappedFileSizeCommitLog=67108864 mappedFileSizeConsumeQueue=600000") || !strings.Contains(info, "of 2000000 entries") {
			t.Errorf("%s:\n%s", filepath.Base(dir), info)
		}
	}
	sendFirst(large.path("new"))
	if info := output(t, gantry(t, "store", "info", large.path("new"))); strings.Contains(info, "Java broker needs") {
		t.Errorf("a new store on the large volume:\n%s", info)
	}
}
