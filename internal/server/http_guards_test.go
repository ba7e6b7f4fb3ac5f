package server

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/certs/certstest"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestHTTPMessagesNeedTheirFlag(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", func(o *Options) { o.HTTP.Messages = false })
		s.same(strings.Contains(s.post(404, "T/messages", "m").Error, "--http-messages"), true)
	})
}

func TestHTTPRefusesWebPages(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil)
		s.topicT("", "a")
		s.post(200, "T/messages", "m", "Host", "mq.example", "Sec-Fetch-Mode", "cors") // as Node.js sends it
		for _, to := range []string{"T/messages", "T/groups/G/receive"} {
			s.post(403, to, "{}", "Origin", "https://other.example")
			s.post(403, to, "{}", "Origin", "null")
			s.post(403, to, "{}", "Sec-Fetch-Site", "cross-site")
			s.post(403, to, "{}", "Origin", "http://rebound.example", "Host", "rebound.example")
		}
		s.serve("b", func(o *Options) { o.HTTP.Listen, o.HTTP.Console = "127.0.0.1:80", true })
		s.from, s.url = brokerIPs["b"], "http://127.0.0.1"
		s.post(403, "T/messages", "m", "Host", "rebound.example")
		for path, want := range map[string]int{"/topics/T/groups/G/receive": 405, "/topics": 200, "/openapi.yaml": 200} {
			status, _ := get(s.t, s.edge, path)
			s.same(status, want)
		}
		s.same(s.drain("G", ""), "[m]")
	})
}

func TestHTTPUsersAndRights(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		file := filepath.Join(s.t.TempDir(), "plain_acl.yml")
		s.must(os.WriteFile(file, []byte(`
globalWhiteRemoteAddresses: [10.0.0.99]
accounts:
- {accessKey: producer, secretKey: producer-hush, defaultTopicPerm: DENY, defaultGroupPerm: SUB, topicPerms: [T=PUB]}
- {accessKey: consumer, secretKey: consumer-hush, defaultTopicPerm: SUB, defaultGroupPerm: DENY, groupPerms: [G=SUB]}`), 0o600))
		control, err := access.Open(access.Config{ACL: true, ACLFile: file}, access.Env{})
		s.must(err)
		s.serve("a", func(o *Options) { o.Access, o.HTTP.User, o.HTTP.Password = control, "console", "console-hush" }, "aclEnable=true")
		s.post(200, "T/messages", "whitelisted")
		s.from = "10.0.0.50"
		s.same(s.post(401, "T/messages", "m", "X-Forwarded-For", "10.0.0.99").header.Get("WWW-Authenticate") != "", true)
		s.user = access.Credentials{AccessKey: "producer", SecretKey: "wrong"}
		s.post(401, "T/messages", "m")
		for _, c := range []struct {
			user, to string
			status   int
		}{
			{"console", "T/messages", 401}, {"producer", "T/batch", 200}, {"producer", "U/messages", 403}, {"producer", "T/groups/G/receive", 403},
			{"consumer", "T/batch", 403}, {"consumer", "T/groups/G/receive", 200}, {"consumer", "T/groups/H/receive", 403},
			{"consumer", "T/groups/H/ack", 403}, {"consumer", "T/groups/H/nack", 403}, {"consumer", "T/groups/H/extend", 403},
		} {
			s.user = access.Credentials{AccessKey: c.user, SecretKey: c.user + "-hush"}
			s.post(c.status, c.to, "{}")
		}

		runtime, err := admin.New(s.operator).FullRuntime(s.ctx, "10.0.0.3:10911")
		s.must(err)
		all, err := refused.Decode(runtime[ownfield.Refused])
		s.must(err)
		kinds := make(map[string]refused.Kind)
		for _, r := range all {
			kinds[r.Client+" "+r.Topic] = r.Kind
		}
		s.same(kinds["10.0.0.50@http#producer U"], refused.Denied)
		s.same(kinds["10.0.0.50@http#H T"], refused.Denied)
	})
}

func TestHTTPTLSAndOwnUser(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		cert, key := certstest.Write(s.t)
		source, err := certs.Load(certs.Files{Cert: cert, Key: key, ClientCA: cert})
		s.must(err)
		s.connections = Connections{Certs: source, TLS: source.Server(), ClientTLS: source.Client(true), TLSRequired: true}
		s.serve("a", func(o *Options) { o.HTTP.User, o.HTTP.Password = ann.AccessKey, ann.SecretKey })
		s.user = ann
		s.post(403, "T/messages", "m")
		s.url, s.tls = "https://10.0.0.3:80", &tls.Config{InsecureSkipVerify: true}
		s.post(403, "T/messages", "m")
		s.tls = source.Client(true)
		s.post(200, "T/messages", "m")
		s.user.SecretKey = "wrong"
		s.post(401, "T/messages", "m")
	})
}

func TestHTTPIsCounted(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.post(200, "T/messages", "m")
		s.post(400, "T/messages?delay=soon", "m")
		s.one("")
		_, page := get(s.t, s.edge, "/metrics")
		for _, line := range []string{
			`_count\{.*protocol_type="http",request_code="send_message",response_code="ok".*\} 1`,
			`_count\{.*protocol_type="http",request_code="receive_message",response_code="ok".*\} 1`,
			`gantry_malformed_requests_total\{.*protocol_type="http",request_code="send_message".*\} 1`,
		} {
			if !regexp.MustCompile(line).MatchString(page) {
				s.t.Errorf("the metrics lack %s", line)
			}
		}
	})
}

// stall sends the head of a request, and then neither writes nor reads.
func (s *webSite) stall(to string, length int) net.Conn {
	conn, err := s.host(s.from).Dial(s.ctx, "tcp", "10.0.0.3:80")
	s.must(err)
	s.t.Cleanup(func() { conn.Close() })
	fmt.Fprintf(conn, "POST /topics/%s HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n", to, length)
	synctest.Wait()
	return conn
}

func TestHTTPStaysWithinTheBudget(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withWebSite(t, func(s *webSite) {
		memory := base.NewBudget(2 << 20)
		s.serve("a", func(o *Options) { o.Memory = memory })
		s.topicT("", "a")
		s.post(413, "T/batch", strings.Repeat(gzipped(strings.Repeat(" ", 1<<20)), 30), "Content-Encoding", "gzip")
		s.same(memory.Stats().Lent, 0)

		large := gzipped(strings.Repeat("\x01", 900<<10)) // six times as much in JSON
		waitsForTheCut := func() {
			s.t.Helper()
			s.post(429, "T/messages", large, "Content-Encoding", "gzip")
			s.post(200, "Small/messages", "m")
			s.post(429, "T/messages", large, "Content-Encoding", "gzip")
			s.post(200, "T/messages", large, "Content-Encoding", "gzip")
			s.same(memory.Stats().Lent, 0)
		}
		writer := s.stall("T/messages", 800<<10)
		waitsForTheCut()
		status, _ := io.ReadAll(io.LimitReader(writer, 12))
		s.same(string(status), "HTTP/1.1 408")

		s.stall("T/groups/G/receive?invisible=1h", 0)
		waitsForTheCut()
		time.Sleep(10 * time.Second)
		s.same(len(s.drain("G", "")), 2) // the message of the broken response does not wait for an hour

		for range 32 {
			s.stall("T/groups/G/receive", 0)
		}
		s.post(429, "T/groups/G/receive", "")
		s.post(200, "T/messages", "m")
	})
}

func TestHTTPBodyMayTakeAsLongAsASlowLinkNeeds(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", func(*Options) {})
		s.topicT("", "a")
		const size, piece = 3 << 20, 1 << 10
		line := `"` + strings.Repeat("x", piece-3) + "\"\n"
		statusAt := func(piecesPerSecond int) string {
			conn := s.stall("T/batch", size)
			go func() {
				for sent := 0; sent < size; sent += piecesPerSecond * piece {
					time.Sleep(time.Second)
					if _, err := io.WriteString(conn, strings.Repeat(line, piecesPerSecond)); err != nil {
						return
					}
				}
			}()
			status, _ := io.ReadAll(io.LimitReader(conn, 12))
			conn.Close()
			time.Sleep(2 * time.Second) // for the writer to end
			return string(status)
		}
		s.same(statusAt(24), "HTTP/1.1 200") // 128 s in all
		s.same(statusAt(1), "HTTP/1.1 408")
	})
}

// Metrics name topics and groups, and need no login unless access control is on.
func TestLoopbackPortHasItsPagesOnlyUnderItsOwnName(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		status := func(from, url, host string) int {
			req, _ := http.NewRequestWithContext(s.ctx, "GET", url, nil)
			req.Host = host
			resp, err := (&http.Transport{DialContext: s.host(from).Dial, DisableKeepAlives: true}).RoundTrip(req)
			s.must(err)
			resp.Body.Close()
			return resp.StatusCode
		}
		s.serve("a", nil)
		s.same(status(s.from, s.url+"/metrics", "mq.example"), 200)

		s.serve("b", func(o *Options) {
			o.HTTP.Listen, o.HTTP.User, o.HTTP.Password = "127.0.0.1:80", "console", "console-hush"
			o.HTTP.Profiles = map[string]http.HandlerFunc{"heap": http.RedirectHandler("/", http.StatusFound).ServeHTTP}
		})
		for path, want := range map[string]int{"/metrics": 200, "/": 200, "/debug/pprof/heap": 302} {
			s.same(status(brokerIPs["b"], "http://127.0.0.1"+path, "localhost:80"), want)
			s.same(status(brokerIPs["b"], "http://127.0.0.1"+path, "rebound.example"), 403)
		}
		s.same(status(brokerIPs["b"], "http://127.0.0.1/healthz", "rebound.example"), 200)
	})
}
