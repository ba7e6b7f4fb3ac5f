package server

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

// dial returns a bare connection from a machine.
func (s *site) dial(from, addr string) *remoting.Conn {
	c := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Network: s.host(from)}})
	s.t.Cleanup(func() { c.Close() })
	conn, err := c.Conn(s.t.Context(), addr)
	s.must(err)
	return conn
}

func TestRefusalOfASendBackIsWithheldFromClientsThatIgnoreIt(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	const master, slave = "10.0.0.3:10911", "10.0.0.4:10911"
	const timeout = -1
	for name, addr := range map[string]string{"master": master, "slave": slave, "relay": relayAddr} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *site) {
				s.startProxy()
				s.startGroup(func(o *Options) {
					o.Access = s.accounts()
					s.must(o.Broker.Set("autoCreateSubscriptionGroup", "false"))
				}, "10.0.0.3", "10.0.0.4")
				s.createTopic("10.0.0.3")
				_, err := s.producer(s.client("10.0.0.99", ann)).Send(s.t.Context(), text("m"))
				s.must(err)
				time.Sleep(time.Second)
				conn := s.dial("10.0.0.98", addr)
				want := func(code int32, language remoting.Language, version int32, user access.Credentials, group string, at int64) {
					t.Helper()
					req := requestTo("a", remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{Group: group, Offset: at, MaxReconsumeTimes: -1})
					req.Language, req.Version = language, version
					ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
					defer cancel()
					resp, err := conn.Invoke(ctx, user.Sign(req))
					if code == timeout && !errors.Is(err, context.DeadlineExceeded) || code != timeout && (err != nil || resp.Code != code) {
						t.Errorf("%v %d, group %s, position %d: got %v, %v; want code %d", language, version, group, at, resp, err, code)
					}
				}
				want(remoting.CodeSubscriptionGroupNotExist, remoting.LanguageJava, 317, ann, "Missing", 0)
				want(remoting.CodeSubscriptionGroupNotExist, remoting.LanguageGo, remoting.CurrentVersion, ann, "Missing", 0)
				want(timeout, remoting.LanguageGo, 317, ann, "Missing", 0)
				want(timeout, remoting.LanguageDotNet, 401, ann, "Missing", 0)
				want(timeout, remoting.LanguageGo, 317, access.Credentials{}, "TOOLS_CONSUMER", 0)
				// A relay or a slave that had got no response would by now give up on the master.
				time.Sleep(time.Minute)
				want(remoting.CodeSuccess, remoting.LanguageGo, 317, ann, "TOOLS_CONSUMER", 0)
				want(remoting.CodeSystemError, remoting.LanguageGo, 317, ann, "TOOLS_CONSUMER", 1<<40)
			})
		})
	}
}

// sendBackAsGo returns the response to a send-back of the Go client, or nil after its timeout.
func (s *site) sendBackAsGo(conn *remoting.Conn, user access.Credentials, h remoting.Header) *remoting.Command {
	req := remoting.NewRequest(remoting.ReqConsumerSendMsgBack, h)
	req.Language, req.Version = remoting.LanguageGo, 317
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
	defer cancel()
	resp, err := conn.Invoke(ctx, user.Sign(req))
	if !errors.Is(err, context.DeadlineExceeded) {
		s.must(err)
	}
	return resp
}

// A consumer may hold a message from the time when the relay had only one broker.
func TestRelayWithholdsTheRefusalOfASendBackThatNamesNoBroker(t *testing.T) {
	withSite(t, func(s *site) {
		s.twoBrokers("10.0.0.3")
		conn := s.connect(nil)
		if resp := s.sendBackAsGo(conn, ann, &remoting.SendBackRequest{Group: "G"}); resp != nil {
			t.Errorf("got %v, want no response", resp)
		}
		if resp := s.sendBackAsGo(conn, ann, nil); resp == nil || resp.Code == remoting.CodeSuccess {
			t.Errorf("without a header: got %v, want a refusal", resp)
		}
	})
}

// Access control reads the message before the request is forwarded. The consumer's route may still
// name an old master that has come back with an empty disk.
func TestSlaveThatLacksAMessageDoesNotCallItGone(t *testing.T) {
	withSite(t, func(s *site) {
		o := s.brokerOptions("10.0.0.3", "a", "brokerId=1", "brokerRole=SLAVE")
		o.Access = s.accountsWithBob()
		s.start("10.0.0.3", o)
		conn := s.dial("10.0.0.98", "10.0.0.3:10911")
		if resp := s.sendBackAsGo(conn, bob, &remoting.SendBackRequest{Group: "G"}); resp != nil {
			t.Errorf("got %v, want no response", resp)
		}
		view := remoting.NewRequest(remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{})
		if resp, err := conn.Invoke(s.t.Context(), bob.Sign(view)); err != nil || resp.Code != remoting.CodeSystemError {
			t.Errorf("a look-up got %v, %v; want to hear that this replica lacks the message", resp, err)
		}
	})
}
