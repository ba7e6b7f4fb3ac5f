package place

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

func TestOpen(t *testing.T) {
	for location, want := range map[string]string{
		"a/b": "a/b", "/a b/c:d": "/a b/c:d", "./s3:x": filepath.Clean("./s3:x"), "12:00": "12:00", "file:///a%20b": "/a b", "file://localhost/a": "/a", "file:/a": "/a",
	} {
		if s, err := Open(memfs.New(), nil, location); err != nil || s.String() != filepath.FromSlash(want) {
			t.Errorf("%s: %v, %v; want %s", location, s, err, want)
		}
	}
	for _, location := range []string{"", "s3:/bucket", "s3:bucket", "gs://bucket", "https://key:SECRET@host", "file://relative/a", "file:a", "file:///a?b"} {
		if s, err := Open(memfs.New(), nil, location); err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%q: %v, %v; want an error", location, s, err)
		}
	}
}

func TestOpenMakesNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		l, err := host.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		refuse := func(_ http.ResponseWriter, r *http.Request) { t.Errorf("a request for %s", r.URL) }
		server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(refuse)}}
		server.Start()
		defer server.Close()
		s, err := Open(nil, host, "s3://bucket/a?endpoint="+server.URL)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := objects.Sub(s, "b/").String(), "s3://bucket/a/b?endpoint="+server.URL; got != want {
			t.Errorf("the folder is at %s, want %s", got, want)
		}
	})
}

func FuzzDirectory(f *testing.F) {
	for _, location := range []string{"a", "file:///a", "file://", "s3://bucket", "FILE:/%zz"} {
		f.Add(location)
	}
	f.Fuzz(func(t *testing.T, location string) {
		if dir, ok := Directory(location); ok && (dir == "" || strings.HasPrefix(location, "s3:")) {
			t.Errorf("%q is the directory %q", location, dir)
		}
	})
}
