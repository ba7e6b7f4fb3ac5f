package remoting

import (
	"bytes"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

func TestWrongProtocolIsTold(t *testing.T) {
	for name, opts := range map[string]ServerOptions{
		"plain":          {},
		"TLS required":   {Options: Options{TLS: testTLS(t)}, TLSRequired: true},
		"TLS by client":  {Options: Options{TLS: &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return makeTLS() }}}},
		"PROXY optional": {Proxy: ProxyOptional},
	} {
		for _, scheme := range []string{"http", "https"} {
			t.Run(name+"/"+scheme, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := startServer(t, opts)
					post := func(protocols http.Protocols, size int) (*http.Response, string) {
						t.Helper()
						client := http.Client{Timeout: patience, Transport: &http.Transport{DialContext: s.network.Dial, Protocols: &protocols, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
						defer client.CloseIdleConnections()
						resp, err := client.Post(scheme+"://"+s.addr+"/apache.rocketmq.v2.MessagingService/QueryRoute", "application/grpc", bytes.NewReader(make([]byte, size)))
						if err != nil {
							t.Fatal(err)
						}
						defer resp.Body.Close()
						body, err := io.ReadAll(resp.Body)
						if err != nil {
							t.Fatal(err)
						}
						return resp, string(body)
					}
					var grpc, browser http.Protocols
					grpc.SetHTTP2(true)
					grpc.SetUnencryptedHTTP2(true)
					browser.SetHTTP1(true)
					browser.SetHTTP2(true)
					for _, size := range []int{0, 100_000} {
						if resp, _ := post(grpc, size); resp.Header.Get("grpc-status") != "12" || resp.Header.Get("grpc-message") != grpcNotice {
							t.Errorf("gRPC: %s, %v", resp.Status, resp.Header)
						}
						if resp, body := post(browser, size); resp.StatusCode != http.StatusBadRequest || body != httpNotice {
							t.Errorf("HTTP: %s, %q", resp.Status, body)
						}
					}
				})
			})
		}
	}
}

// converse sends data on a new connection and returns what the server writes
// until it closes. It needs virtual time.
func converse(s *testServer, data string) []byte {
	near, far := net.Pipe()
	s.ServeConn(far)
	go io.WriteString(near, data) // The server may close the connection first.
	answer, _ := io.ReadAll(near)
	synctest.Wait()
	return answer
}

func TestWrongProtocolIsLoggedOnceAMinute(t *testing.T) {
	for protocol, data := range map[string]string{"gRPC": h2Preface, "HTTP": "GET / HTTP/1.1\r\n\r\n"} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			s := newTestServer(t, ServerOptions{Options: Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}})
			defer s.Close()
			for range 3 {
				converse(s, data)
			}
			time.Sleep(base.RefusalRepeat)
			converse(s, data)
			if got := log.String(); strings.Count(got, "\n") != 2 || strings.Count(got, protocol+" client") != 2 || !strings.Contains(got, "connections=4") {
				t.Errorf("log:\n%s", got)
			}
		})
	}
}

// Whatever follows the preface, the server writes whole frames and then closes.
func FuzzAnswerGRPC(f *testing.F) {
	for typ := range byte(10) {
		f.Add(string(h2Frame(typ, 0, 1, make([]byte, h2PingLen))))
	}
	f.Fuzz(func(t *testing.T, frames string) {
		synctest.Test(t, func(t *testing.T) {
			s := newTestServer(t, ServerOptions{})
			defer s.Close()
			answer := converse(s, h2Preface+frames)
			end := 0
			for end+h2HeadLen <= len(answer) {
				end += h2HeadLen + int(answer[end+1])<<8 + int(answer[end+2])
			}
			if end == 0 || end != len(answer) {
				t.Errorf("answer %x", answer)
			}
		})
	})
}
