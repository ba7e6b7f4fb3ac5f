package cli

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/certs/certstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/remoting"
)

func TestTLS(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		cert, key := certstest.Write(t)
		s := newBench(t).serve("--tls-cert", cert, "--tls-key", key, "--tls-required")
		for _, args := range [][]string{{"--tls-ca", cert}, {"--tls-skip-verify"}} {
			s.must(exitOK, append([]string{"send", "Orders", "--body", "x"}, args...)...)
		}
		out := s.must(exitOK, "receive", "Orders", "--from-earliest", "-n", "2", "--json", "--tls-ca", cert)
		if n := len(jsonLines[msgtext.Message](t, out)); n != 2 {
			t.Errorf("%d messages", n)
		}
		for name, args := range map[string][]string{
			"plain": nil, "unknown certificate": {"--tls"}, "no such file": {"--tls-ca", cert + ".none"}, "no certificate": {"--tls-ca", key},
		} {
			if got := s.ask(append([]string{"send", "Orders", "--body", "x"}, args...)...); got.code != exitFailed || got.stdout != "" {
				t.Errorf("%s: exit code %d, %q", name, got.code, got.stdout)
			}
		}
	})
}

// Under "serve", --tls-required left the name server and the controller open to plain connections.
func TestTLSRequiredMeansEveryPort(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cert, key := certstest.Write(t)
		b := newBench(t)
		plainNames := b.server("namesrv", "--data", "/names", "--listen", "127.0.0.1:0")
		s := b.serve("--tls-cert", cert, "--tls-key", key, "--tls-required", "--controller-listen", "127.0.0.1:0", "--http", "127.0.0.1:0",
			"--set", "minInSyncReplicas=1", "--set", "namesrvAddr="+plainNames.at.NameServer)
		s.pollUntil("a master", func() bool { return s.ask("send", "Orders", "--body", "x", "--tls-ca", cert).code == exitOK })
		s.pollUntil("the route at the other name server", func() bool { return plainNames.ask("admin", "topicRoute", "-t", "Orders").code == exitOK })
		for _, addr := range []string{s.at.NameServer, s.at.Controller, s.at.Broker} {
			if resp, err := s.b.invokeAs("", nil, addr, remoting.ReqGetBrokerClusterInfo); err == nil {
				t.Errorf("%s answers without TLS: %v", addr, resp)
			}
		}
		s.b.wantPage(nil, "http://"+s.at.HTTP+"/metrics", 403, "requires TLS")
		s.b.wantPage(nil, "http://"+s.at.HTTP+"/topics", 403, "requires TLS")
	})
}

func TestHealthProbesNeedNoCertificate(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cert, key := certstest.Write(t)
		s := newBench(t).serve("--tls-cert", cert, "--tls-key", key, "--tls-client-ca", cert, "--http", "127.0.0.1:0")
		anonymous := &tls.Config{InsecureSkipVerify: true}
		for _, port := range []string{"http://" + s.at.HTTP, "https://" + s.at.HTTP} {
			for path, status := range map[string]int{"/healthz": 200, "/readyz": 200, "/metrics": 403, "/topics": 403, "/": 403} {
				s.b.wantPage(anonymous, port+path, status, "")
			}
		}
		foreignCert, foreignKey := certstest.Write(t)
		foreign, err := certs.Load(certs.Files{Cert: foreignCert, Key: foreignKey})
		if err != nil {
			t.Fatal(err)
		}
		if s.b.shakeHands(s.at.HTTP, foreign.Client(true)) == nil {
			t.Error("a certificate of another authority is accepted")
		}
	})
}

func TestExpiredCertificateIsReported(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cert, key := certstest.WriteValid(t, time.Unix(1e8, 0), time.Unix(1e9, 0))
		s := newBench(t).server("namesrv", "--data", "/names", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--tls-cert", cert, "--tls-key", key)
		s.b.wantPage(nil, "http://"+s.at.HTTP+"/metrics", 200, fmt.Sprintf("gantry_tls_certificate_expiry_timestamp_seconds{file=%q} 1e+09", cert))
		if log := s.stderr.String(); !strings.Contains(log, "a certificate has expired") {
			t.Errorf("no warning in\n%s", log)
		}
	})
}

// TestBrokerTLS: a broker registers with a name server that takes TLS only.
func TestBrokerTLS(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cert, key := certstest.Write(t)
		b := newBench(t)
		names := b.server("namesrv", "--data", "/names", "--listen", "127.0.0.1:0", "--tls-cert", cert, "--tls-key", key, "--tls-required")
		s := b.server("broker", "--namesrv", names.at.NameServer, "--data", "/data", "--listen", "127.0.0.1:0",
			"--tls-cert", cert, "--tls-key", key, "--tls-required", "--tls-ca", cert)
		args := []string{"--namesrv", names.at.NameServer, "--tls-ca", cert}
		b.must(exitOK, append([]string{"send", "Orders", "--body", "x"}, args...)...)
		b.must(exitOK, append([]string{"receive", "Orders", "--from-earliest", "-n", "1"}, args...)...)
		if got := s.stop(); got.code != exitOK || strings.Contains(got.stderr, "not registered") {
			t.Errorf("exit code %d\n%s", got.code, got.stderr)
		}
		if got := b.run("broker", "--namesrv", names.at.NameServer, "--data", "/data", "--tls-ca", cert+".none"); got.code != exitFailed || !strings.Contains(got.stderr, "--tls-ca") {
			t.Errorf("no such file: exit code %d\n%s", got.code, got.stderr)
		}
	})
}

// TestProxyProtocol: a broker that requires the preamble serves those that send
// it, and believes it.
func TestProxyProtocol(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--proxy-protocol", "required", "-v")
		for _, tc := range []struct {
			preamble string
			served   bool
		}{
			{"PROXY TCP4 203.0.113.7 127.0.0.1 4711 10911\r\n", true},
			{"", false},
		} {
			nc := s.b.dial(s.at.Broker)
			frame, err := remoting.AppendFrame([]byte(tc.preamble), remoting.NewRequest(remoting.ReqGetBrokerConfig, nil))
			if err != nil {
				t.Fatal(err)
			}
			if err := nc.SetDeadline(time.Now().Add(patience)); err != nil {
				t.Fatal(err)
			}
			if _, err := nc.Write(frame); err != nil {
				t.Fatal(err)
			}
			_, err = bufio.NewReader(nc).ReadByte()
			if served := err == nil; served != tc.served {
				t.Errorf("with %q: served %v, %v", tc.preamble, served, err)
			}
		}
		if got := s.stop(); !strings.Contains(got.stderr, "203.0.113.7:4711") {
			t.Errorf("the address of the preamble is not in the log\n%s", got.stderr)
		}
	})
}

// TestClosedWhileServing: a client that is cut off by the end of the server gets
// an error, and the server ends all the same.
func TestClosedWhileServing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s := b.serve()
		s.must(exitOK, "send", "Orders", "--body", "x")
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		got := make(chan outcome, 1)
		first := &lockedBuffer{lines: make(chan string, 1)}
		go func() {
			a := b.app(first, new(lockedBuffer))
			got <- outcome{code: a.main(ctx, []string{"receive", "Orders", "--from-earliest", "--namesrv", s.at.NameServer})}
		}()
		<-first.lines
		synctest.Wait() // it holds pulls now
		if out := s.stop(); out.code != exitOK {
			t.Errorf("exit code %d\n%s", out.code, out.stderr)
		}
		cancel()
		if out := <-got; out.code != exitOK { // it has printed what there was
			t.Errorf("exit code %d", out.code)
		}
		if out := b.must(exitOK, "store", "info", "/data"); !strings.Contains(out, "stopped cleanly") {
			t.Error(fmt.Sprint(out))
		}
	})
}

// The files are made as the TLS guide of rocketmq-docker says: an encrypted key, and no host name.
func TestCertificatesMadeForRocketMQ(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const dir = "../base/certs/testdata/"
		time.Sleep(365 * 24 * time.Hour) // they were made after testNow
		own := []string{"--tls-cert", dir + "server.crt", "--tls-key", dir + "server-rc4.key"}
		b := newBench(t)
		if got := b.run(append([]string{"serve"}, own...)...); got.code != exitFailed || !strings.Contains(got.stderr, "--tls-key-password-file") {
			t.Errorf("without the password: exit code %d, %s", got.code, got.stderr)
		}
		s := b.serve(append(own, "--tls-key-password-file", writeFile(t, "password", "server\n"), "--tls-required")...)
		send := []string{"send", "T", "--body", "m", "--namesrv", s.at.NameServer, "--tls-ca", dir + "ca.crt"}
		if got := b.run(send...); got.code != exitFailed || !strings.Contains(got.stderr, "--tls-any-name") {
			t.Errorf("a client that checks the name: exit code %d, %s", got.code, got.stderr)
		}
		b.must(exitOK, append(send, "--tls-any-name")...)
	})
}
