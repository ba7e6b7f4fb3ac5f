package remoting

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/certs"
)

// A server answers gRPC and HTTP clients, which have the wrong port, with an error
// in their own protocol that says what they reached.

// Reasons for closing such connections.
var (
	errGRPC = frameErrorf("a gRPC client, but this port speaks remoting")
	errHTTP = frameErrorf("an HTTP client, but this port speaks remoting")
)

// What their users read. grpc-message allows printable ASCII except "%".
const (
	portNotice = "This is the remoting port of a Gantry (RocketMQ) name server or broker. "
	grpcNotice = portNotice + "It does not take this gRPC connection. Give the client the gRPC port of a broker, 8081 by default, " +
		"with TLS if the broker requires it."
	httpNotice = portNotice + "It does not speak HTTP. Connect with a RocketMQ client, mqadmin or the gantry command.\n"
)

// refuseHTTP looks at the next bytes. If they begin a request of HTTP/1 or HTTP/2,
// it answers within HandshakeTimeout and returns errHTTP or errGRPC.
func (c *Conn) refuseHTTP() error {
	if err := c.in.fill(1); err != nil {
		return err
	}
	if first := c.in.buffered()[0]; first < 'A' || first > 'Z' {
		return nil
	}
	if err := c.in.fill(wordLen); err != nil {
		return err
	}
	reason, answer := errHTTP, c.answerHTTP1
	switch string(c.in.buffered()[:wordLen]) {
	case "GET ", "HEAD", "POST", "PUT ", "DELE", "OPTI", "PATC", "CONN", "TRAC":
	case h2Preface[:wordLen]:
		reason, answer = errGRPC, c.answerGRPC
	default:
		return nil
	}
	c.handshake.Store(c.ep.clock.Load())
	c.noteWrongPort(reason)
	answer() // The connection is closed even if this fails.
	return reason
}

// answerHTTP1 answers one request with status 400.
func (c *Conn) answerHTTP1() error {
	resp := fmt.Sprintf("HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n", len(httpNotice))
	if string(c.in.buffered()[:wordLen]) != "HEAD" {
		resp += httpNotice
	}
	if _, err := io.WriteString(c.nc, resp); err != nil {
		return err
	}
	// Closing with unread bytes resets the connection, which can destroy the answer.
	if half, ok := c.nc.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		return c.in.discard(MaxFrameSize)
	}
	return nil
}

// HTTP/2 (RFC 9113) as far as answerGRPC needs it. A frame, big-endian:
//
//	u24 length | u8 type | u8 flags | u32 stream | payload
const (
	h2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	h2HeadLen = 9
	h2PingLen = 8

	h2Data         = 0
	h2Headers      = 1
	h2Settings     = 4
	h2Ping         = 6
	h2WindowUpdate = 8

	h2Ack        = 1
	h2EndStream  = 1
	h2EndHeaders = 4
)

func h2Frame(typ, flags byte, stream uint32, payload []byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(payload))<<8|uint32(typ))
	b = binary.BigEndian.AppendUint32(append(b, flags), stream)
	return append(b, payload...)
}

// grpcRefusal returns the header block that ends a call with the status
// UNIMPLEMENTED, as literals of HPACK (RFC 7541).
func grpcRefusal() (block []byte) {
	const maxShort = 127 // from this length on, the rest of it follows as a varint
	for _, f := range (Fields{{":status", "200"}, {"content-type", "application/grpc"}, {"grpc-status", "12"}, {"grpc-message", grpcNotice}}) {
		block = append(block, 0)
		for _, s := range []string{f.Name, f.Value} {
			block = append(block, byte(min(len(s), maxShort)))
			if len(s) >= maxShort {
				block = binary.AppendUvarint(block, uint64(len(s)-maxShort))
			}
			block = append(block, s...)
		}
	}
	return block
}

// answerGRPC rejects every call until the connection closes. It keeps no state
// for streams and decodes no request.
func (c *Conn) answerGRPC() error {
	skip, reply := len(h2Preface), h2Frame(h2Settings, 0, 0, nil)
	for {
		if err := c.in.discard(skip); err != nil {
			return err
		}
		if reply != nil {
			if _, err := c.nc.Write(reply); err != nil {
				return err
			}
		}
		if err := c.in.fill(h2HeadLen); err != nil {
			return err
		}
		head := c.in.buffered()
		length, typ, flags, stream := binary.BigEndian.Uint32(head)>>8, head[3], head[4], binary.BigEndian.Uint32(head[5:])
		skip, reply = h2HeadLen+int(length), nil
		switch {
		case typ == h2Headers:
			reply = h2Frame(h2Headers, h2EndStream|h2EndHeaders, stream, grpcRefusal())
		case typ == h2Data && length > 0:
			reply = h2Frame(h2WindowUpdate, 0, 0, binary.BigEndian.AppendUint32(nil, length))
		case typ == h2Settings && flags&h2Ack == 0:
			reply = h2Frame(h2Settings, h2Ack, 0, nil)
		case typ == h2Ping && flags&h2Ack == 0 && length == h2PingLen:
			if err := c.in.fill(skip); err != nil {
				return err
			}
			reply = h2Frame(h2Ping, h2Ack, 0, c.in.buffered()[h2HeadLen:skip])
		}
	}
}

// serverTLS returns the configuration for accepted connections: own, or one with a
// temporary certificate, extended so that gRPC and HTTP clients get through the handshake. They
// name their protocol in it (ALPN), which remoting clients do not.
func serverTLS(own *tls.Config) *tls.Config {
	outer := new(tls.Config)
	if own != nil {
		outer = own.Clone()
	}
	choose := outer.GetConfigForClient
	outer.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		config := own
		if choose != nil {
			chosen, err := choose(hello)
			if err != nil {
				return nil, err
			}
			if chosen != nil {
				config = chosen
			}
		}
		protocols := []string{"http/1.1", "h2"} // browsers offer both, gRPC only the second
		web := slices.ContainsFunc(hello.SupportedProtos, func(p string) bool { return slices.Contains(protocols, p) })
		if config == nil {
			cert, err := temporaryCertificate()
			if err != nil {
				return nil, err
			}
			config = &tls.Config{Certificates: []tls.Certificate{cert}}
		}
		if web && len(config.NextProtos) == 0 {
			config = config.Clone()
			config.NextProtos = protocols
		}
		return config, nil
	}
	return outer
}

// temporaryCertificate is a self-signed certificate for servers without one. RocketMQ's
// servers make one too, and its clients accept any certificate by default.
var temporaryCertificate = sync.OnceValues(func() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: certs.TemporaryName},
		NotBefore: time.Now().AddDate(0, 0, -1),
		NotAfter:  time.Now().AddDate(10, 0, 0),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
})

// wrongPortLog counts the connections of one protocol and paces their warnings.
type wrongPortLog struct {
	conns atomic.Int64
	lines base.RefusalLog
}

// noteWrongPort warns of a client that is rejected with errGRPC or errHTTP.
func (c *Conn) noteWrongPort(reason error) {
	if a := &c.ep.accept; errors.Is(reason, errGRPC) && a.grpc != nil && a.tlsRequired && c.TLS() == nil {
		c.noteHandshake(certs.ErrPlain) // the port is right
		return
	}
	c.logged = true
	l, msg := &c.ep.httpClients, "HTTP client rejected: this port speaks RocketMQ's remoting protocol"
	if errors.Is(reason, errGRPC) {
		l, msg = &c.ep.grpcClients, "gRPC client rejected: this port speaks RocketMQ's remoting protocol"
		c.tellRefusal(nil, errors.New(msg))
	}
	l.lines.Note(c.ep.log, slog.LevelWarn, "", msg, "remote", c.RemoteAddr(), "local", c.local, "connections", l.conns.Add(1))
}
