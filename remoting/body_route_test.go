package remoting

import (
	"strings"
	"testing"
)

// A relay gets a mapping in the form that a name server has chosen, and passes it on in its client's.
func TestRouteRewritesTheIDsOfAMapping(t *testing.T) {
	const bare, quoted = `{"1":{"currIdMap":{0:3},"topic":"T"}}`, `{"1":{"currIdMap":{"0":3},"topic":"T"}}`
	for _, c := range []struct {
		given  string
		encode func(Body) []byte
		want   string
	}{
		{bare, EncodeBodyWithBareIDs, bare},
		{bare, EncodeBody, quoted},
		{quoted, EncodeBodyWithBareIDs, bare},
		{quoted, EncodeBody, quoted},
		{`{"a":null,"b":{"currIdMap":{"x":1}}}`, EncodeBodyWithBareIDs, `{"a":null,"b":{"currIdMap":{"x":1}}}`},
		{`[1]`, EncodeBodyWithBareIDs, `[1]`},
	} {
		route := TopicRouteData{TopicQueueMappingByBroker: RawJSON(c.given)}
		if got := string(c.encode(&route)); !strings.HasSuffix(got, `"topicQueueMappingByBroker":`+c.want+"}") {
			t.Errorf("%s: got %s, want %s", c.given, got, c.want)
		}
	}
}
