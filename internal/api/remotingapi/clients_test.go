package remotingapi_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// The frames in this file are those of clients that are not Apache's current ones, as their
// sources build them.

// A rawClient writes frames byte for byte.
type rawClient struct {
	t      *testing.T
	conn   net.Conn
	pushes []*remoting.Command
}

func (r *rig) rawClient(t *testing.T) *rawClient {
	ours, theirs := net.Pipe()
	r.b.server.ServeConn(theirs)
	t.Cleanup(func() { _ = ours.Close() })
	return &rawClient{t: t, conn: ours}
}

// ask sends a frame with a JSON header, and returns the response.
func (c *rawClient) ask(header, body string) *remoting.Command {
	c.t.Helper()
	frame := binary.BigEndian.AppendUint32(nil, uint32(4+len(header)+len(body)))
	frame = binary.BigEndian.AppendUint32(frame, uint32(len(header)))
	go c.conn.Write(append(frame, header+body...))
	for {
		cmd, err := ReadFrame(c.conn)
		if err != nil {
			c.t.Fatal(err)
		}
		if cmd.IsResponse() {
			return cmd
		}
		c.pushes = append(c.pushes, cmd)
	}
}

func (c *rawClient) ok(header, body string) *remoting.Command {
	c.t.Helper()
	resp := c.ask(header, body)
	if err := resp.Err(); err != nil {
		c.t.Fatalf("%s: %v", header, err)
	}
	return resp
}

// emqxSend is the header of a send of EMQX's rocketmq-client-erl.
func emqxSend(code int32, topic string) string {
	return fmt.Sprintf(`{"code":%d,"opaque":1,"extFields":{"a":"PG","b":%q,"e":"0","i":"KEYS\u0001k\u0002TAGS\u0001t","g":"1700000000000","m":"%t",`+
		`"c":"TBW102","d":8,"f":0,"h":0,"j":0,"k":"false"},"flag":0,"language":"ERLANG","serializeTypeCurrentRPC":"JSON","version":401}`,
		code, topic, code == remoting.ReqSendBatchMessage)
}

// emqxBatch has two items. The size of each is 18 + body + properties.
const emqxBatch = "\x00\x00\x00\x22" + "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x00\x00\x03one" + "\x00\x0dKEYS\x01k\x02TAGS\x01t" +
	"\x00\x00\x00\x15" + "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x00\x00\x03two" + "\x00\x00"

func TestEMQXClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		r.CreateTopic("Inner", 1, func(h *remoting.CreateTopicRequest) { h.Attributes = "+queue.type=BatchCQ" })
		c := r.rawClient(t)
		c.ok(`{"code":34,"opaque":1,"flag":0,"language":"ERLANG","serializeTypeCurrentRPC":"JSON","version":401}`,
			`{"clientID":"127.0.0.1@4711","consumerDataSet":[],"producerDataSet":[{"groupName":"PG"},{"groupName":"CLIENT_INNER_PRODUCER"}]}`)
		c.ok(emqxSend(remoting.ReqSendMessageV2, "T"), "single")
		c.ok(emqxSend(remoting.ReqSendBatchMessage, "T"), emqxBatch)
		c.ok(emqxSend(remoting.ReqSendBatchMessage, "Inner"), emqxBatch)
		r.wantVisible("T", "single", "one", "two")

		stored := Records(t, r.OK(remoting.ReqPullMessage, PullHeader("T", 0, 1), nil).Body)[0]
		if tag, _ := stored.Properties.Get(message.PropTags); tag != "t" {
			t.Errorf("the properties of the first item are %q", stored.Properties)
		}
		want := []byte(emqxBatch)
		want[3], want[0x26+3] = 0x26, 0x19
		if got := Records(t, r.OK(remoting.ReqPullMessage, PullHeader("Inner", 0, 0), nil).Body)[0].Body; !bytes.Equal(got, want) {
			t.Errorf("the inner batch is stored as %x, want %x", got, want)
		}
	})
}

// newLifeHeader is a header of NewLife.RocketMQ. ext is the JSON of its fields.
func newLifeHeader(code int32, ext string) string {
	return fmt.Sprintf(`{"code":%d,"extFields":%s,"flag":0,"language":"DOTNET","opaque":1,"serializeTypeCurrentRPC":"JSON","version":407,"remark":%q}`,
		code, ext, remoting.RequestName(code))
}

func TestNewLifeClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		c := r.rawClient(t)
		c.ok(newLifeHeader(remoting.ReqUpdateAndCreateTopic, `{"topic":"T","defaultTopic":"T","readQueueNums":"1","writeQueueNums":"1","perm":"7",`+
			`"topicFilterType":"SINGLE_TAG","topicSysFlag":"0","order":"false","topicMessageType":"Normal"}`), "")
		c.ok(newLifeHeader(remoting.ReqSendMessageV2, `{"a":"PG","b":"T","c":"TBW102","d":"4","e":"0","f":"0","g":"1700000000000","h":"0",`+
			`"i":"WAIT\u0001True\u0002","j":"0","k":"false","l":"0","m":"false","n":"broker-a"}`), "hello")
		c.ok(newLifeHeader(remoting.ReqHeartBeat, "null"), `{"ClientID":"10.0.0.1@42","ConsumerDataSet":[{"ConsumeFromWhere":"CONSUME_FROM_FIRST_OFFSET",`+
			`"ConsumeType":"CONSUME_ACTIVELY","GroupName":"G","MessageModel":"CLUSTERING","SubscriptionDataSet":[{"Topic":"T","ExpressionType":"TAG",`+
			`"SubString":"*","TagsSet":null,"CodeSet":null,"ClassFilterMode":false,"FilterClassSource":null,"SubVersion":639000000000000000}],`+
			`"UnitMode":false}],"ProducerDataSet":[{"GroupName":"CLIENT_INNER_PRODUCER"}]}`)
		if ids, err := r.Members("G"); !slices.Equal(ids, []string{"10.0.0.1@42"}) {
			t.Fatalf("members %q, %v", ids, err)
		}
		r.dispatched()
		pulled := c.ok(newLifeHeader(remoting.ReqPullMessage, `{"commitOffset":"0","consumerGroup":"G","expressionType":"TAG","maxMsgNums":"32","queueId":"0",`+
			`"queueOffset":"0","subVersion":"1700000000000","subscription":"*","suspendTimeoutMillis":"15000","sysFlag":"6","topic":"T"}`), "")
		if got := Records(t, pulled.Body); len(got) != 1 || string(got[0].Body) != "hello" {
			t.Errorf("pulled %v", got)
		}
	})
}

func TestOldJavaClientsReadOnlyLanguagesThatTheyKnow(t *testing.T) {
	for name, tt := range map[string]struct {
		version int32
		want    remoting.Language
	}{
		"no version": {0, remoting.LanguageOther},
		"3.2.6":      {79, remoting.LanguageOther},
		"3.5.8":      {137, remoting.LanguageOther},
		"4.9.8":      {409, remoting.LanguageGo},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startRig(t)
				r.CreateTopic("T", 1)
				r.ID = "new"
				r.Heartbeat("PG")
				c := r.rawClient(t)
				ask := func(code int32, ext, body string) *remoting.Command {
					resp := c.ask(fmt.Sprintf(`{"code":%d,"extFields":{%s},"flag":0,"language":"JAVA","opaque":1,"version":%d}`, code, ext, tt.version), body)
					if resp.Language != tt.want {
						t.Errorf("the response to %s has the language %v, want %v", remoting.RequestName(code), resp.Language, tt.want)
					}
					return resp
				}
				ask(remoting.ReqHeartBeat, "", string(remoting.EncodeBody((&Peer{ID: "old"}).HeartbeatOf("G", "T"))))
				r.Heartbeat("G", "T")
				synctest.Wait()
				ask(remoting.ReqSendMessageV2, `"a":"P","b":"T","c":"TBW102","d":"4","e":"0","f":"0","g":"1","h":"0"`, "in a run")
				ask(remoting.ReqPullMessage, `"consumerGroup":"G","topic":"T","queueId":"0","queueOffset":"1","maxMsgNums":"1","sysFlag":"2",`+
					`"commitOffset":"0","suspendTimeoutMillis":"1000","subVersion":"0"`, "")
				ask(9999, "", "")
				producers := Body(t, ask(remoting.ReqGetProducerConnectionList, `"producerGroup":"PG"`, ""), new(remoting.ProducerConnection))
				consumers := Body(t, ask(remoting.ReqGetConsumerConnectionList, `"consumerGroup":"G"`, ""), new(remoting.ConsumerConnection))
				for _, conn := range append(producers.Connections, consumers.Connections...) {
					if conn.ClientID != "old" && conn.Language != tt.want {
						t.Errorf("a Go client is listed as %v, want %v", conn.Language, tt.want)
					}
				}
				if len(c.pushes) == 0 {
					t.Fatal("the client was not told of the new member")
				}
				for _, push := range c.pushes {
					if push.Language != tt.want {
						t.Errorf("%v has the language %v, want %v", push, push.Language, tt.want)
					}
				}
			})
		})
	}
}
