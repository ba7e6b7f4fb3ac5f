package replica

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// replicas 4
func TestHasExpired(t *testing.T) {
	aged := func(hours time.Duration) []byte {
		var e message.Encoder
		rec, err := e.Append(nil, &message.Message{Topic: "T", Body: []byte("m")})
		if err != nil {
			t.Fatal(err)
		}
		e.Patch(rec, 0, 0, time.Now().Add(-hours*time.Hour).UnixMilli())
		return rec
	}
	for name, c := range map[string]struct {
		ours, theirs   []byte
		setting        string
		java, expected bool
	}{
		"older than the master's first record": {ours: aged(2), theirs: aged(1), expected: true},
		"newer than it":                        {ours: aged(1), theirs: aged(2)},
		"the master has no first record":       {ours: aged(2)},
		"no record here":                       {theirs: aged(1)},
		"master of the last file":              {ours: aged(2), theirs: aged(1), setting: "syncFromLastFile"},
		"the same, after the retention time":   {ours: aged(73), theirs: aged(1), setting: "syncFromLastFile", expected: true},
		"classic Java master":                  {ours: aged(2), theirs: aged(1), java: true},
		"Java master under a controller":       {ours: aged(2), theirs: aged(1), java: true, setting: "enableControllerMode", expected: true},
	} {
		peer := testEnv(func(*remoting.Command) (*remoting.Command, error) {
			resp := handler.Success()
			resp.Body = c.theirs
			return resp, nil
		}).peer("master")
		master := &profile{settings: remoting.Fields{{Name: "fileReservedTime", Value: "72"}, {Name: c.setting, Value: "true"}}}
		if got, err := hasExpired(t.Context(), record{bytes: c.ours}, master, remoteLog{Peer: peer, java: c.java}); got != c.expected || err != nil {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}
