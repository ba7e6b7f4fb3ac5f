package cli

import (
	"io"
	"testing"
)

func TestHTTPMessagesFlag(t *testing.T) {
	root := newBench(t).app(io.Discard, io.Discard).root()
	for name, want := range map[string]bool{"serve": true, "broker": true, "proxy": true, "namesrv": false} {
		if cmd, _, err := root.Find([]string{name}); err != nil || (cmd.Flags().Lookup("http-messages") != nil) != want {
			t.Errorf("%s has the flag: %v, %v", name, !want, err)
		}
	}
	for _, f := range []*serverFlags{{http: ":1"}, {http: ":1", httpMessages: true}, {httpMessages: true}} {
		o, hasPort := new(serverOptions), f.http != ""
		if err := f.httpMessagesSettings(o); (err == nil) != hasPort || o.HTTP.Messages != (hasPort && f.httpMessages) {
			t.Errorf("--http=%s --http-messages=%v: %v, %v", f.http, f.httpMessages, o.HTTP.Messages, err)
		}
	}
}
