//go:build interop && linux

package memory

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// These cases keep what groups need. The broker does that by itself, so no client's loan bounds it.
func TestKeepingWithinTheLimit(t *testing.T) {
	const limit = 256 * mib
	for name, test := range map[string]func(*testing.T, *server, *client){
		"holds of many groups":    holdForManyGroups,
		"copies of dead letters":  copyDeadLetters,
		"different subscriptions": outwaitSubscriptions,
	} {
		t.Run(name, func(t *testing.T) {
			var hours []string
			for hour := range 24 {
				hours = append(hours, strconv.Itoa(hour))
			}
			s := serve(t, limit, "--set", "fileReservedTime=0", "--set", "deleteWhen="+strings.Join(hours, ";"), "--set", "cleanResourceInterval=1000",
				"--set", fmt.Sprint("mappedFileSizeCommitLog=", logFileSize))
			c := newClient(t, s, nil)
			c.createTopics(t, 1, "ballast")
			test(t, s, c)
			t.Logf("RESULT peak %d MiB", s.peak.Load()/mib)
			if s.peak.Load() > limit {
				t.Error("the limit was exceeded")
			}
		})
	}
}

const logFileSize = 64 * mib

// await repeats a check until it holds, and fails if the server ends first.
func (s *server) await(t *testing.T, what string, isDone func() bool) {
	t.Helper()
	for began := time.Now(); !isDone(); base.Sleep(t.Context(), 200*time.Millisecond) {
		select {
		case <-s.ended:
			t.Fatalf("RESULT %v at a peak of %d MiB, before %s", s.state, s.peak.Load()/mib, what)
		default:
		}
		if time.Since(began) > giveUp {
			t.Fatalf("gave up waiting for %s", what)
		}
	}
}

func (c *client) mustInvoke(t *testing.T, code int32, h remoting.Header, body []byte) {
	if _, err := c.invoke(t.Context(), sendTimeout, code, h, body); err != nil {
		t.Fatal(err)
	}
}

// offset returns the first or the last offset of queue 0, or -1.
func (c *client) offset(t *testing.T, code int32, topic string) int {
	resp, err := c.invoke(t.Context(), sendTimeout, code, &remoting.QueueRequest{Topic: topic}, nil)
	if err != nil {
		return -1
	}
	return must(strconv.Atoi(resp.Ext.Value("offset")))
}

// fillLogFile makes the present file of the log one that may expire.
func (c *client) fillLogFile(t *testing.T) {
	for range logFileSize / bodySize {
		c.mustSend(t, message.Message{Topic: "ballast", Body: largeBody})
	}
}

func (c *client) createGroups(t *testing.T, n int, attributes map[string]string) (names []string) {
	var all []remoting.GroupConfig
	for i := range n {
		g := remoting.NewGroupConfig(fmt.Sprint("group", i))
		g.Attributes = attributes
		all, names = append(all, g), append(names, g.GroupName)
	}
	for some := range slices.Chunk(all, 1000) { // a larger request would not fit into the budget
		c.mustInvoke(t, remoting.ReqUpdateSubscriptionGroupList, nil, remoting.EncodeBody(&remoting.GroupConfigList{Groups: some}))
	}
	return names
}

// holdForManyGroups lets 20 000 groups keep an expired file, while retention and scrapes look for its holds.
func holdForManyGroups(t *testing.T, s *server, c *client) {
	c.createTopics(t, 1, "T")
	c.mustSend(t, message.Message{Topic: "T", Body: []byte("m")})
	groups := c.createGroups(t, 20_000, nil)
	commitAll := func(offset int64) {
		// First offsets wait for the disk, and those that wait together share one save.
		err := base.Parallel(t.Context(), 1000, len(groups), func(_, i int) error {
			_, err := c.invoke(t.Context(), sendTimeout, remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: groups[i], Topic: "T", CommitOffset: offset}, nil)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	commitAll(0)
	c.fillLogFile(t)
	s.await(t, "a hold in the metrics", func() bool {
		page, _ := s.get("/metrics") // a scrape may be rejected
		return strings.Contains(page, `hold="unread"`)
	})
	time.Sleep(5 * time.Second) // several passes of retention
	if first := c.offset(t, remoting.ReqGetMinOffset, "T"); first != 0 {
		t.Fatalf("the queue begins at %d", first)
	}
	commitAll(1)
	s.await(t, "the expiry of the message", func() bool { return c.offset(t, remoting.ReqGetMinOffset, "T") == 1 })
}

// copyDeadLetters lets the broker copy more dead letters than fit into its memory.
func copyDeadLetters(t *testing.T, s *server, c *client) {
	const letters = 80
	group := c.createGroups(t, 1, map[string]string{"+keep.unread": "true"})[0]
	topic := message.DLQPrefix + group
	c.createTopics(t, 1, topic)
	for range letters {
		c.mustSend(t, message.Message{Topic: topic, Body: largeBody})
	}
	// They are copied only when they keep a log of twice their size.
	s.await(t, "the copies", func() bool {
		c.fillLogFile(t)
		return c.offset(t, remoting.ReqGetMaxOffset, topic) > letters
	})
	s.await(t, "the end of the originals", func() bool { return c.offset(t, remoting.ReqGetMinOffset, topic) >= letters })
	if n := c.offset(t, remoting.ReqGetMaxOffset, topic); n%letters != 0 {
		t.Errorf("the queue ends at %d", n)
	}
}

// outwaitSubscriptions lets a large message wait in many groups at once, until it is a dead letter of each.
func outwaitSubscriptions(t *testing.T, s *server, c *client) {
	c.createTopics(t, 1, "T")
	groups := c.createGroups(t, 100, map[string]string{"+subscription.wait": "2s"})
	join := func(tags string) *client {
		member := newClient(t, s, nil)
		hb := remoting.Heartbeat{ClientID: member.name}
		for _, group := range groups {
			hb.Consumers = append(hb.Consumers, remoting.ConsumerData{
				GroupName: group, Type: remoting.ConsumePassively, Model: remoting.Clustering,
				Subscriptions: []remoting.Subscription{{Topic: "T", SubString: tags, ExpressionType: remoting.ExpressionTag, SubVersion: 1}},
			})
		}
		member.mustInvoke(t, remoting.ReqHeartBeat, nil, remoting.EncodeBody(&hb))
		return member
	}
	old := join("a")
	join("a || b")
	c.mustSend(t, message.Message{Topic: "T", Body: largeBody, Properties: message.NewProperties(message.PropTags, "b")})
	s.await(t, "the dead letters", func() bool {
		// The check follows, so a pull may fail.
		_ = base.Parallel(t.Context(), len(groups), len(groups), func(_, i int) error {
			_, _ = old.invoke(t.Context(), pollTimeout, remoting.ReqPullMessage, &remoting.PullMessageRequest{
				ConsumerGroup: groups[i], Topic: "T", MaxMsgNums: 32, SubVersion: 1, RequestSource: -1, SysFlag: remoting.PullSuspend, SuspendTimeoutMillis: 3000,
			}, nil)
			return nil
		})
		for _, group := range groups {
			if c.offset(t, remoting.ReqGetMaxOffset, message.DLQPrefix+group) < 1 {
				return false
			}
		}
		return true
	})
}
