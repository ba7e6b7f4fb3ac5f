package remoting

import (
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func newLike(b Body) Body { return reflect.New(reflect.TypeOf(b).Elem()).Interface().(Body) }

func TestBodiesAreReadAsFastjsonReadsThem(t *testing.T) {
	for _, tt := range []struct {
		name        string
		body        Body
		loose, tidy string
	}{
		{"capitals", new(Heartbeat), `{"ClientID":"c","ConsumerDataSet":[{"GroupName":"G"}]}`, `{"clientID":"c","consumerDataSet":[{"groupName":"G"}]}`},
		{"underscores and dashes", new(LockBatch), `{"client_id":"c","CONSUMER-GROUP":"G","mq_set":[{"queueID":3}]}`, `{"clientId":"c","consumerGroup":"G","mqSet":[{"queueId":3}]}`},
		{"an escape in a name", new(Heartbeat), `{"\u0043lientId":"c"}`, `{"clientID":"c"}`},
		{"is before a boolean", new(Heartbeat), `{"isWithoutSub":true}`, `{"withoutSub":true}`},
		{"is before a text", new(Heartbeat), `{"isClientID":"c"}`, `{}`},
		{"only ASCII is folded", new(BatchAcks), "{\"bro\u212AerName\":\"b\"}", `{}`},
		{"two spellings of one value", new(MessageQueue), `{"queueId":3,"QueueId":"3","topic":"T","Topic":"T"}`, `{"queueId":3,"topic":"T"}`},
		{"one spelling twice", new(MessageQueue), `{"topic":"A","topic":"B"}`, `{"topic":"B"}`},
		{"keys of maps stay apart", new(TopicConfig), `{"Attributes":{"a":"1","A":"2"}}`, `{"attributes":{"A":"2","a":"1"}}`},
		{
			"long names of an ack", new(BatchAck),
			`{"bitSet":"AQ==","consumerGroup":"G","invisibleTime":1,"popTime":2,"queueId":3,"retry":1,"reviveQueueId":4,"startOffset":5,"topic":"T"}`,
			`{"b":"AQ==","c":"G","it":1,"pt":2,"q":3,"r":"1","rq":4,"so":5,"t":"T"}`,
		},
		{"a list of bytes for base64", new(BatchAck), `{"b":[1,0,255,-1]}`, `{"b":"AQD//w=="}`},
		{"numbers for texts", new(Subscription), `{"topic":12,"tagsSet":[1,true]}`, `{"topic":"12","tagsSet":["1","true"]}`},
		{"texts for numbers", new(Subscription), `{"subVersion":"1,700","codeSet":["65","66.0"]}`, `{"subVersion":1700,"codeSet":[65,66]}`},
		{"a fraction", new(Subscription), `{"subVersion":1.7000000000005E12}`, `{"subVersion":1700000000000}`},
		{"empty texts", new(GroupConfig), `{"retryMaxTimes":"","brokerId":"null","consumeEnable":"","attributes":""}`, `{}`},
		{"an empty list for an object", new(LiteSubscription), `{"offsetOption":[]}`, `{}`},
		{"null in lists", new(Subscription), `{"tagsSet":[null,"a"],"codeSet":[null,97]}`, `{"tagsSet":["a"],"codeSet":[97]}`},
		{"empty texts among numbers", new(Subscription), `{"codeSet":["",97,"null"]}`, `{"codeSet":[97]}`},
		{"an item for its list", new(LockBatch), `{"mqSet":{"topic":"T"}}`, `{"mqSet":[{"topic":"T"}]}`},
		{"other forms of an empty list", new(Heartbeat), `{"consumerDataSet":{ },"producerDataSet":""}`, `{}`},
		{"other booleans", new(GroupConfig), `{"consumeEnable":0,"consumeMessageOrderly":"1"}`, `{"consumeEnable":false,"consumeMessageOrderly":true}`},
		{
			"enums", new(ConsumerData), `{"messageModel":"Broadcasting","consumeType":"consume_passively","consumeFromWhere":4}`,
			`{"messageModel":"BROADCASTING","consumeType":"CONSUME_PASSIVELY","consumeFromWhere":"CONSUME_FROM_FIRST_OFFSET"}`,
		},
		{"a mode", new(RequestMode), `{"mode":"pop"}`, `{"mode":"POP"}`},
		{"a filter type", new(TopicConfig), `{"topicFilterType":1}`, `{"topicFilterType":"MULTI_TAG"}`},
		{"lite enums", new(LiteSubscription), `{"action":1,"offsetOption":{"type":"tail_n"}}`, `{"action":"PARTIAL_REMOVE","offsetOption":{"type":"TAIL_N"}}`},
		{"loose syntax", new(Heartbeat), `{clientID:'c',producerDataSet:[{groupName:'P'},],}`, `{"clientID":"c","producerDataSet":[{"groupName":"P"}]}`},
		{"a loose escape after other members", new(Subscription), `{"codeSet":[1],"subString":"a = \'x\'"}`, `{"codeSet":[1],"subString":"a = 'x'"}`},
		{"raw JSON is kept well formed", new(GroupConfig), `{groupRetryPolicy:{type:'EXPONENTIAL'}}`, `{"groupRetryPolicy":{"type":"EXPONENTIAL"}}`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			want := newLike(tt.body)
			if err := DecodeStoredBody([]byte(tt.tidy), want); err != nil {
				t.Fatal(err)
			}
			if err := DecodeBody([]byte(tt.loose), tt.body); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(want, tt.body); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestTwoSpellingsWithDifferentValuesAreRefused(t *testing.T) {
	for in, body := range map[string]Body{
		`{"topic":"A","Topic":"B"}`:                               new(MessageQueue),
		`{"TOPIC":"A","to_pic":"B"}`:                              new(MessageQueue),
		`{"topic":"A","Topic":null}`:                              new(MessageQueue),
		`{"topic":"null","Topic":null}`:                           new(MessageQueue),
		`{"topic":"A","Topic":"B","topic":"B"}`:                   new(MessageQueue),
		`{topic:'A',Topic:'B'}`:                                   new(MessageQueue),
		`{"withoutSub":true,"isWithoutSub":false}`:                new(Heartbeat),
		`{"consumerDataSet":[],"ConsumerDataSet":[{}]}`:           new(Heartbeat),
		`{"consumerDataSet":[{"groupName":"A","GroupName":"B"}]}`: new(Heartbeat),
		`{"t":"A","topic":"B"}`:                                   new(BatchAck),
	} {
		if err := DecodeBody([]byte(in), body); err == nil || !strings.Contains(err.Error(), "are the same name") {
			t.Errorf("%s: %v", in, err)
		}
	}
}

// A file keeps the members that we do not know, so it may have "Perm" beside "perm".
func TestStoredBodiesAreExact(t *testing.T) {
	var topic TopicConfig
	if err := DecodeStoredBody([]byte(`{"perm":4,"Perm":2}`), &topic); err != nil || topic.Perm != 4 {
		t.Errorf("perm %d, %v", topic.Perm, err)
	}
	for _, in := range []string{`{"perm":""}`, `{"perm":6.5}`, `{"order":1}`, `{"attributes":[]}`, `{perm:6}`} {
		if DecodeStoredBody([]byte(in), new(TopicConfig)) == nil {
			t.Errorf("%s is accepted", in)
		}
	}
}
