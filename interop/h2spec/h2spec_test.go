// Package h2spec runs the conformance suite of HTTP/2 against Gantry's gRPC transport, and against
// grpc-go's server for comparison:
//
//	go -C interop/h2spec test -v
//
// It is a module of its own, so that the suite stays out of Gantry's dependencies.
package h2spec

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/summerwind/h2spec/config"
	"github.com/summerwind/h2spec/generic"
	"github.com/summerwind/h2spec/hpack"
	"github.com/summerwind/h2spec/http2"
	"github.com/summerwind/h2spec/spec"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/gantrymq/gantry/internal/api/grpctransport"
)

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func serveGantry(t *testing.T) net.Addr {
	l, s := listen(t), grpctransport.NewServer(grpctransport.Options{})
	t.Cleanup(s.Close)
	go func() {
		for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
			go s.ServeConn(nc, nil)
		}
	}()
	return l.Addr()
}

// serveLibrary starts grpc-go's server with limits like the transport's.
func serveLibrary(t *testing.T) net.Addr {
	l, s := listen(t), grpc.NewServer(
		grpc.MaxHeaderListSize(grpctransport.MaxHeaderSize), grpc.MaxConcurrentStreams(grpctransport.MaxStreams),
		grpc.StaticStreamWindowSize(1<<20), grpc.StaticConnWindowSize(4<<20), grpc.ConnectionTimeout(10*time.Second),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: time.Minute, Timeout: time.Minute}),
	)
	t.Cleanup(s.Stop)
	go s.Serve(l)
	return l.Addr()
}

// A testCase is one of the suite, with the name under which the suite's program runs it.
type testCase struct {
	name string
	*spec.TestCase
}

// casesOf returns all cases of some groups, with the strict ones.
func casesOf(groups ...*spec.TestGroup) (all []testCase) {
	for _, g := range groups {
		for i, tc := range slices.Concat(g.Tests, g.StrictTests) {
			all = append(all, testCase{fmt.Sprintf("%s/%d %s", g.ID(), i+1, tc.Desc), tc})
		}
		all = append(all, casesOf(g.Groups...)...)
	}
	return all
}

// run returns nil, spec.ErrSkipped or the failure of a case.
func run(tc testCase, server net.Addr) error {
	c := &config.Config{Host: "127.0.0.1", Port: server.(*net.TCPAddr).Port, Path: "/", Timeout: 3 * time.Second, MaxHeaderLen: 4000, Strict: true}
	conn, err := spec.Dial(c)
	if err != nil {
		return err
	}
	defer conn.Close()
	return tc.Run(c, conn)
}

// runAll prints the results of a server and returns them. Most of a failure's time is a timeout, so
// several cases run at once.
func runAll(t *testing.T, name string, cases []testCase, server net.Addr) []error {
	results, slots := make([]error, len(cases)), make(chan struct{}, 4)
	var all sync.WaitGroup
	for i, tc := range cases {
		slots <- struct{}{}
		all.Go(func() {
			results[i] = run(tc, server)
			<-slots
		})
	}
	all.Wait()
	var passed, skipped int
	var others strings.Builder
	for i, err := range results {
		switch err {
		case nil:
			passed++
		case spec.ErrSkipped:
			skipped++
			fmt.Fprintf(&others, "\nskipped %s", cases[i].name)
		default:
			fmt.Fprintf(&others, "\nfailed  %s", cases[i].name)
		}
	}
	t.Logf("RESULT %s: %d passed, %d failed, %d skipped%s", name, passed, len(cases)-passed-skipped, skipped, &others)
	return results
}

func TestGantryPassesWhatTheLibraryPasses(t *testing.T) {
	cases := casesOf(generic.Spec(), http2.Spec(), hpack.Spec())
	ours, theirs := runAll(t, "Gantry", cases, serveGantry(t)), runAll(t, "grpc-go", cases, serveLibrary(t))
	if !slices.Contains(theirs, nil) {
		t.Fatal("grpc-go passes no case, so the comparison shows nothing")
	}
	for i, tc := range cases {
		if ours[i] != nil && theirs[i] == nil {
			t.Errorf("%s: %s\nwant, and in the last line got:\n%v", tc.name, tc.Requirement, ours[i])
		}
	}
}
