package nameservers

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

// respond stands for name servers whose addresses say what they do.
func respond(ctx context.Context, addr string, req *remoting.Command) (*remoting.Command, error) {
	resp := remoting.NewResponse(remoting.CodeSuccess, addr)
	switch {
	case addr == "down":
		return nil, errors.New("connection refused")
	case addr == "silent":
		<-ctx.Done()
		return nil, ctx.Err()
	case addr == "busy":
		resp.Code = remoting.CodeSystemBusy
	case addr == "garbled":
		resp.Body = []byte(`{"orderTopicConf":"half","queueDatas":[`)
	case req.Code == remoting.ReqGetBrokerClusterInfo && addr == "empty":
		resp.Body = remoting.EncodeBody(&remoting.ClusterInfo{})
	case req.Code == remoting.ReqGetBrokerClusterInfo:
		resp.Body = remoting.EncodeBody(&remoting.ClusterInfo{BrokerAddrTable: map[string]remoting.BrokerData{"b": {BrokerAddrs: map[int64]string{0: addr}}}})
	case addr == "empty":
		resp.Code = remoting.CodeTopicNotExist
	default:
		resp.Body = remoting.EncodeBody(&remoting.TopicRouteData{QueueDatas: []remoting.QueueData{{BrokerName: addr}}})
	}
	return resp, nil
}

// recorded returns a list, and the addresses that it asks.
func recorded(addrs ...string) (*List, *[]string) {
	asked := new([]string)
	return New(addrs, func(ctx context.Context, addr string, req *remoting.Command) (*remoting.Command, error) {
		*asked = append(*asked, addr)
		return call.Invoker(respond).Within(time.Second)(ctx, addr, req)
	}), asked
}

func TestInvokeStaysWithTheServerThatResponded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, asked := recorded("down", "silent", "down", "busy", "empty", "good")
		for range 2 {
			if resp, err := l.Invoke(t.Context(), RouteRequest("T")); err != nil || resp.Code != remoting.CodeTopicNotExist {
				t.Errorf("got %v, %v, want the refusal of the first server that works", resp, err)
			}
		}
		if want := []string{"down", "silent", "busy", "empty", "empty"}; !slices.Equal(*asked, want) {
			t.Errorf("asked %v, want %v", *asked, want)
		}
	})
}

func TestLookupsSkipServersThatDoNotKnow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		addrs := []string{"silent", "empty", "garbled", "good", "other"}
		l, _ := recorded(addrs...)
		if route, err := l.Route(t.Context(), "T"); err != nil || route.QueueDatas[0].BrokerName != "good" || route.OrderTopicConf != "" {
			t.Errorf("route %+v, %v", route, err)
		}
		l, _ = recorded(addrs...)
		if info, err := l.Cluster(t.Context(), "b"); err != nil || Master(info, "b") != "good" {
			t.Errorf("cluster %+v, %v", info, err)
		}
	})
}

func TestErrorNamesEveryFailure(t *testing.T) {
	l, _ := recorded("down", "busy", "good")
	_, err := l.Cluster(t.Context(), "unknown")
	for _, want := range []string{"connection refused", "to busy", "good knows no master of unknown"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v lacks %q", err, want)
		}
	}
	if _, err := New(nil, respond).Route(t.Context(), "T"); !errors.Is(err, ErrNone) {
		t.Errorf("an empty list: %v", err)
	}
}

func TestAllWaitsForSilentServersOnlyWhileTheLoopRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		routes := All[remoting.TopicRouteData](t.Context(), New([]string{"silent", "a", "empty", "b"}, respond), time.Minute, RouteRequest("T"), nil)
		start := time.Now()
		for range routes {
			break
		}
		if took := time.Since(start); took != 0 {
			t.Errorf("the first route took %v", took)
		}
		if n := len(slices.Collect(routes)); n != 2 || time.Since(start) != time.Minute {
			t.Errorf("%d routes after %v, want 2 after the timeout", n, time.Since(start))
		}
	})
}

func TestAbsentTopicIsRecheckedBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := recorded("busy", "empty", "silent")
		start := time.Now()
		if _, err := l.Route(t.Context(), "T"); call.Code(err) != remoting.CodeTopicNotExist || time.Since(start) != recheckTimeout {
			t.Errorf("%v after %v, want TOPIC_NOT_EXIST after %v", err, time.Since(start), recheckTimeout)
		}
	})
}
