package doctor

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/remoting"
)

func TestLoneSyncMasterNamesTheSetting(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const advice = "inSyncReplicas=1"
		var log strings.Builder
		r := newRig(t)
		b := r.startBroker("broker-b", func(o *broker.Options) {
			o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		}, "brokerRole=SYNC_MASTER")
		r.topic(b, "T", 2, 2)
		wantWarnings := func(want int) {
			t.Helper()
			synctest.Wait()
			if strings.Count(log.String(), advice) != want {
				t.Errorf("want %d warnings:\n%s", want, &log)
			}
		}
		wantWarnings(1)
		req := remoting.NewRequest(remoting.ReqSendMessage, &remoting.SendMessageRequest{ProducerGroup: "P", Topic: "T", DefaultTopic: "T"})
		req.Body = []byte("x")
		for range 3 {
			resp := must(r.dial(b.Addr()).Invoke(t.Context(), req))(r)
			if resp.Code != remoting.CodeServiceNotAvailable || !strings.Contains(resp.Remark, advice) {
				t.Error(resp)
			}
		}
		wantWarnings(2)
	})
}

func TestSyncMasterThatIgnoresItsSlave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "brokerRole=SYNC_MASTER", "inSyncReplicas=1")
		r.expectHealthy(r.examine(nil))
		r.slave()
		r.expect(r.examine(nil), OneCopy, "may acknowledge a message that has only one copy", "settings set inSyncReplicas=2 -b "+r.a.Addr())
		r.set(r.a, "inSyncReplicas=2")
		r.expectHealthy(r.examine(nil))
	})
}
