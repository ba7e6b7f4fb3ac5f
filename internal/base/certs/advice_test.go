package certs

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

func guideFiles(cert string) Files {
	return Files{Cert: "testdata/" + cert, Key: "testdata/server-rc4.key", KeyPassword: "server"}
}

// The certificates of the TLS guide of rocketmq-docker name no host; those that come with it are
// signed with SHA-1, and have expired.
func TestRefusedCertificateNamesTheWayOut(t *testing.T) {
	const ca = "testdata/ca.crt"
	for _, c := range []struct {
		cert   string
		client Files
		want   string
	}{
		{"server.crt", Files{ServerCA: ca}, "--tls-any-name"},
		{"server.crt", Files{ServerCA: ca, AnyName: true}, ""},
		{"server.crt", Files{ServerCA: "testdata/server-sha1.crt", AnyName: true}, "--tls-ca"},
		{"server-sha1.crt", Files{ServerCA: ca, AnyName: true}, "-sha256"},
	} {
		leaf := load(t, guideFiles(c.cert)).current.Load().cert.Leaf
		m := load(t, c.client)
		err := m.Client(false).VerifyConnection(tls.ConnectionState{ServerName: host, PeerCertificates: []*x509.Certificate{leaf}})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %+v: %v, want %q", c.cert, c.client, err, c.want)
		}
	}
}

// lines passes on each line of a log.
type lines chan string

func (l lines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func TestListenerLogsWhyHandshakeFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))) // the certificates are valid by then
		network := memnet.New().Host()
		raw, err := network.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server, logged := guideFiles("server.crt"), make(lines, 1)
		server.ClientCA = "testdata/ca.crt"
		l := Listener(raw, load(t, server).Server(), true, slog.New(slog.NewTextHandler(logged, nil)))
		defer l.Close()
		conn, err := network.Dial(t.Context(), "tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		// Under TLS 1.3 the client finishes before the server has looked at its certificate.
		_ = tls.Client(conn, load(t, guideFiles("server-sha1.crt")).Client(true)).Handshake()
		if line := <-logged; !strings.Contains(line, "SHA-1") {
			t.Errorf("logged %s", line)
		}
	})
}
