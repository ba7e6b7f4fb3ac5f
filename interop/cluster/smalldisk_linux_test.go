//go:build interop

package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	goclient "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// smallVolume mounts a tmpfs, and returns the place of a store on it.
func smallVolume(t *testing.T, size int64) string {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("size=", size)); err != nil {
		t.Skip("mounting needs root: ", err)
	}
	t.Cleanup(func() { noError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return filepath.Join(dir, "store")
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// An orderFlow is a producer of the topic Orders, and a member of the group billing that keeps up with it.
type orderFlow struct {
	t              *testing.T
	client         *goclient.Client
	producer       *goclient.Producer
	sent, received atomic.Int64
	stop           func()
}

func startOrders(t *testing.T, p *pair) *orderFlow {
	f := &orderFlow{t: t}
	c, err := goclient.New(goclient.Options{NameServers: []string{p.namesrv}, Timeout: time.Minute})
	noError(t, err)
	f.client = c
	f.producer, err = goclient.NewProducer(c, goclient.ProducerOptions{Group: "shop"})
	noError(t, err)
	consumer, err := goclient.NewConsumer(t.Context(), c, goclient.ConsumerOptions{
		Group: "billing", Subscriptions: map[string]goclient.Expression{"Orders": {}}, From: remoting.FromFirstOffset,
		Handler: func(context.Context, message.Ext) goclient.Result {
			f.received.Add(1)
			return goclient.Consumed()
		},
	})
	noError(t, err)
	f.stop = func() {
		noError(t, consumer.Close())
		f.producer.Close()
		c.Close()
	}
	return f
}

// send sends some MiB, of which none may be rejected, and waits until the group has them.
func (f *orderFlow) send(mebibytes int) {
	f.t.Helper()
	m := &message.Message{Topic: "Orders", Body: make([]byte, 128<<10)}
	m.SysFlag = m.SysFlag.WithCompression(message.CompressionLZ4) // so that the client leaves the body as it is
	ends := make(map[remoting.MessageQueue]int64)
	for range 8 * mebibytes {
		res, err := f.producer.Send(f.t.Context(), m)
		noError(f.t, err)
		ends[res.Queue] = res.QueueOffset + 1
		f.sent.Add(1)
	}
	await(f.t, time.Minute, "the group", func() (bool, error) { return f.received.Load() >= f.sent.Load(), nil })
	// The consumer commits only every five seconds, in which this producer can fill the whole volume.
	for queue, end := range ends {
		noError(f.t, f.client.CommitOffset(f.t.Context(), "billing", queue, end))
	}
}

// Every old cluster has groups that have been away for so long that their messages have expired.
func TestForgottenGroupsOfAJavaBrokerDoNotFillTheDisk(t *testing.T) {
	skipIfShort(t)
	const volume, fileSize = 256 << 20, 4 << 20
	config := brokerConfig{dir: smallVolume(t, volume), set: map[string]string{"mappedFileSizeCommitLog": fmt.Sprint(fileSize)}}
	java := newPair(t, java540, config)
	java.start(t)
	onCluster(t, gantryAdmin(t, java.namesrv, t.TempDir()), "updateTopic -t Orders -r 2 -w 2")
	await(t, time.Minute, "the route", func() (bool, error) {
		at, _ := routed(t, java.namesrv, "Orders")
		return len(at) > 0, nil
	})
	orders := startOrders(t, java)
	orders.send(40)
	for i := range 100 {
		group := remoting.NewGroupConfig(fmt.Sprint("forgotten-", i))
		must(t, java.last().broker, remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(&group))
		for queue := range int32(2) {
			must(t, java.last().broker, remoting.ReqUpdateConsumerOffset,
				&remoting.UpdateOffsetRequest{ConsumerGroup: group.GroupName, Topic: "Orders", QueueID: queue, CommitOffset: int64(i % 10)}, nil)
		}
	}
	orders.stop()
	gantryPrints(t, "can-move --namesrv "+java.namesrv, 0, "forgotten-")

	// The Java broker continues without its first files, as after their deletion for a full disk.
	java.last().stop(t)
	for start := 0; start < 2*fileSize; start += fileSize {
		noError(t, os.Remove(filepath.Join(config.dir, "commitlog", fmt.Sprintf("%020d", start))))
	}
	java.last().start(t)
	await(t, time.Minute, "the statistics of the Java broker", func() (bool, error) {
		return answerCode(t, java.broker, remoting.ReqGetBrokerRuntimeInfo, nil, nil) == remoting.CodeSuccess, nil
	})
	gantryPrints(t, "can-move --namesrv "+java.namesrv, 0, "shorter than its retention", "Gantry rejects sends")
	java.stop(t)
	gantryPrints(t, "can-move "+config.dir, 0, "shorter than its retention", "Gantry rejects sends")

	moved := newPair(t, gantry, config)
	moved.start(t)
	orders = startOrders(t, moved)
	defer orders.stop()
	var use []int
	for range 3 * volume >> 24 {
		orders.send(16)
		usage, err := vfs.OS().DiskUsage(config.dir)
		noError(t, err)
		use = append(use, int(100*usage.Ratio()))
	}
	t.Logf("percent of the disk after each 16 MiB: %v", use)
	for _, percent := range use[len(use)/2:] {
		if percent < 80 || percent > 89 {
			t.Fatalf("the disk is not level near 85 %%")
		}
	}
}

func TestJavaOpensTheStoreOfASmallVolume(t *testing.T) {
	skipIfShort(t)
	config := brokerConfig{dir: smallVolume(t, 1<<30)}
	ours := newPair(t, gantry, config)
	for i, arg := range ours.last().argv {
		if strings.HasPrefix(arg, "mappedFileSizeCommitLog=") { // the suite names a size, and this store must choose its own
			ours.last().argv = slices.Delete(ours.last().argv, i-1, i+1)
			break
		}
	}
	ours.start(t)
	gantryPrints(t, "send Orders --body before --key first --namesrv "+ours.namesrv, 0)
	ours.stop(t)
	gantryPrints(t, "store info "+config.dir, 0, "mappedFileSizeCommitLog=67108864 mappedFileSizeConsumeQueue=600000", "of 2000000 entries")

	config.set = map[string]string{"mappedFileSizeCommitLog": "67108864", "mappedFileSizeConsumeQueue": "600000"}
	java := newPair(t, java540, config)
	java.start(t)
	gantryPrints(t, "send Orders --body after --key second --namesrv "+java.namesrv, 0)
	for _, p := range []*pair{java, newPair(t, gantry, brokerConfig{dir: config.dir})} {
		if p != java {
			java.stop(t)
			p.start(t)
		}
		queryByKey(t, p, "Orders", "first", 1)
		queryByKey(t, p, "Orders", "second", 1)
		gantryPrints(t, "receive Orders --peek --from-earliest -n 2 --namesrv "+p.namesrv, 0, "before", "after")
	}
}

func TestJavaLoadsOffsetsWithAbsences(t *testing.T) {
	skipIfShort(t)
	config := brokerConfig{dir: t.TempDir()}
	ours := newPair(t, gantry, config)
	ours.start(t)
	gantryPrints(t, "send Orders --body first --namesrv "+ours.namesrv, 0)
	var offset int64
	commit := func(group string) {
		offset++
		must(t, ours.last().broker, remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: group, Topic: "Orders", CommitOffset: offset}, nil)
	}
	for _, group := range []string{"absent", "busy"} {
		gantryPrints(t, "group create "+group+" --namesrv "+ours.namesrv, 0)
		commit(group)
	}
	await(t, time.Minute, "the absence in the file", func() (bool, error) {
		commit("busy")
		saved, err := os.ReadFile(filepath.Join(config.dir, "config", "consumerOffset.json"))
		return strings.Contains(string(saved), "gantryAbsences"), err
	})
	commit("busy")
	ours.stop(t)

	java := newPair(t, java540, config)
	java.start(t)
	resp := must(t, java.last().broker, remoting.ReqQueryConsumerOffset, &remoting.QueryOffsetRequest{ConsumerGroup: "busy", Topic: "Orders"}, nil)
	var got remoting.OffsetResponse
	noError(t, remoting.DecodeHeader(resp.Ext, &got))
	if got.Offset != offset {
		t.Errorf("Java has the offset %d, want %d", got.Offset, offset)
	}
}
