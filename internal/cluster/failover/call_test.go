package failover

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

func TestSilentConnectionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dialled := 0
		client := remoting.NewClient(remoting.ClientOptions{Dial: func(context.Context, string, string) (net.Conn, error) {
			dialled++
			ours, theirs := net.Pipe()
			go io.Copy(io.Discard, theirs)
			return ours, nil
		}})
		defer client.Close()
		for want := 1; want <= 2; want++ {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := Invoke(ctx, client, "silent", remoting.NewRequest(remoting.ReqGetReplicaInfo, nil))
			if cancel(); !remoting.IsTimeout(err) || dialled != want {
				t.Errorf("request %d: %v after %d connections", want, err, dialled)
			}
		}
	})
}
