package namesrv

import (
	"testing"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/remoting"
)

func TestAccessControl(t *testing.T) {
	cfg := AccessConfig{Authentication: true, Authorization: true, InnerCredentials: `{"accessKey":"inner","secretKey":"pw"}`}
	startTest(t, Options{Access: cfg}).ok(remoting.ReqGetBrokerClusterInfo, nil, nil)

	cfg.NameServer = true
	tc := startTest(t, Options{Access: cfg})
	expect := func(want int32, user string, code int32, field, value, body string) {
		t.Helper()
		req := &remoting.Command{Code: code, Ext: remoting.Fields{{Name: field, Value: value}}, Body: []byte(body)}
		resp, err := tc.Invoke(t.Context(), tc.addr, access.Credentials{AccessKey: user, SecretKey: "pw"}.Sign(req))
		if err != nil || resp.Code != want {
			t.Errorf("%s of %q for %s: %v, %v; want %d", remoting.RequestName(code), user, value, resp, err, want)
		}
	}
	expect(0, "inner", access.ReqCreateUser, "username", "ann", `{"password":"pw"}`)
	expect(0, "inner", access.ReqCreateACL, "subject", "User:ann", `{"policies":[{"entries":[{"resource":"Topic:Mine","actions":["Pub"],"decision":"Allow"}]}]}`)
	for _, code := range tc.srv.mux().Codes() {
		if !access.HasRule(code) {
			t.Errorf("%s (%d) has no row in internal/access/requests.go", remoting.RequestName(code), code)
		}
		expect(remoting.CodeNoPermission, "", code, "topic", "Mine", "")
		expect(remoting.CodeNoPermission, "ann", code, "topic", "Other", "")
	}
	for _, topic := range []string{"Mine", "TBW102", "DefaultCluster_REPLY_TOPIC"} {
		expect(remoting.CodeTopicNotExist, "ann", remoting.ReqGetRouteInfoByTopic, "topic", topic, "")
	}
}
