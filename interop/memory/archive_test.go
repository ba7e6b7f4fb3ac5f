//go:build interop && linux

package memory

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Each archived topic has so many large messages, which is more than the archive's cache holds.
const archivedQueues, archivedMessages = 8, 48

var archivedTopics = [...]struct{ name, attributes string }{{"kept", "+reserve.time=100"}, {"compacted", "+cleanup.policy=COMPACTION"}}

// withArchive starts a broker with a backup, and returns when its large messages have left the
// log. The tasks read them at different places, and send more.
func withArchive(t *testing.T, limit int64) (*server, []task) {
	var hours, args []string
	for h := range 24 {
		hours = append(hours, fmt.Sprintf("%02d", h))
	}
	backup := t.TempDir()
	for _, setting := range []string{
		"backupLocation=" + backup, fmt.Sprint("mappedFileSizeCommitLog=", 64*mib), "fileReservedTime=0", "deleteWhen=" + strings.Join(hours, ";"),
		"cleanResourceInterval=1000", "compactionScheduleInternal=1000",
	} {
		args = append(args, "--set", setting)
	}
	s := serve(t, limit, args...)
	c := newClient(t, s, nil)
	c.createTopics(t, 1, "sent")
	c.createWith(t, "small", "+reserve.time=100")
	for _, topic := range archivedTopics {
		c.createWith(t, topic.name, topic.attributes)
	}
	positions := make([]message.PhysicalOffset, len(archivedTopics)*archivedMessages)
	for i := range positions {
		c.mustSend(t, nthArchived(i))
	}
	c.mustSend(t, message.Message{Topic: "small", Body: []byte("m")})
	for i := range positions {
		positions[i] = must(message.ParseHeader(must(c.query(t.Context(), nthArchived(i))).Body)).PhysicalOffset
	}
	for range 16 {
		c.mustSend(t, message.Message{Topic: "sent", Body: largeBody})
	}
	s.awaitLogAfter(t, positions[len(positions)-1])
	if stretches, _ := os.ReadDir(filepath.Join(backup, "queues")); len(stretches) < len(archivedTopics)*archivedQueues {
		t.Fatalf("the back-up has carried %d queues", len(stretches))
	}

	var calls atomic.Int64
	next := func() int { return int(calls.Add(7)) % len(positions) }
	readNext := func(read func(c *client, ctx context.Context, i int) (int, error)) task {
		return reading(func(c *client, ctx context.Context, _ string) (int, error) { return read(c, ctx, next()) }, "")
	}
	return s, []task{
		func(ctx context.Context, c *client) error { return c.send(ctx, nthArchived(len(positions)+next())) },
		reading((*client).pop, "kept"),
		reading((*client).receive, "compacted"),
		readNext(func(c *client, ctx context.Context, i int) (int, error) {
			m := nthArchived(i)
			return c.pullAt(ctx, m.Topic, m.QueueID, int64(i%archivedMessages/archivedQueues))
		}),
		readNext(func(c *client, ctx context.Context, i int) (int, error) {
			return firstBody(c.query(ctx, nthArchived(i)))
		}),
		readNext(func(c *client, ctx context.Context, i int) (int, error) {
			return firstBody(c.invoke(ctx, pollTimeout, remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Offset: int64(positions[i])}, nil))
		}),
	}
}

func nthArchived(i int) message.Message {
	return message.Message{
		Topic: archivedTopics[i/archivedMessages%len(archivedTopics)].name, QueueID: int32(i % archivedQueues),
		Body: largeBody, Properties: message.NewProperties(message.PropKeys, fmt.Sprint("key", i)),
	}
}

func (c *client) createWith(t *testing.T, topic, attributes string) {
	must(c.invoke(t.Context(), time.Minute, remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
		Topic: topic, ReadQueueNums: archivedQueues, WriteQueueNums: archivedQueues, Perm: remoting.PermRead | remoting.PermWrite,
		TopicFilterType: remoting.FilterTypeSingle, Attributes: attributes,
	}, nil))
}

// query asks for m by its key.
func (c *client) query(ctx context.Context, m message.Message) (*remoting.Command, error) {
	key, _ := m.Properties.Get(message.PropKeys)
	return c.invoke(ctx, pollTimeout, remoting.ReqQueryMessage, &remoting.QueryMessageRequest{Topic: m.Topic, Key: key, MaxNum: 1, EndTimestamp: math.MaxInt64}, nil)
}

// awaitLogAfter returns when the log begins after a position.
func (s *server) awaitLogAfter(t *testing.T, at message.PhysicalOffset) {
	for end := time.After(giveUp); must(filepath.Glob(s.dir + "/commitlog/0*"))[0] <= fmt.Sprintf("%s/commitlog/%020d", s.dir, at); {
		select {
		case <-s.ended:
			t.Fatalf("RESULT %v at a peak of %d MiB, while it copied", s.state, s.peak.Load()/mib)
		case <-end:
			t.Fatal("the log does not expire")
		case <-time.After(100 * time.Millisecond):
		}
	}
	t.Logf("RESULT peak %d MiB while it copied", s.peak.Load()/mib)
}
