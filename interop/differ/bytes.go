//go:build interop

package differ

import (
	"net"
	"regexp"
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

// versions are those that clients send: ali-ons, client-go, C++, lua-resty-rocketmq, and Java's
// around 4.9.4, where the form of routes changes.
var versions = []int32{121, 317, 333, 373, 399, 400, 401, 409, 413, 493}

// onlyOf5 matches the members that a name server before 5.0 does not have.
var onlyOf5 = regexp.MustCompile(`,"enableActingMaster":false|,"topicQueueMappingByBroker":.*`)

// registration has a plain, an ordered and a static topic.
const registration = `{"filterServerList":[],"topicConfigSerializeWrapper":{"dataVersion":{"counter":1,"timestamp":1},"topicConfigTable":{` +
	`"Plain":{"topicName":"Plain","perm":6,"readQueueNums":4,"writeQueueNums":4},` +
	`"Ordered":{"topicName":"Ordered","order":true,"perm":6,"readQueueNums":2,"writeQueueNums":2},` +
	`"Static":{"topicName":"Static","perm":6,"readQueueNums":2,"writeQueueNums":2}},"topicQueueMappingInfoMap":{` +
	`"Static":{"bname":"broker-a","currIdMap":{0:0,1:1},"dirty":false,"epoch":7,"scope":"__global__","topic":"Static","totalQueues":2}}}}`

// CompareBytes registers the same replica group with each name server, and compares their routes
// and lists of the cluster byte by byte, for clients of each version. Some clients take these apart
// as text, so two forms that mean the same to a JSON parser are not the same to them.
// Only Namesrv of each Broker is used, and no broker may be registered there.
func CompareBytes(t *testing.T, ours *Broker, theirs []*Broker) {
	members := []string{idleAddr(t), idleAddr(t), idleAddr(t)}
	for _, b := range append(theirs, ours) {
		b.registerGroup(members)
		defer b.close()
		if b.err != nil {
			t.Fatal(b.err)
		}
	}
	for _, req := range versionedRequests() {
		got := ours.bodyOf(t, req)
		for _, b := range theirs {
			expected := got
			if b.Before5 {
				expected = onlyOf5.ReplaceAllString(got[:len(got)-1], "") + "}"
			}
			if want := b.bodyOf(t, req); expected != want {
				t.Errorf("%s of version %d with %v:\n%s: %s\n%s: %s", remoting.RequestName(req.Code), req.Version, req.Ext, ours.Name, expected, b.Name, want)
			}
		}
	}
}

func versionedRequests() (all []*remoting.Command) {
	for _, version := range versions {
		add := func(code int32, fields ...remoting.Field) {
			all = append(all, &remoting.Command{Code: code, Language: remoting.LanguageJava, Version: version, Ext: fields})
		}
		add(remoting.ReqGetBrokerClusterInfo)
		for _, name := range []string{"Plain", "Ordered", "Static"} {
			topic := remoting.Field{Name: "topic", Value: name}
			add(remoting.ReqGetRouteInfoByTopic, topic)
			for _, standard := range []string{"true", "false"} {
				add(remoting.ReqGetRouteInfoByTopic, topic, remoting.Field{Name: "acceptStandardJsonOnly", Value: standard})
			}
		}
	}
	return all
}

// idleAddr returns an address at which the test listens, and serves nothing.
func idleAddr(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

// registerGroup connects b to its name server, and registers a master and its slaves there.
func (b *Broker) registerGroup(members []string) {
	b.Addr = b.Namesrv
	b.connect()
	b.must(remoting.ReqUpdateNamesrvConfig, nil, []byte("orderMessageEnable=true\n"))
	b.must(remoting.ReqPutKVConfig, &remoting.PutKVRequest{Namespace: "ORDER_TOPIC_CONFIG", Key: "Ordered", Value: "broker-a:2"}, nil)
	for id, addr := range members {
		who := remoting.BrokerIdentity{ClusterName: "DefaultCluster", BrokerName: "broker-a", BrokerAddr: addr, BrokerID: int64(id)}
		b.must(remoting.ReqRegisterBroker, &remoting.RegisterBrokerRequest{BrokerIdentity: who, HAServerAddr: addr, HeartbeatTimeoutMillis: 600_000}, []byte(registration))
	}
}

func (b *Broker) bodyOf(t *testing.T, req *remoting.Command) string {
	frame, err := remoting.AppendFrame(nil, req)
	var resp *remoting.Command
	if err == nil {
		resp, err = b.admin.exchange(frame, hang)
	}
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		t.Fatalf("%s: %v: %v", b.Name, req, err)
	}
	return string(resp.Body)
}
