package admin

import (
	"context"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/remoting"
)

// CorrectStoreTimes makes a master give new messages its clock's time again, if that clock agrees with
// now. It returns how far the store times were ahead, or 0 if they needed no correction.
func (a *Admin) CorrectStoreTimes(ctx context.Context, addr string, now time.Time) (time.Duration, error) {
	resp, err := ownreq.CorrectStoreTimes.Call(ctx, a.Invoke, addr, remoting.CorrectStoreTimesRequest{Now: now.UnixMilli()})
	return time.Duration(resp.Ahead) * time.Millisecond, err
}
