package broker

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A denialRig has the topics Salaries and Orders, and a clerk who may read everything but Salaries.
type denialRig struct {
	*rig
	clerk *Peer
}

func withDenial(t *testing.T, test func(*testing.T, denialRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := denialRig{rig: startWithUsers(t, func(o *Options) { o.Config.TraceTopic, o.Store.DelayLevels = true, "1s 2h" })}
		r.CreateTopic("Salaries", 1)
		r.CreateTopic("Orders", 1)
		r.clerk = r.newUser("clerk")
		body, _ := json.Marshal(access.ACLInfo{Policies: []access.PolicyInfo{{Entries: []access.EntryInfo{
			{Resource: "*", Actions: []string{"Sub", "Get"}, Decision: "Allow"},
			{Resource: "Topic:Salaries", Actions: []string{"Sub"}, Decision: "Deny"},
		}}}})
		r.Answered(0, access.ReqCreateACL, string(body), "subject", "User:clerk")
		test(t, r)
	})
}

// fail sends a message whose body is the name of its topic, and has a group send it back. The level -1 makes a dead letter.
func (r denialRig) fail(topic, group string, level int32, props ...string) {
	id := r.Send(topic, 0, topic, append(props, "KEYS", "shared key-of-"+topic)...).MsgID
	r.OK(remoting.ReqConsumerSendMsgBack, SendBack(r.t, id, group, func(h *remoting.SendBackRequest) { h.DelayLevel = level }), nil)
	synctest.Wait()
}

func (r denialRig) wantBodies(what string, records []byte, want ...string) {
	r.t.Helper()
	var got []string
	for _, m := range Records(r.t, records) {
		got = append(got, string(m.Body))
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

// wantWithheld checks that CG has one dead letter, which stands for a withheld message of Salaries.
func (r denialRig) wantWithheld() {
	r.t.Helper()
	synctest.Wait()
	letters := Records(r.t, r.OK(remoting.ReqPullMessage, PullHeader("%DLQ%CG", 0, 0), nil).Body)
	if len(letters) != 1 || letterwire.OriginTopic(&letters[0]) != "Salaries" || letters[0].Properties.Map()[popwire.PropReason] != ops.WithheldReason {
		r.t.Errorf("the dead letters of the consuming group are %v", letters)
	}
	r.clerk.Refused(remoting.CodePullRetryImmediately, remoting.ReqPullMessage, PullHeader("%DLQ%CG", 0, 0), nil)
}

func TestDeadLetterOfADeniedTopicIsNotShown(t *testing.T) {
	withDenial(t, func(t *testing.T, r denialRig) {
		const topic = "%DLQ%G"
		r.fail("Orders", "G", -1)
		r.fail("Salaries", "G", -1)
		r.fail("Salaries", "G", -1, "RETRY_TOPIC", "Orders") // its producer has forwarded a retry

		look := PullHeader(topic, 0, 0)
		look.ConsumerGroup = "TOOLS_CONSUMER"
		r.wantBodies("pull", r.clerk.OK(remoting.ReqPullMessage, look, nil).Body, "Orders")
		r.wantBodies("peek", r.clerk.OK(remoting.ReqPeekMessage, &remoting.PeekMessageRequest{ConsumerGroup: "CG", Topic: topic, MaxMsgNums: 32}, nil).Body, "Orders")
		query := &remoting.QueryMessageRequest{Topic: topic, Key: "shared", MaxNum: 1, EndTimestamp: time.Now().UnixMilli()}
		r.wantBodies("query", r.clerk.OK(remoting.ReqQueryMessage, query, nil).Body, "Orders")

		all := r.OK(remoting.ReqPullMessage, look, nil).Body
		r.wantBodies("root's pull", all, "Orders", "Salaries", "Salaries")
		for _, m := range Records(t, all) {
			resend := letterwire.Resend{Group: "G", Letters: []letterwire.LetterMove{{At: m.PhysicalOffset, To: "%RETRY%G"}}}
			for _, req := range []*remoting.Command{
				remoting.NewRequest(remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Offset: int64(m.PhysicalOffset)}),
				remoting.NewRequest(remoting.ReqConsumerSendMsgBack, SendBack(t, m.MsgID(), "CG")),
				ownreq.New(ownreq.ResendDeadLetters, resend),
			} {
				want := map[string]int32{"Orders": remoting.CodeSuccess, "Salaries": denied}[string(m.Body)]
				if resp, err := r.clerk.Invoke(t.Context(), req); err != nil || resp.Code != want {
					t.Errorf("%s of %s: %v, %v", remoting.RequestName(req.Code), m.Body, resp, err)
				}
			}
		}
	})
}

func TestWithheldRetryBecomesADeadLetter(t *testing.T) {
	for _, isHeld := range []bool{false, true} {
		withDenial(t, func(t *testing.T, r denialRig) {
			r.fail("Salaries", "CG", 1)
			if !isHeld {
				time.Sleep(2 * time.Second)
			}
			resp := Await(t, r.clerk.Later(remoting.ReqPullMessage, HoldHeader("%RETRY%CG", 0, 0)))
			if resp.Code != remoting.CodePullRetryImmediately || len(resp.Body) > 0 || resp.Ext.Value("nextBeginOffset") != "1" {
				t.Errorf("held %v: %v", isHeld, resp)
			}
			r.wantWithheld()
			r.fail("Orders", "CG", 1)
			time.Sleep(2 * time.Second)
			r.wantBodies("the next retry", r.clerk.OK(remoting.ReqPullMessage, HoldHeader("%RETRY%CG", 0, 1), nil).Body, "Orders")
		})
	}
}

func TestPullDoesNotPassAWithheldRetryWithoutItsDeadLetter(t *testing.T) {
	withDenial(t, func(t *testing.T, r denialRig) {
		r.fail("Salaries", "CG", 1)
		r.CreateTopic("%DLQ%CG", 1, func(h *remoting.CreateTopicRequest) { h.Perm = remoting.PermRead })
		time.Sleep(2 * time.Second)
		r.clerk.Refused(remoting.CodeSystemError, remoting.ReqPullMessage, PullHeader("%RETRY%CG", 0, 0), nil)
	})
}

func TestPopPassesAWithheldDeadLetter(t *testing.T) {
	withDenial(t, func(t *testing.T, r denialRig) {
		r.fail("Salaries", "G", -1)
		r.fail("Orders", "G", -1)
		h := PopHeader("%DLQ%G", 1)
		h.ConsumerGroup = "CG"
		popped := r.clerk.Pop(h)
		if len(popped) != 1 {
			t.Fatalf("the pop has %d messages", len(popped))
		}
		r.wantBodies("pop", popped[0].Record, "Orders")
		r.wantWithheld()
	})
}

func TestWaitingMessagesOfADeniedTopicAreNotShown(t *testing.T) {
	withDenial(t, func(t *testing.T, r denialRig) {
		for _, topic := range []string{"Salaries", "Orders"} {
			r.Send(topic, 0, topic, "KEYS", "shared key-of-"+topic, message.PropDelay, "2")
			r.Send(topic, 0, topic, "KEYS", "shared key-of-"+topic, message.PropTimerDelaySec, "3600")
			r.Begin(topic, topic, "KEYS", "shared key-of-"+topic)
			r.fail(topic, "G", 2)
		}
		time.Sleep(time.Second)
		for topic, n := range map[string]int{message.ScheduleTopic: 2, message.TimerTopic: 1, message.HalfTopic: 1} {
			query := &remoting.QueryMessageRequest{Topic: topic, Key: "shared", MaxNum: 32, EndTimestamp: time.Now().UnixMilli()}
			r.wantBodies(topic, r.clerk.OK(remoting.ReqQueryMessage, query, nil).Body, slices.Repeat([]string{"Orders"}, n)...)
		}
		var lists string
		for _, topic := range []string{"Salaries", "Orders", "%RETRY%G"} {
			for _, req := range []*remoting.Command{
				ownreq.New(ownreq.ListDelayed, waitwire.Query{Topic: topic}), ownreq.New(ownreq.ListTransactions, waitwire.Query{Topic: topic}),
			} {
				resp, err := r.clerk.Invoke(t.Context(), req)
				if err != nil || resp.Err() != nil {
					t.Fatal(resp, err)
				}
				lists += string(resp.Body)
			}
		}
		if strings.Contains(lists, "key-of-Salaries") || strings.Count(lists, "key-of-Orders") != 5 { // a list names its oldest transaction twice
			t.Errorf("the lists are %s", lists)
		}
	})
}

func TestTracesOfADeniedTopicAreNotShown(t *testing.T) {
	withDenial(t, func(t *testing.T, r denialRig) {
		const traces = "RMQ_SYS_TRACE_TOPIC"
		line := func(topic string) string { return fmt.Sprintf("Pub\x011\x01region\x01group\x01%s\x01id\x02", topic) }
		r.Send(traces, 0, line("Salaries"), "KEYS", "shared")
		id := r.Send(traces, 0, line("Orders"), "KEYS", "shared").MsgID
		synctest.Wait()
		query := &remoting.QueryMessageRequest{Topic: traces, Key: "shared", MaxNum: 32, EndTimestamp: time.Now().UnixMilli()}
		r.wantBodies("query", r.clerk.OK(remoting.ReqQueryMessage, query, nil).Body, line("Orders"))
		r.clerk.Refused(denied, remoting.ReqPullMessage, PullHeader(traces, 0, 0), nil)
		_, at, _ := message.ParseOffsetID(id)
		r.clerk.Refused(denied, remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Offset: int64(at)}, nil)

		r.Answered(0, access.ReqUpdateACL, allowing("Topic:"+traces+" Sub"), "subject", "User:clerk")
		r.wantBodies("pull", r.clerk.OK(remoting.ReqPullMessage, PullHeader(traces, 0, 0), nil).Body, line("Salaries"), line("Orders"))
	})
}
