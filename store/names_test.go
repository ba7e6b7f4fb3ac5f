package store

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func TestPutRefusesBadNames(t *testing.T) {
	c := newSite(t, inMemory)
	c.opts.LightQueues = true
	s := c.open()
	defer mustClose(t, s)
	refused := func(what, name string, err error) {
		t.Helper()
		if !errors.Is(err, ErrMessageIllegal) || strings.ContainsFunc(err.Error(), unicode.IsControl) {
			t.Errorf("%s %.20q: error %q", what, name, fmt.Sprint(err))
		}
	}
	for _, name := range []string{"a\nb", "a\r", "\ta", "\x1b[2J", "a\x7f", "a\u0085", "a\x00", "a/b", strings.Repeat("x", 256)} {
		light := "%LMQ%good,%LMQ%" + name
		for what, m := range map[string]*message.Message{
			"topic":               toTopic(name, "m"),
			"delayed":             toTopic(name, "m", "DELAY", "1"),
			"light topic":         toTopic("%LMQ%"+name, "m"),
			"light queue":         testMessage("m", message.PropInnerMultiDispatch, light),
			"delayed light queue": testMessage("m", message.PropInnerMultiDispatch, light, "DELAY", "1"),
		} {
			_, err := s.Put(t.Context(), m)
			refused(what, name, err)
		}
		for _, first := range []string{name, "good"} {
			_, err := s.PutBatch(t.Context(), []*message.Message{toTopic(first, "m"), toTopic(name, "m")})
			refused("batch", name, err)
		}
	}
	_, err := s.Put(t.Context(), toTopic(message.ScheduleTopic, "m", "DELAY", "1", "REAL_TOPIC", "a\nb", "REAL_QID", "0"))
	refused("waiting for", "a\nb", err)
	c.unchecked = true // the checker warns about a topic that brokers reject
	c.put(s, toTopic("订单 a.b", "m"))
	c.verify(s)
}

// Earlier releases accepted control characters. Such topics are still rebuilt,
// read, delivered to and removed.
func TestStoredTopicWithControlCharacter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const topic, light = "a\nb", "%LMQ%a\tb"
		fs := memfs.New()
		opts := bubbleOptions(fs).with(func(o *Options) { o.LightQueues = true })
		s := mustOpen(t, opts)
		for _, m := range []*message.Message{
			toTopic(topic, "now", message.PropInnerMultiDispatch, light),
			toTopic(message.ScheduleTopic, "later", message.PropInnerMultiDispatch, light, "DELAY", "1", "REAL_TOPIC", topic, "REAL_QID", "0"),
		} {
			must(t, s.putDelayed(t.Context(), m))
		}
		mustClose(t, s)
		must(t, removeTree(fs, testDir+"/consumequeue"))
		s = mustOpen(t, opts)
		defer mustClose(t, s)
		time.Sleep(2 * time.Second)
		for _, name := range []string{topic, light} {
			if got := bodies(t, s, name, 0, 0); !slices.Equal(got, []string{"now", "later"}) {
				t.Errorf("%q has %q", name, got)
			}
			mustRemove(t, s, name)
		}
	})
}

// Earlier releases accepted a light queue name that no directory can have.
func TestStoredLightNameThatIsTooLong(t *testing.T) {
	c := newSite(t, variant{os: true})
	c.unchecked = true
	s := c.open() // without LightQueues the properties are stored unchecked
	c.put(s, testMessage("m", message.PropInnerMultiDispatch, "%LMQ%"+strings.Repeat("x", 300), message.PropInnerMultiQueueOffset, "0"))
	c.stop(s, stopClean)
	c.remove("checkpoint")
	c.opts.LightQueues = true
	s = c.open()
	c.verify(s)
	mustClose(t, s)
}
