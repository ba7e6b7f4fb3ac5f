package server

import (
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// The broker advertises a port on which nothing listens, as in a container whose port is not
// published. It trusts the relay's own address, which must not open it to the relay's clients.
func TestRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		accounts := filepath.Join(t.TempDir(), "plain_acl.yml")
		if err := os.WriteFile(accounts, []byte("globalWhiteRemoteAddresses: [127.0.0.1]"), 0o600); err != nil {
			t.Fatal(err)
		}
		o := pairOptions(memfs.New())
		o.Relay, o.Broker.Config.AdvertisedPort = &RelayOptions{Listen: "127.0.0.1:0"}, 1
		var err error
		if o.Access, err = access.Open(access.Config{ACL: true, ACLFile: accounts}, access.Env{}); err != nil {
			t.Fatal(err)
		}
		p := newProcess(t, o)
		if err := p.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		addr := p.Servers().Relay.Addr.String()
		c, err := client.New(client.Options{Network: o.Network, NameServers: []string{addr}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		producer, err := client.NewProducer(c, client.ProducerOptions{Group: "producers"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := producer.Send(t.Context(), &message.Message{Topic: "T", Body: []byte("relayed")}); err != nil {
			t.Fatal(err)
		}
		received := make(chan string, 1)
		consumer, err := client.NewConsumer(t.Context(), c, client.ConsumerOptions{
			Group: "consumers", Subscriptions: map[string]client.Expression{"T": {}}, From: remoting.FromFirstOffset, Orderly: true,
			Handler: func(_ context.Context, m message.Ext) client.Result {
				received <- string(m.Body)
				return client.Consumed()
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer consumer.Close()
		if body := <-received; body != "relayed" {
			t.Errorf("received %q", body)
		}

		if resp, err := c.Invoke(t.Context(), addr, remoting.NewRequest(remoting.ReqGetBrokerConfig, nil)); err != nil || resp.Code != remoting.CodeRequestCodeNotSupported {
			t.Errorf("an administrator's request: %v, %v", resp, err)
		}
		stranger := remoting.NewClient(remoting.ClientOptions{Dial: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return o.Network.DialFrom(ctx, netip.MustParseAddr("127.0.0.2"), addr)
		}})
		defer stranger.Close()
		req := remoting.NewRequest(remoting.ReqGetMaxOffset, nil)
		req.Ext.Set("topic", "T")
		req.Ext.Set("queueId", "0")
		if resp, err := c.Invoke(t.Context(), addr, req); err != nil || resp.Err() != nil {
			t.Errorf("from the whitelisted address: %v, %v", resp, err)
		}
		if resp, err := stranger.Invoke(t.Context(), addr, req); err != nil || resp.Err() == nil {
			t.Errorf("from another address: %v, %v", resp, err)
		}
	})
}
