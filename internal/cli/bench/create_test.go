package bench

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/remoting"
)

func TestNewTopicsAndGroupsAreDeleted(t *testing.T) {
	for mode, listing := range map[string]int32{"topics": remoting.ReqGetAllTopicConfig, "groups": remoting.ReqGetAllSubscriptionGroupConfig} {
		t.Run(mode, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				interrupted, interrupt := context.WithCancel(t.Context())
				defer interrupt()
				pair, c := startPair(t, client.Options{Check: func(req *remoting.Command) error {
					if frame, _ := remoting.AppendFrame(nil, req); bytes.Contains(frame, []byte("GantryBench_")) {
						interrupt()
					}
					return nil
				}})
				check := func(ctx context.Context, keep bool) {
					t.Helper()
					if _, err := Broker(ctx, c, mode, Load{Topic: "T", Messages: 2, Size: 1, Callers: 2, Keep: keep}); !errors.Is(err, ctx.Err()) {
						t.Fatal(err)
					}
					for _, code := range []int32{listing, remoting.ReqGetAllTopicConfig} {
						resp, err := c.Invoke(t.Context(), pair.Addr, remoting.NewRequest(code, nil))
						must(t, err)
						if bytes.Contains(resp.Body, []byte("GantryBench_")) != keep {
							t.Errorf("keep is %v, and the broker has %s", keep, resp.Body)
						}
					}
				}
				check(interrupted, false)
				check(t.Context(), false)
				check(t.Context(), true)
			})
		})
	}
}
