package server

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/namesrv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// pairOptions run a name server and a broker with small files on a network in memory.
func pairOptions(fs vfs.FS) Options {
	b := &broker.Options{Dir: "/data", FS: fs, Config: broker.NewConfig()}
	b.Config.ListenPort = 0
	b.Store.CommitLogFileSize, b.Store.ConsumeQueueFileSize, b.Store.IndexSlots, b.Store.IndexEntries = 1<<16, 2000, 100, 400
	return Options{NameServer: &namesrv.Options{Listen: "127.0.0.1:0", Dir: "/data/namesrv", FS: fs}, Broker: b, Network: memnet.New().Host()}
}

// newProcess returns a process that stops with the test.
func newProcess(t *testing.T, o Options) *Process {
	p := New(o)
	t.Cleanup(func() { servertest.Stop(t, p) })
	return p
}

// get asks the HTTP port of a process.
func get(t *testing.T, p *Process, path string) (status int, body string) {
	t.Helper()
	c := &http.Client{Transport: &http.Transport{DialContext: p.opts.Network.Dial, DisableKeepAlives: true}}
	resp, err := c.Get(p.http.url + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(data)
}

// TestListenerFails: a server that has lost a port stops, and says so.
func TestListenerFails(t *testing.T) {
	p := New(Options{})
	p.http = &httpServer{failed: make(chan error, 1)}
	gone := errors.New("gone")
	p.http.failed <- gone
	if err := p.Wait(t.Context()); !errors.Is(err, gone) || !strings.Contains(err.Error(), "HTTP port") {
		t.Errorf("%v", err)
	}
}

// TestReadiness: a process that starts or stops is healthy, but not ready.
func TestReadiness(t *testing.T) {
	p := New(Options{})
	ask := func(check func() error) (int, string) {
		w := httptest.NewRecorder()
		answer(check)(w, nil)
		return w.Code, w.Body.String()
	}
	for _, tc := range []struct {
		phase  phase
		status int
		body   string
	}{
		{starting, http.StatusServiceUnavailable, "starting\n"}, {ready, http.StatusOK, "ok\n"}, {stopping, http.StatusServiceUnavailable, "stopping\n"},
	} {
		p.phase.Store(int32(tc.phase))
		if status, body := ask(p.Ready); status != tc.status || body != tc.body {
			t.Errorf("%v: %d %q", tc.phase, status, body)
		}
		if status, body := ask(p.healthy); status != http.StatusOK {
			t.Errorf("%v: healthy: %d %q", tc.phase, status, body)
		}
	}
}

// TestReadyWhileStarting: the HTTP port answers while a store is opened, which
// may take long.
func TestReadyWhileStarting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(memfs.New())
		opening, goOn := make(chan struct{}), make(chan struct{})
		faults.Inject(faultfs.Rule{Ops: faultfs.OpLock, Count: 1, Hook: func(faultfs.Call) {
			close(opening)
			<-goOn
		}})
		o := pairOptions(faults)
		o.HTTP.Listen = "127.0.0.1:0"
		p := newProcess(t, o)
		started := make(chan error, 1)
		go func() { started <- p.Start(t.Context()) }()
		select {
		case <-opening:
		case err := <-started:
			t.Fatalf("Start did not lock the store: %v", err)
		}
		if status, body := get(t, p, "/readyz"); status != http.StatusServiceUnavailable || body != "starting\n" {
			t.Errorf("%d %q", status, body)
		}
		if status, _ := get(t, p, "/healthz"); status != http.StatusOK {
			t.Errorf("%d", status)
		}
		if _, body := get(t, p, "/metrics"); !strings.Contains(body, "gantry_namesrv_brokers 0") || strings.Contains(body, "rocketmq_") {
			t.Errorf("metrics of a broker that does not run yet:\n%s", body)
		}
		close(goOn)
		if err := <-started; err != nil {
			t.Fatal(err)
		}
		if status, body := get(t, p, "/readyz"); status != http.StatusOK {
			t.Errorf("after Start: %d %q", status, body)
		}
	})
}

// replicas 17
func TestBrokerWithoutAMasterIsHealthyButNotReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := pairOptions(memfs.New())
		o.HTTP.Listen = "127.0.0.1:0"
		o.Broker.Config.BrokerRole, o.Broker.Config.BrokerID = broker.Slave, 1
		p := newProcess(t, o)
		if err := p.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		if status, body := get(t, p, "/readyz"); status != http.StatusServiceUnavailable || !strings.Contains(body, "no stream") {
			t.Errorf("%d %q", status, body)
		}
		if status, _ := get(t, p, "/readyz?for=consumers"); status != http.StatusServiceUnavailable {
			t.Errorf("for consumers: %d", status)
		}
		if status, _ := get(t, p, "/healthz"); status != http.StatusOK {
			t.Errorf("%d", status)
		}
	})
}
