package admin

import (
	"context"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// maxPatience bounds a request for which a broker that still responds gets more than the timeout.
const maxPatience = time.Hour

// InvokePatiently is Invoke for a request whose work grows with what a topic holds, such as the files of
// its lite topics. It waits beyond the timeout for as long as the broker responds to a question
// about that topic within the timeout.
func (a *Admin) InvokePatiently(ctx context.Context, addr string, req *remoting.Command) (*remoting.Command, error) {
	topic := req.Ext.Value("topic")
	watch, stop := context.WithCancel(ctx)
	work, giveUp := context.WithTimeout(ctx, maxPatience)
	silence := make(chan error, 1)
	go func() {
		defer close(silence)
		for base.Sleep(watch, a.c.Options().Timeout/2) {
			// A rejection is a response too.
			question := remoting.NewRequest(remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: topic})
			if _, err := a.c.Invoke(watch, addr, question); err != nil && watch.Err() == nil {
				silence <- err
				giveUp()
				return
			}
		}
	}()
	resp, err := a.Invoke(work, addr, req)
	stop()
	giveUp()
	if cause := <-silence; cause != nil && err != nil {
		return nil, cause
	}
	return resp, err
}
