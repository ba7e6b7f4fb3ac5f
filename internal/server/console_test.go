package server

import (
	"net/http/httptest"
	"testing"

	"github.com/gantrymq/gantry/namesrv"
)

func TestConsoleBeyondLoopback(t *testing.T) {
	for _, tc := range []struct {
		user        string
		tlsRequired bool
		root, page  int
	}{{"", false, 200, 404}, {"op", false, 401, 401}, {"op", true, 403, 403}} {
		p := newProcess(t, Options{
			NameServer: &namesrv.Options{Listen: "127.0.0.1:0"},
			HTTP:       HTTPOptions{Listen: "127.0.0.1:0", User: tc.user, Password: tc.user},
		})
		err := p.Start(t.Context())
		if err == nil {
			p.http.loopback, p.opts.HTTP.Console = false, true
			err = p.startConsole()
		}
		if err != nil {
			t.Fatal(err)
		}
		p.opts.Connections.TLSRequired = tc.tlsRequired
		for path, want := range map[string]int{"/": tc.root, "/topics": tc.page, "/metrics": 200} {
			w := httptest.NewRecorder()
			p.http.server.Handler.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
			if w.Code != want {
				t.Errorf("%+v: %s: %d", tc, path, w.Code)
			}
		}
	}
}
