package doctor

import (
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/remoting"
)

var deniedPlants = []plant{
	{ConsumerDenied, "", nil, func(r *rig) func() {
		b := r.startBroker("broker-b", nil, "authenticationEnabled=true", "authorizationEnabled=true", `initAuthenticationUser={"username":"root","password":"12345678"}`)
		r.Admin = admin.New(r.connect(client.Options{Credentials: client.Credentials{AccessKey: "root", SecretKey: "12345678"}}))
		r.topic(b, "T", 2, 2)
		ask := func(user string, code int32, body string, fields ...remoting.Field) {
			req := access.Credentials{AccessKey: user, SecretKey: "12345678"}.Sign(&remoting.Command{Code: code, Ext: fields, Body: []byte(body)})
			r.check(must(r.dial(b.Addr()).Invoke(r.Context(), req))(r).Err())
		}
		ask("root", access.ReqCreateUser, `{"password":"12345678"}`, remoting.Field{Name: "username", Value: "worker"})
		ask("root", access.ReqCreateACL, `{"policies":[{"entries":[{"resource":"Group:Billing","actions":["Sub"],"decision":"Allow"}]}]}`, remoting.Field{Name: "subject", Value: "User:worker"})
		ask("worker", remoting.ReqHeartBeat,
			`{"clientID":"c","producerDataSet":[{"groupName":"P"}],"consumerDataSet":[{"groupName":"Billing","subscriptionDataSet":[{"topic":"T","subString":"*"}]}]}`)
		return nil
	}, []string{`"critical"`, "keeps a consumer out of group Billing", "Client c at", "no permission to access Topic:T", "user allow NAME --topic T"}},
}
