package doctor

import (
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/remoting"
)

// inNamespace sends a request to broker-a as Java's client does after setNamespaceV2.
func (r *rig) inNamespace(name string, req *remoting.Command) {
	req.Ext.Set("ns", name)
	req.Ext.Set("nsd", "true")
	r.check(must(r.dial(r.a.Addr()).Invoke(r.Context(), req))(r).Err())
}

func sendToT() *remoting.Command {
	req := remoting.NewRequest(remoting.ReqSendMessage, &remoting.SendMessageRequest{ProducerGroup: "P", Topic: "T", DefaultTopic: "T"})
	req.Body = []byte("x")
	return req
}

var namespacePlants = []plant{
	{SharedNamespaces, "", nil, func(r *rig) func() {
		r.inNamespace("test", sendToT())
		r.inNamespace("prod", &remoting.Command{Code: remoting.ReqHeartBeat, Body: []byte(
			`{"clientID":"c","consumerDataSet":[{"groupName":"G","messageModel":"BROADCASTING","subscriptionDataSet":[{"topic":"T","subString":"*"}]}]}`)})
		return nil
	}, []string{`"warning"`, "Clients of T set a namespace that does not keep them apart: prod, test"}},
}

func TestOneNamespaceIsOnlyANote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.inNamespace("prod", sendToT())
		report := r.examine(nil)
		if len(report.Findings) > 0 || len(only(report.Notes, func(f Finding) bool { return f.Cause == SharedNamespaces })) != 1 {
			t.Errorf("got %+v", report)
		}
	})
}
