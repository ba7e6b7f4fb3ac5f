package access

import (
	"reflect"
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

// An ACL file that is accepted means the same once it is rewritten.
func FuzzACLFile(f *testing.F) {
	f.Add(whiteWorker)
	f.Add("accounts: [{accessKey: 0123456, secretKey: 1e10000, admin: yes, whiteRemoteAddress: 'fe80::{1,2-f}:*'}]")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := parseACL(text)
		if err != nil {
			return
		}
		r.white.contains(local)
		if r.files[0].encode() != nil {
			return
		}
		again, err := parseACL(r.files[0].source.text) // a request is rejected if this fails
		if err == nil && (!reflect.DeepEqual(again.principals, r.principals) || !reflect.DeepEqual(again.white, r.white)) {
			t.Errorf("rewritten as %q", r.files[0].source.text)
		}
	})
}

// No text passes as a signature, or makes an operator a super user.
func FuzzUsers(f *testing.F) {
	f.Add(javaACLs)
	f.Add(`{"password":"x","userType":"super","policies":[{"entries":[{"resource":"Topic:*","actions":["All"],"decision":"Allow","sourceIps":["::/0"]}]}]}`)
	f.Add("MQv2-HMAC-SHA1 Credential=w/x, SignedHeaders=x-mq-date-time, Signature=00")
	c := withUser(f, newUser("w", "pw", normalUser))
	caller, err := c.Login("w", "pw", local)
	must(f, err)
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := c.AuthenticateCall(text, text, local); err == nil {
			t.Error("authenticated")
		}
		cmd := &remoting.Command{Body: []byte(text), Ext: remoting.Fields{{Name: "username", Value: "w"}, {Name: "subject", Value: "User:w"}}}
		for _, change := range []func(request, users) error{updateUser, putACL} {
			all := users{"w": newUser("w", "pw", normalUser)}
			err := change(request{Caller: caller, cmd: cmd}, all)
			if u := all["w"]; err == nil && (u.Type == superUser || u.policies.deciding(Cluster(Update), local) != nil) {
				t.Errorf("became %+v", u)
			}
		}
		var stored map[string]storedACL
		if all := (users{"w": newUser("w", "pw", normalUser)}); decodeJSON(cmd.Body, &stored) == nil && all.attach("User:w", stored["User:w"]) == nil {
			new(all["w"]).aclInfo("")
		}
	})
}
