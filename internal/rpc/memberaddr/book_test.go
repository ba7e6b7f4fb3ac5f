package memberaddr

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// startBroker returns the address of a server that says it has that brokerIP1.
func startBroker(t *testing.T, host *memnet.Host, ip1 string) string {
	mux := remoting.NewMux()
	mux.Handle(func(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
		resp := remoting.NewResponse(remoting.CodeSuccess, "")
		resp.Body = []byte("listenPort=1\nbrokerIP1=" + ip1 + "\n")
		return resp, nil
	}, remoting.ReqGetBrokerConfig)
	server, err := remoting.NewServer(remoting.ServerOptions{Options: remoting.Options{Mux: mux}})
	l, listenErr := host.Listen("127.0.0.1:0")
	if err != nil || listenErr != nil {
		t.Fatal(err, listenErr)
	}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return l.Addr().String()
}

func TestDialReachesOnlyTheMemberItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		member, stranger := startBroker(t, host, "clients"), startBroker(t, host, "other")
		for want, network := range map[string]map[string]string{
			"servers":   {"servers:1": member},
			"clients":   {"servers:1": stranger, "clients:1": member},
			"192.0.2.1": {"servers:1": stranger, "192.0.2.1:1": member},
			"":          {"servers:1": stranger, "192.0.2.1:1": stranger},
		} {
			var b Book
			b.Client.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
				if network[addr] == "" {
					return nil, io.EOF
				}
				return host.Dial(ctx, "tcp", network[addr])
			}
			b.Add(Member{Addr: "clients:1", HAAddr: "servers:2"})
			b.Add(Member{Addr: "clients:1", From: netip.MustParseAddr("192.0.2.1")})
			got := ""
			if conn, err := b.Dial(t.Context(), "tcp", "clients:1"); err == nil {
				got = b.ReachedAt("clients:1")
				_ = conn.Close()
			}
			if got != want {
				t.Errorf("reached at %q, want %q", got, want)
			}
		}
	})
}

func TestFullBookForgetsTheOldestMember(t *testing.T) {
	var b Book
	for i := range MaxMembers + 1 {
		b.Add(Member{Addr: "master:1"})
		b.Add(Member{Addr: fmt.Sprint("slave:", i), HAAddr: "ha:1"})
	}
	if len(b.entries) != MaxMembers || b.entries["master:1"] == nil || b.entries["slave:0"] != nil {
		t.Errorf("the book has %v", b.entries)
	}
}

func TestSilentAddressCostsOnlyItsHeadStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		late, peer := net.Pipe()
		_, got, err := First(t.Context(), 4, func(ctx context.Context, i int) (net.Conn, error) {
			switch i {
			case 0:
				<-ctx.Done()
				return late, nil
			case 1:
				return nil, io.EOF
			}
			conn, _ := net.Pipe()
			return conn, nil
		})
		if got != 2 || err != nil || time.Since(began) != headStart {
			t.Errorf("attempt %d after %v: %v", got, time.Since(began), err)
		}
		if _, err := peer.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the late connection: %v", err)
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add(`[{"addr":"a:1","haAddr":"[::1]:2","from":"192.0.2.1"},{"addr":"no port"}]`)
	f.Fuzz(func(t *testing.T, text string) {
		members := Parse(text)
		if again := Parse(Encode(members...)); len(members) > 0 && !reflect.DeepEqual(again, members) {
			t.Errorf("%v became %v", members, again)
		}
		for _, m := range members {
			if len(m.Hosts()) == 0 {
				t.Errorf("%+v has no host", m)
			}
		}
	})
}
