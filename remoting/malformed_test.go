package remoting

import (
	"bytes"
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/base/malformed"
)

func TestMalformedRequestsAreLoggedAndCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		var record malformed.Record
		mux := NewMux()
		mux.Handle(func(_ context.Context, _ *Conn, req *Command) (*Command, error) {
			return nil, &FieldError{Name: "a", Value: string(req.Body), Want: "a number"}
		}, ReqPullMessage, ReqUpdateBrokerConfig)
		s, err := NewServer(ServerOptions{Options: Options{Mux: mux, Logger: slog.New(slog.NewTextHandler(&log, nil))}, Malformed: &record})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		near, far := net.Pipe()
		s.ServeConn(far)
		post := func(code int32, body string) {
			frame, _ := AppendFrame(nil, &Command{Code: code, Language: LanguageDotNet, Version: 401, Flag: FlagOneway, Body: []byte(body)})
			near.Write(frame)
			synctest.Wait()
		}
		post(ReqPullMessage, "x")
		post(ReqUpdateBrokerConfig, "hunter2")
		for code := range int32(100) {
			post(70000+code, "")
		}
		near.Write([]byte("\x00\x00\x00\x05\x00\x00\x00\x01{"))
		synctest.Wait()

		kind := func(request string) malformed.Kind {
			return malformed.Kind{Protocol: malformed.Remoting, Request: request}
		}
		want := map[malformed.Kind]uint64{kind("PULL_MESSAGE"): 1, kind("UPDATE_BROKER_CONFIG"): 1, kind(malformed.Unknown): 101}
		if got := record.Counts(); !maps.Equal(got, want) {
			t.Errorf("counted %v, want %v", got, want)
		}
		text := log.String()
		if strings.Count(text, "\n") != 4 || strings.Contains(text, "hunter2") ||
			!strings.Contains(text, `language=DOTNET version="401 (v4_9_4)" field=a`) || !strings.Contains(text, "field=frame") {
			t.Errorf("log:\n%s", text)
		}
	})
}

func TestSecretRequestsExist(t *testing.T) {
	for name := range secretRequests {
		if !slices.ContainsFunc(requestCodes, func(c CodeInfo) bool { return c.Name == name }) {
			t.Errorf("no request is named %s", name)
		}
	}
}
