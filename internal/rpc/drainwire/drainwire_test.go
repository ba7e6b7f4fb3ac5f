package drainwire

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

func FuzzRequests(f *testing.F) {
	for _, seed := range []string{"", "on", "off", "forced", "ON", `{"T":["G"]}`, `{"T":1}`, "null"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		req := &remoting.Command{Body: []byte(text)}
		Mode(text).Encode(req)
		var m Mode
		err := m.Decode(req)
		if valid := text == "on" || text == "off" || text == "forced"; valid != (err == nil) || valid && string(m) != text || !valid && !strings.Contains(err.Error(), fieldMode) {
			t.Errorf("mode %q: %q, %v", text, m, err)
		}
		var r, again Readers
		if r.Decode(req) == nil {
			req.Body, _ = json.Marshal(r)
			if err := again.Decode(req); err != nil || !reflect.DeepEqual(again, r) {
				t.Errorf("readers %q: %v, then %v, %v", text, r, again, err)
			}
		}
	})
}
