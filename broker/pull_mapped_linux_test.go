package broker

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func TestPullOfRecordsInPlace(t *testing.T) {
	dir := t.TempDir()
	b := startTCP(t, func(o *Options) { o.FS, o.Dir, o.Store.DiskWarningPercent = nil, dir, 100 })
	p := NewPeer(t, "c", func() (net.Conn, error) { return net.Dial("tcp", b.Addr()) }, nil)
	defer p.Close()
	if err := b.UpdateSettings(t.Context(), remoting.Fields{{Name: "slaveReadEnable", Value: "true"}}); err != nil { // it reads the last record
		t.Fatal(err)
	}
	for i := range 64 {
		p.Send("T", 0, strings.Repeat(string(rune('A'+i%26)), 5000), message.PropTags, []string{"even", "odd"}[i%2])
	}
	if err := b.store.WaitDispatched(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		group, expression string
		attributes        map[string]string
		inPlace           bool
	}{
		{"All", "*", nil, true},
		{"Odd", "odd", nil, true},
		{"Limited", "*", map[string]string{"+consume.rate": "1000000"}, false},
		{"Waiting", "*", map[string]string{"+subscription.conflict": "wait"}, false},
	} {
		p.UpdateGroup(c.group, func(g *remoting.GroupConfig) { g.Attributes = c.attributes })
		p.Heartbeat(c.group, "T")
		var opts store.GetOptions
		if c.expression != "*" {
			opts.Filter = store.Tags(c.expression)
		}
		want, _, err := b.store.AppendRecords(nil, "T", 0, 0, opts)
		if err != nil {
			t.Fatal(err)
		}
		h := PullHeader("T", 0, 0)
		h.ConsumerGroup, h.Subscription = c.group, c.expression
		for range 2 { // the first pull waits until the group has begun the queue
			if got := p.OK(remoting.ReqPullMessage, h, nil); !bytes.Equal(got.Body, want) {
				t.Errorf("group %s has got %d bytes, not the %d of the log", c.group, len(got.Body), len(want))
			}
		}
		res, err := b.ops.Pull(t.Context(), ops.PullRequest{
			Group: c.group, Topic: "T", MaxMessages: 32, TakesMapped: true,
			OwnSubscription: true, ExpressionType: remoting.ExpressionTag, Expression: c.expression,
		}, func(ops.PullResult, error) {})
		if size := len(res.Records) + res.Mapped.Len(); err != nil || size != len(want) || (res.Mapped != nil) != c.inPlace {
			t.Errorf("group %s: %d bytes are copied and %d in place: %v", c.group, len(res.Records), res.Mapped.Len(), err)
		}
		res.Mapped.Release()
		res.Loan.Return()
	}
	stopBroker(t, b)
	if maps, err := os.ReadFile("/proc/self/maps"); err != nil || bytes.Contains(maps, []byte(filepath.Join(dir, "commitlog"))) {
		t.Errorf("a pull has left the log pinned: %v", err)
	}
}
