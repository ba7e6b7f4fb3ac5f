package call

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// dialSilent connects to a server that reads requests and never responds.
func dialSilent(context.Context, string, string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	go io.Copy(io.Discard, theirs)
	return ours, nil
}

func TestSilentConnectionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dialled := 0
		client := remoting.NewClient(remoting.ClientOptions{Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			dialled++
			return dialSilent(ctx, network, addr)
		}})
		defer client.Close()
		for want := 1; want <= 2; want++ {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := Via(client)(ctx, "silent", remoting.NewRequest(remoting.ReqGetReplicaInfo, nil))
			if cancel(); !remoting.IsTimeout(err) || dialled != want {
				t.Errorf("request %d: %v after %d connections", want, err, dialled)
			}
		}
	})
}

func TestCallChecksAndDecodes(t *testing.T) {
	for _, c := range []struct {
		name     string
		code     int32
		body     string
		wantCode int32
		wantText string // of the error
	}{
		{"success", remoting.CodeSuccess, `{"table":{"k":"v"}}`, NoResponse, ""},
		{"refusal", remoting.CodeNoPermission, `{"table":{"k":"v"}}`, remoting.CodeNoPermission, "GET_BROKER_RUNTIME_INFO to peer:1: "},
	} {
		invoke := Invoker(func(context.Context, string, *remoting.Command) (*remoting.Command, error) {
			resp := remoting.NewResponse(c.code, "")
			resp.Body = []byte(c.body)
			return resp, nil
		})
		var kv remoting.KVTable
		resp, err := invoke.Call(t.Context(), "peer:1", remoting.NewRequest(remoting.ReqGetBrokerRuntimeInfo, nil), &kv)
		ok := c.wantText == ""
		if (err == nil) != ok || (resp != nil) != ok || (kv.Table["k"] == "v") != ok || Code(err) != c.wantCode || !ok && !strings.HasPrefix(err.Error(), c.wantText) {
			t.Errorf("%s: %v, %v, %v", c.name, resp, kv, err)
		}
	}
}

func TestWatchdogCountsOnlyTheServersTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := remoting.NewClient(remoting.ClientOptions{Dial: dialSilent})
		defer client.Close()
		conn, err := client.Conn(t.Context(), "silent")
		if err != nil {
			t.Fatal(err)
		}
		var w Watchdog
		closes := func(callerWaits time.Duration) bool {
			ctx, cancel := context.WithTimeout(t.Context(), callerWaits)
			defer cancel()
			within, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, closed, _ := w.Invoke(ctx, within, conn, remoting.NewRequest(remoting.ReqHeartBeat, nil))
			return closed
		}
		for range 2 * MaxTimeouts {
			if closes(time.Millisecond) {
				t.Fatal("an impatient caller has closed the connection")
			}
		}
		for n := 1; n <= MaxTimeouts; n++ {
			if got := closes(time.Minute); got != (n == MaxTimeouts) || got != (conn.Context().Err() != nil) {
				t.Errorf("timeout %d: closed %v, connection %v", n, got, conn.Context().Err())
			}
		}
	})
}
