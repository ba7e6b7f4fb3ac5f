package roles

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/subscriptions"
	"github.com/gantrymq/gantry/remoting"
)

func TestOnlyALastingRefusalOfAnotherBrokerIsNotTold(t *testing.T) {
	for code, want := range map[int32]struct{ fails, notTold bool }{
		remoting.CodeRequestCodeNotSupported: {false, false},
		remoting.CodeSystemBusy:              {true, false},
		remoting.CodeGoAway:                  {true, false},
		remoting.CodeNoPermission:            {true, true},
	} {
		others := OtherBrokers{Invoke: func(context.Context, string, *remoting.Command) (*remoting.Command, error) {
			return remoting.NewResponse(code, ""), nil
		}}
		_, err := others.VersionsAt(t.Context(), "other")
		if (err != nil) != want.fails || errors.Is(err, subscriptions.ErrNotTold) != want.notTold {
			t.Errorf("code %d gives the error %v, want %+v", code, err, want)
		}
	}
}

func TestVersionsReachSlavesAndOtherBrokers(t *testing.T) {
	withGroup(t, func(master, slave *member) {
		want := metadata.VersionTable{"G": {{Topic: "T", Type: remoting.ExpressionTag, Expression: "*"}}}
		master.Versions.Replace(want)
		slave.copyAll(slave.ExactMirror(master.peer()))
		if got := must(OtherBrokers{Invoke: slave.peer().Invoke}.VersionsAt(slave.t.Context(), "other")); !reflect.DeepEqual(got, want) {
			slave.t.Errorf("the slave tells %+v, want %+v", got, want)
		}
	})
}
