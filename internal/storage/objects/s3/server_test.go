package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const (
	accessKey = "KEYOFTHETEST"
	secretKey = "secret-of-the-test"
)

// TestMain hides the configuration of the machine.
func TestMain(m *testing.M) {
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "AWS_") {
			os.Unsetenv(name)
		}
	}
	os.Setenv("AWS_ACCESS_KEY_ID", accessKey)
	os.Setenv("AWS_SECRET_ACCESS_KEY", secretKey)
	os.Setenv("AWS_CONFIG_FILE", "no-such-file")
	os.Setenv("AWS_SHARED_CREDENTIALS_FILE", "no-such-file")
	m.Run()
}

// server is the bucket "bucket" in memory, with pages of two entries.
type server struct {
	mu      sync.Mutex
	objects map[string][]byte
	// foldersFirst sorts a folder without its "/", as servers with directories do.
	foldersFirst bool
}

func newServer() *server { return &server{objects: map[string][]byte{}} }

func respond(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, fmt.Sprintf("<Error><Code>%s</Code><Message>About %s.</Message></Error>", code, r.Header.Get("Authorization")), status)
	}
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	sum := md5.Sum(body)
	key := strings.TrimPrefix(r.URL.Path, "/bucket/")
	s.mu.Lock()
	defer s.mu.Unlock()
	data, exists := s.objects[key]
	switch {
	case key == "":
		s.list(w, r.URL.Query())
	case r.Method == http.MethodDelete:
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodGet && !exists:
		respond(404, "NoSuchKey")(w, r)
	case r.Method == http.MethodGet:
		http.ServeContent(w, r, "", time.Unix(1, 0), bytes.NewReader(data))
	case r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]):
		respond(400, "BadDigest")(w, r)
	case exists && r.Header.Get("If-None-Match") == "*":
		respond(412, "PreconditionFailed")(w, r)
	default:
		s.objects[key] = body
	}
}

func (s *server) list(w io.Writer, query url.Values) {
	prefix := query.Get("prefix")
	rank := func(name string) string {
		if s.foldersFirst {
			return strings.TrimSuffix(name, "/")
		}
		return name
	}
	found := map[string]bool{}
	for key := range s.objects {
		if name, ok := strings.CutPrefix(key, prefix); ok && key > query.Get("start-after") {
			found[prefix+strings.SplitAfter(name, "/")[0]] = true
		}
	}
	names := slices.SortedFunc(maps.Keys(found), func(a, b string) int { return strings.Compare(rank(a), rank(b)) })
	from, _ := strconv.Atoi(query.Get("continuation-token"))
	to := min(from+2, len(names))
	fmt.Fprintf(w, "<ListBucketResult><Name>bucket</Name><IsTruncated>%v</IsTruncated><NextContinuationToken>%d</NextContinuationToken>", to < len(names), to)
	for _, name := range names[from:to] {
		if strings.HasSuffix(name, "/") {
			fmt.Fprintf(w, "<CommonPrefixes><Prefix>%s</Prefix></CommonPrefixes>", name)
		} else {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", name, len(s.objects[name]))
		}
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

// pipes is a listener without a network, so that time can be virtual.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

// inBubble runs test in virtual time, on a bucket whose every connection leads to handler.
func inBubble(t *testing.T, parameters string, handler http.HandlerFunc, test func(*testing.T, *bucket)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		listener, server := make(pipes), &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			handler(w, r)
			// A pipe has no buffer. Without this, the client may see its write fail before it sees the response.
			_, _ = io.Copy(io.Discard, r.Body)
		})}
		go server.Serve(listener)
		synctest.Wait()
		defer server.Close()
		l, err := parseLocation("s3://bucket/p?endpoint=http://127.0.0.1:1" + parameters)
		if err != nil {
			t.Fatal(err)
		}
		test(t, newBucket(l, &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			listener <- far
			return near, nil
		}}))
		time.Sleep(time.Hour) // handlers end
	})
}
