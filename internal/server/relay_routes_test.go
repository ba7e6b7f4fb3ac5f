package server

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

func TestRelayWritesRoutesAsItsClientReadsThem(t *testing.T) {
	withSite(t, func(s *site) {
		s.twoBrokers("10.0.0.3")
		conn := s.connect(nil)
		for _, c := range []struct {
			version  int32
			standard bool
			id       string
		}{{317, false, `0`}, {317, true, `"0"`}, {401, false, `"0"`}} {
			req := remoting.NewRequest(remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: "T", AcceptStandardJSONOnly: c.standard})
			req.Version = c.version
			if got := string(s.succeeds(conn, req).Body); !strings.Contains(got, `"brokerAddrs":{`+c.id+`:"`+relayAddr+`"}`) {
				t.Errorf("%+v: got %s", c, got)
			}
		}
	})
}

// Java's client 5.0.0 names no broker, although 4.9.5 does.
func TestRelayNamesTheVersionsThatNameTheirBroker(t *testing.T) {
	withSite(t, func(s *site) {
		s.twoBrokers("10.0.0.3")
		resp, err := s.connect(nil).Invoke(s.t.Context(), queueEnd(""))
		if err != nil || !strings.Contains(resp.Remark, "4.9.5 to 4.9.8, or 5.1.0 or later") {
			t.Errorf("got %v, %v", resp, err)
		}
	})
}
