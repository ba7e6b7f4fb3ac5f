package broker

import (
	"context"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/remoting"
)

// wantOffsetAsJava4 checks that Java's client before 5.0 gets the offset of CG in T before its timeout.
func (m *groupMember) wantOffsetAsJava4(want string) {
	m.t.Helper()
	req := remoting.NewRequest(remoting.ReqQueryConsumerOffset, &remoting.QueryOffsetRequest{ConsumerGroup: "CG", Topic: "T"})
	req.Language, req.Version = remoting.LanguageJava, remoting.Version4_9_4
	ctx, cancel := context.WithTimeout(m.t.Context(), 5*time.Second)
	defer cancel()
	if resp, err := m.Invoke(ctx, req); err != nil || resp.Code != remoting.CodeSuccess || resp.Ext.Value("offset") != want {
		m.t.Errorf("got %v, %v, want the offset %s", resp, err, want)
	}
}

func TestPausedMasterTellsTheStoredOffset(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		o := g.options(nil, asControlled)
		slavesDisk := faultfs.New(o.FS)
		o.FS = slavesDisk
		a, b := g.start(nil, asControlled), g.startWith(o)
		a.lead(1, 1)
		a.CreateTopic("T", 1)
		b.follow(2, a)
		a.agree(1, 2)
		a.Send("T", 0, "read")
		a.Send("T", 0, "unread")
		a.newPeer("consumer").Heartbeat("CG", "T")
		a.must(a.Commit("CG", "T", 0, 1).Err())

		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		defer slavesDisk.Inject(faultfs.Rule{Ops: faultfs.OpSync | faultfs.OpMapFlush, Hook: func(faultfs.Call) { <-ctx.Done() }}).Remove()
		go a.b.replica.Pause(ctx, 1, 0) // it fails, because the slave cannot save the last tables
		a.until("the pause", a.b.replica.Paused)
		a.wantOffsetAsJava4("1")
		if !a.b.replica.Paused() {
			t.Error("the pause has ended before the response")
		}
	})
}
