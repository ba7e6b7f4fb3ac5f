package remoting

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// A release is a client library, as its requests show it.
type release struct {
	language Language
	version  int32
}

var (
	java4, java5 = release{LanguageJava, Version4_9_4}, release{LanguageJava, Version5_0_0}
	cpp, goV2    = release{LanguageCPP, 333}, release{LanguageGo, 317}
	ownClient    = release{LanguageGo, CurrentVersion}
)

// noResponse stands for the code of a request that has timed out.
const noResponse = -1

// A scriptedServer responds to each request with the code in its field "respond".
type scriptedServer struct {
	*Server
	t    *testing.T
	port port
	conn *Conn
}

func startScripted(t *testing.T, prepare func(*Conn)) *scriptedServer {
	mux := NewMux()
	mux.Handle(func(_ context.Context, _ *Conn, req *Command) (*Command, error) {
		code, _ := strconv.Atoi(req.Ext.Value("respond"))
		return NewResponse(int32(code), ""), nil
	}, ReqQueryConsumerOffset, ReqGetMaxOffset, ReqSearchOffsetByTimestamp, ReqSendMessageV2)
	mux.Handle(func(context.Context, *Conn, *Command) (*Command, error) { return Later, nil }, codeHold)
	server, err := NewServer(ServerOptions{Options: Options{Mux: mux, OnConnect: prepare, Limits: Limits{MaxHeld: 2}}})
	if err != nil {
		t.Fatal(err)
	}
	s := &scriptedServer{Server: server, t: t, port: serve(t, memnet.New().Host(), server)}
	s.connect()
	return s
}

func (s *scriptedServer) connect() {
	client := s.port.client(ClientOptions{})
	s.t.Cleanup(func() { client.Close() })
	var err error
	if s.conn, err = client.Conn(s.t.Context(), s.port.addr); err != nil {
		s.t.Fatal(err)
	}
}

// hold makes the server hold a request.
func (s *scriptedServer) hold() {
	if _, err := s.conn.Begin(NewRequest(codeHold, nil)); err != nil {
		s.t.Fatal(err)
	}
	synctest.Wait()
}

// want checks what a client gets if the handler of its request responds with a code.
func (s *scriptedServer) want(want int32, from release, request, code int32) {
	s.t.Helper()
	req := NewRequest(request, &QueryOffsetRequest{ConsumerGroup: "G", Topic: "T"})
	req.Language, req.Version = from.language, from.version
	req.Ext.Set("respond", strconv.Itoa(int(code)))
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
	defer cancel()
	got := int32(noResponse)
	if resp, err := s.conn.Invoke(ctx, req); err == nil {
		got = resp.Code
	}
	if got != want {
		s.t.Errorf("%s of %v with the code %d: got %d, want %d", RequestName(request), from, code, got, want)
	}
}

func TestPassingRejectionOfOffsetQueryIsWithheld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startScripted(t, nil)
		for _, code := range []int32{CodeSystemError, CodeSystemBusy, CodeServiceNotAvailable, CodeNotLeaderForQueue} {
			s.want(noResponse, java4, ReqQueryConsumerOffset, code)
			s.want(noResponse, cpp, ReqQueryConsumerOffset, code)
			s.want(code, java5, ReqQueryConsumerOffset, code)
			s.want(code, goV2, ReqQueryConsumerOffset, code)
		}
		for _, code := range []int32{CodeSuccess, CodeQueryNotFound, CodeNoPermission} {
			s.want(code, java4, ReqQueryConsumerOffset, code)
		}
		s.hold()
		s.hold()
		s.want(CodeSystemBusy, java5, ReqQueryConsumerOffset, CodeSuccess)
		s.want(noResponse, java4, ReqQueryConsumerOffset, CodeSuccess)
	})
}

func TestRelayGetsEveryResponseToOffsetQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startScripted(t, (*Conn).SetRelayed).want(CodeServiceNotAvailable, java4, ReqQueryConsumerOffset, CodeServiceNotAvailable)
	})
}

func TestFailedOffsetQueryIsNotFollowedByAStart(t *testing.T) {
	for _, from := range []release{cpp, goV2} {
		synctest.Test(t, func(t *testing.T) {
			s := startScripted(t, nil)
			s.want(CodeQueryNotFound, from, ReqQueryConsumerOffset, CodeQueryNotFound)
			s.want(noResponse, java4, ReqQueryConsumerOffset, CodeServiceNotAvailable)
			s.want(CodeSuccess, from, ReqGetMaxOffset, CodeSuccess)

			s.want(map[release]int32{cpp: noResponse, goV2: CodeServiceNotAvailable}[from], from, ReqQueryConsumerOffset, CodeServiceNotAvailable)
			s.connect()
			s.want(CodeServiceNotAvailable, from, ReqGetMaxOffset, CodeSuccess)
			s.want(CodeServiceNotAvailable, from, ReqSearchOffsetByTimestamp, CodeSuccess)
			s.want(CodeSuccess, from, ReqQueryConsumerOffset, CodeSuccess)
			s.want(CodeSuccess, java4, ReqGetMaxOffset, CodeSuccess)
			s.want(CodeSuccess, ownClient, ReqGetMaxOffset, CodeSuccess)
			time.Sleep(startRejectionTime)
			s.want(CodeSuccess, from, ReqGetMaxOffset, CodeSuccess)
		})
	}
}

func TestOffsetQueryIsServedDuringShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startScripted(t, nil)
		s.hold() // keeps the connection open
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.Shutdown(ctx)
		synctest.Wait()
		s.want(CodeServiceNotAvailable, java5, ReqQueryConsumerOffset, CodeSuccess)
		s.want(CodeSuccess, java4, ReqQueryConsumerOffset, CodeSuccess)
		s.want(CodeSuccess, cpp, ReqQueryConsumerOffset, CodeSuccess)
	})
}
