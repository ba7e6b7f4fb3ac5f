package replica

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

func (l stalledLog) Range() (first, end offset) { return 0, l.end }
func (stalledLog) SyncFlush() bool              { return false }

func TestMasterThatMayLackMessagesWaitsForSilentSlaves(t *testing.T) {
	for name, c := range map[string]struct {
		end     offset
		crashed bool
		members map[int64]string
		want    time.Duration
		err     error
	}{
		"clean stop":            {end: 1, members: map[int64]string{1: "slave"}},
		"crashed":               {end: 1, crashed: true, members: map[int64]string{1: "slave"}, err: errSlaveAway},
		"empty":                 {members: map[int64]string{1: "slave"}, err: errSlaveAway},
		"empty, no slave known": {want: discoveryTimeout},
		"promoted":              {end: 1, crashed: true, members: map[int64]string{0: "former master"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			env := testEnv(func(req *remoting.Command) (*remoting.Command, error) {
				if req.Code != remoting.ReqGetBrokerClusterInfo {
					return nil, io.EOF
				}
				return handler.BodyResponse(&remoting.ClusterInfo{
					ClusterAddrTable: map[string][]string{"C": {"a"}}, BrokerAddrTable: map[string]remoting.BrokerData{"a": {BrokerAddrs: c.members}},
				}), nil
			})
			env.Log, env.Crashed, env.Config().Replicas = stalledLog{end: c.end}, c.crashed, 2
			n := &Node{env: *env, group: openGroup(env), started: time.Now()}
			n.loadCrash()
			if err := n.returnAsMaster(t.Context()); !errors.Is(err, c.err) || time.Since(n.started) != c.want {
				t.Errorf("%s: %v after %v, want %v", name, err, time.Since(n.started), c.want)
			}
		})
	}
}

// The archive counts messages as lost only if no member that is away may have them.
func TestFormerMasterCountsAsASlaveUntilItIsRetired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := testEnv(func(*remoting.Command) (*remoting.Command, error) { return nil, io.EOF })
		env.Log = stalledLog{end: 1}
		if err := openGroup(env).save(view{Members: map[int64]string{0: "former master"}}); err != nil {
			t.Fatal(err)
		}
		n := &Node{env: *env, group: openGroup(env)}
		n.state.Store(&roleState{Role: Role{Master: true}, quorum: n.slaveQuorum()})
		away := n.Slaves(t.Context())
		n.group.forget(t.Context(), func(string) bool { return true })
		if retired := n.Slaves(t.Context()); away != 1 || retired != 0 {
			t.Errorf("%d slaves while it is away and %d after it is retired, want 1 and 0", away, retired)
		}
	})
}

// The list of members names the broker's own address after it has moved to that of a
// slave, or when its store is a copy of the master's.
func TestMasterAtTheAddressOfASlave(t *testing.T) {
	for wasSlave, want := range map[bool]error{false: errSlaveAway, true: nil} {
		synctest.Test(t, func(t *testing.T) {
			env := testEnv(func(*remoting.Command) (*remoting.Command, error) { return nil, io.EOF })
			env.Log, env.Crashed, env.Config().Replicas = stalledLog{end: 1}, true, 2
			if err := openGroup(env).save(view{Members: map[int64]string{0: "master", 1: env.Addr}}); err != nil {
				t.Fatal(err)
			}
			if wasSlave {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				fencedNode(env).runSlave(ctx)
			}
			n := &Node{env: *env, group: openGroup(env), started: time.Now()}
			n.loadCrash()
			if err := n.returnAsMaster(t.Context()); !errors.Is(err, want) {
				t.Errorf("was a slave %v: %v, want %v", wasSlave, err, want)
			}
		})
	}
}

// waitingLog takes all bytes for the beginning of a record.
type waitingLog struct{ stalledLog }

func (waitingLog) Append(offset, []byte) error { return nil }

type idleBroker struct{ Broker }

func (idleBroker) CatchUpProgress(context.Context, Peer, bool) error { return nil }

// The log of a Gantry slave ends with a whole record. If the fetched one does not, a size
// is corrupt, and confirmed messages lie after it.
func TestFetchThatEndsInsideARecord(t *testing.T) {
	for java, wantErr := range map[bool]bool{false: true, true: false} {
		synctest.Test(t, func(t *testing.T) {
			env := testEnv(nil)
			env.Log, env.Broker = waitingLog{stalledLog{end: 100}}, idleBroker{}
			env.Config().Settings = settings.HAMaxSilence.With(env.Config().Settings, time.Minute)
			env.Dial = func(context.Context, string, string) (net.Conn, error) {
				ours, theirs := net.Pipe()
				go io.Copy(io.Discard, theirs)
				go theirs.Write(append(classic.appendHeader(nil, header{at: 100, size: 200}), make([]byte, 200)...))
				return ours, nil
			}
			if err := (&Node{env: *env}).fetch(t.Context(), new(profile), remoteLog{end: 300, java: java}, 0); (err != nil) != wantErr {
				t.Errorf("from a Java slave %v: %v", java, err)
			}
		})
	}
}

// oneRecordLog is a log whose only record is as long as the log.
type oneRecordLog struct{ stalledLog }

func (oneRecordLog) FileSize() int64 { return 1024 }

func (l oneRecordLog) RecordAt(from offset) (offset, []byte, error) {
	if from > 0 {
		return 0, nil, base.ErrNotFound
	}
	return 0, make([]byte, l.end), nil
}

// Both masters ask at the same moment, so each finds the other still waiting.
func TestOfTwoWaitingMastersWithEqualLogsOneGoesFirst(t *testing.T) {
	for other, want := range map[string]error{
		"192.0.2.0": errSlaveAway,
		"192.0.2.1": nil, // this broker, reached at another of its addresses
		"192.0.2.2": nil,
	} {
		env := testEnv(func(req *remoting.Command) (*remoting.Command, error) {
			resp := remoting.NewResponse(remoting.CodeSuccess, "")
			switch req.Code {
			case remoting.ReqGetBrokerConfig:
				resp.Body = []byte("brokerClusterName=C\nbrokerName=a\nbrokerId=0\nmappedFileSizeCommitLog=1024\nlistenPort=1\nbrokerIP1=" + other)
			case remoting.ReqGetBrokerRuntimeInfo:
				resp.Body = remoting.EncodeBody(&remoting.KVTable{Table: map[string]string{"commitLogMinOffset": "0", "commitLogMaxOffset": "100"}})
			case remoting.ReqViewMessageByID:
				resp.Body = make([]byte, 100)
			}
			return resp, nil
		})
		env.Log, env.Config().Replicas = oneRecordLog{stalledLog{end: 100}}, 2
		n := &Node{env: *env, crashed: true}
		if _, err := n.catchUpFromSlaves(t.Context(), view{Members: map[int64]string{0: "127.0.0.1:1"}}, 0); !errors.Is(err, want) {
			t.Errorf("beside %s: %v, want %v", other, err, want)
		}
	}
}

// slaveWith responds as a slave whose log reaches from 1024 to 2048, and whose tables have a lineage.
func slaveWith(lineage Lineage) func(*remoting.Command) (*remoting.Command, error) {
	return func(req *remoting.Command) (*remoting.Command, error) {
		resp := remoting.NewResponse(remoting.CodeSuccess, "")
		resp.Language = remoting.LanguageGo
		switch req.Code {
		case remoting.ReqGetBrokerConfig:
			resp.Body = []byte("brokerClusterName=C\nbrokerName=a\nbrokerId=1\nmappedFileSizeCommitLog=1024")
		case remoting.ReqGetBrokerRuntimeInfo:
			resp.Body = remoting.EncodeBody(&remoting.KVTable{Table: map[string]string{"commitLogMinOffset": "1024", "commitLogMaxOffset": "2048"}})
		case remoting.ReqGetTablesVersion:
			resp.Body, _ = json.Marshal(VersionResponse{Lineage: lineage})
		}
		return resp, nil
	}
}

func TestMasterStartsAlthoughItsSlaveFallsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env, silent := testEnv(nil), false
		env.Log = oneRecordLog{stalledLog{end: 100}}
		env.Invoke = func(ctx context.Context, _ string, req *remoting.Command) (*remoting.Command, error) {
			silent = silent || req.Code == remoting.ReqGetBrokerRuntimeInfo
			if silent {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return slaveWith(nil)(req)
		}
		n := fencedNode(env)
		n.started, n.group.view.Members = time.Now(), map[int64]string{1: "192.0.2.2:1"}
		if err := n.returnAsMaster(t.Context()); err != nil || !silent {
			t.Errorf("%v; the slave was asked for its log: %v", err, silent)
		}
	})
}

// The slave tells who it is, and then loses its connection, until it goes down for good.
func TestLateMasterOutlastsALostConnection(t *testing.T) {
	for losses, want := range map[int]error{1: nil, 100: io.EOF} {
		synctest.Test(t, func(t *testing.T) {
			lost := 0
			env := testEnv(func(req *remoting.Command) (*remoting.Command, error) {
				if req.Code == remoting.ReqGetBrokerRuntimeInfo {
					lost++
				} else if lost < losses {
					return slaveWith(nil)(req)
				}
				return nil, io.EOF
			})
			env.Log = oneRecordLog{stalledLog{end: 100}}
			n := fencedNode(env)
			n.started, n.group.view.Members = time.Now().Add(-returnTimeout), map[int64]string{1: "192.0.2.2:1"}
			if err := n.returnAsMaster(t.Context()); !errors.Is(err, want) || lost != min(losses, lateAttempts) {
				t.Errorf("%v after %d lost connections, want %v", err, lost, want)
			}
		})
	}
}

func TestSlaveWhoseLogBeginsAfterTheEndOfTheMasters(t *testing.T) {
	first, second := Step{Run: "first", Version: 1}, Step{Run: "second", Version: 2}
	promoted := versionContent{Version: 2, Run: "second", Lineage: Lineage{first, second}}
	copied := versionContent{Version: 1, Lineage: Lineage{first}}
	for name, c := range map[string]struct {
		own                      versionContent
		theirs                   Lineage
		protocol                 protocol
		async, crashed, isChosen bool
	}{
		"replaced master":           {own: promoted, theirs: Lineage{first}, crashed: true, isChosen: true},
		"back-up of the master":     {own: promoted, theirs: Lineage{first, second}},
		"slave without versions":    {own: promoted},
		"not promoted yet":          {own: copied, theirs: Lineage{first}, async: true},
		"elected":                   {own: copied, theirs: Lineage{first}, protocol: controlled},
		"elected, sends never wait": {own: copied, theirs: Lineage{first}, protocol: controlled, async: true, isChosen: true},
		"the same after a crash":    {own: copied, theirs: Lineage{first}, protocol: controlled, async: true, crashed: true},
	} {
		env := testEnv(slaveWith(c.theirs))
		env.Log = oneRecordLog{stalledLog{end: 100}}
		env.Config().Settings = settings.AllAckInSyncStateSet.With(env.Config().Settings, !c.async)
		n := &Node{env: *env, protocol: c.protocol, crashed: c.crashed, version: versionFile{now: c.own}}
		if err := n.catchUpFrom(t.Context(), &profile{Peer: env.peer("slave")}, 0); (err == nil) != c.isChosen {
			t.Errorf("%s: %v", name, err)
		}
	}
}
