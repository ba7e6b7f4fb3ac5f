package console

import (
	"errors"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// confirmed confirms the change that p previews.
func (p page) confirmed(status int, texts ...string) page {
	p.r.t.Helper()
	return p.submit("confirm", "").want(status, texts...)
}

// post sends a form with the token alone.
func (r *rig) post(action, form string) page { return r.get("send").submit(action, form) }

func (r *rig) topicConfig(addr, name string) remoting.TopicConfig {
	return must(r.admin.TopicConfigs(r.t.Context(), addr)).Topics[name]
}

func TestCreateAndChangeTopic(t *testing.T) {
	t.Parallel()
	r := newRig(t, Options{})
	b := r.addBroker("broker-b")
	asked := r.get("topic-settings").want(200, "New topic", "broker-b").
		submit("topic-settings", "name=Pay&broker=broker-a&readQueueNums=2&writeQueueNums=2&messageType=FIFO&attributes=queue.type%3DSimpleCQ").
		want(200, "Create Pay?", "On broker-a Write queues 2", "FIFO")
	r.get("topic?name=Pay").want(404)
	asked.confirmed(200, "Pay is saved on broker-a.")
	r.get("topic?name=Pay").want(200, "Message type FIFO Attributes queue.type=SimpleCQ", "!broker-b")
	r.post("topic-settings", "new=1&name=Pay&broker=broker-a").want(409, "exists on broker-a")

	must(r.admin.SendTo(t.Context(), &message.Message{Topic: "Pay", Body: []byte("x")}, "broker-a", 1))
	r.logEnd()
	asked = r.get("topic-settings?name=Pay").want(200, "does not have it yet").
		submit("topic-settings", "broker=broker-a&broker=broker-b&readQueueNums=1&writeQueueNums=2&perm=6").
		want(200, "Read queues 2 → 1", "broker-a drops have 1 message,", "more write queues", "On broker-b")
	// What somebody else changes meanwhile stays, unless the preview has it.
	other := r.topicConfig(r.pair.Addr, "Pay")
	other.Perm, other.Attributes = remoting.PermRead, nil
	must(0, r.admin.UpdateTopic(t.Context(), r.pair.Addr, other))
	asked.confirmed(200, "saved on broker-a, broker-b")
	if got := r.topicConfig(r.pair.Addr, "Pay"); got.ReadQueueNums != 1 || got.Perm != remoting.PermRead || len(got.Attributes) != 2 {
		t.Errorf("broker-a has %+v", got)
	}
	if got := r.topicConfig(b, "Pay"); got.ReadQueueNums != 1 || got.WriteQueueNums != 2 {
		t.Errorf("broker-b has %+v", got)
	}
	r.get("topic?name=Pay").want(200, "differ between brokers")

	asked = r.post("topic-settings", "name=Pay&broker=broker-b&perm=4").want(200, "cannot send")
	r.post("delete-topic", "name=Pay").confirmed(200)
	asked.confirmed(409, "since the preview")
}

func TestBadSettings(t *testing.T) {
	t.Parallel()
	r := newRig(t, Options{}).orders()
	for form, text := range map[string]string{
		"new=1&name=a+b&broker=broker-a":                 "a b",
		"name=Orders&perm=4":                             "at least one broker",
		"name=Orders&perm=4&broker=broker-a&broker=gone": "registered",
		"name=Orders&broker=broker-a&perm=6":             "nothing to change",
		"name=Orders&broker=broker-a&perm=9":             "not one of the choices",
		"name=Orders&broker=broker-a&readQueueNums=-1":   "Read queues: ",
		"name=Orders&broker=broker-a&attributes=a":       "not NAME=VALUE",
	} {
		r.post("topic-settings", form).want(400, text, "Preview")
	}
	r.post("group-settings", "name=billing&broker=broker-a&groupRetryPolicy=%7B").want(400, "Retry policy: ")
	r.post("topic-settings", "name=Orders&broker=broker-a&attributes=a%3Db").confirmed(502, "unsupported attribute", "!saved")
	r.get("topic-settings?name=None").want(404)
}

func TestCreateAndChangeGroup(t *testing.T) {
	t.Parallel()
	r := newRig(t, Options{})
	r.get("group-settings").submit("group-settings", "name=audit&broker=broker-a&retryMaxTimes=3&attributes=priority.factor%3D5").confirmed(200)
	r.get("groups").want(200, "audit")
	r.get("group?name=audit").want(200, "not consumed yet", "dead letter 3", "priority.factor=5", "!does not exist")
	r.get("group-settings?name=audit").submit("group-settings", `broker=broker-a&consumeEnable=false&attributes=&groupRetryPolicy={"type":+"EXPONENTIAL"}`).
		want(200, "May consume yes → no", "gets no messages").confirmed(200)
	g, _, _ := r.admin.GroupConfigAt(t.Context(), r.pair.Addr, "audit")
	if g.ConsumeEnable || g.RetryMaxTimes != 3 || len(g.Attributes) > 0 || !strings.Contains(string(g.RetryPolicy), "EXPONENTIAL") {
		t.Errorf("the broker has %+v", g)
	}
}

func TestChangesNeedTheUsersRights(t *testing.T) {
	t.Parallel()
	changes := []int32{
		remoting.ReqUpdateAndCreateTopic, remoting.ReqDeleteTopicInBroker, remoting.ReqUpdateAndCreateSubscriptionGroup, remoting.ReqDeleteSubscriptionGroup,
		remoting.ReqUpdateBrokerConfig, remoting.ReqElectMaster, access.ReqUpdateUser, access.ReqDeleteUser, access.ReqUpdateACL, access.ReqDeleteACL,
	}
	var refused []int32
	r := newRig(t, Options{Users: Users{Login: func(string, string, netip.Addr) (Rights, error) {
		return func(req *remoting.Command) error {
			if slices.Contains(refused, req.Code) {
				return errors.New("only reads")
			}
			return nil
		}, nil
	}}}).orders()
	r.login("ann", "hers")
	asked := r.post("delete-topic", "name=Orders").want(200)
	refused = changes
	asked.confirmed(403, "only reads")
	for action, form := range map[string]string{
		"topic-settings": "name=Orders&broker=broker-a&perm=4", "delete-topic": "name=Orders",
		"group-settings": "name=billing&broker=broker-a&retryMaxTimes=1", "delete-group": "name=billing",
		"broker-setting": "name=fileReservedTime&value=1&addr=" + r.pair.Addr + "&broker=" + r.pair.Addr, "switch": "addr=" + r.pair.Addr,
		"user-settings": "", "delete-user": "", "policy": "", "delete-policy": "",
	} {
		r.post(action, form).want(403, "only reads", "!Nothing has been changed yet")
	}
	r.get("topic?name=Orders").want(200)
}

// The broker checks the rights here, which are those that the manual names.
func TestRightsOfTheManualSuffice(t *testing.T) {
	t.Parallel()
	r := newGuardedRig(t, Options{Users: Users{Name: "op", Password: "p", Login: func(string, string, netip.Addr) (Rights, error) {
		return func(*remoting.Command) error { return nil }, nil
	}}}).busy()
	r.login("op", "p")
	r.post("user-settings", "new=1&name=ann&type=Normal&status=enable&password=password").confirmed(200)
	for _, tc := range []struct{ rights, action, form string }{
		{"Topic:Pay=Create,Get", "topic-settings", "new=1&name=Pay&broker=broker-a"},
		{"Group:audit=Create Cluster:*=Get", "group-settings", "new=1&name=audit&broker=broker-a"},
		{"Topic:Pay=Delete,Get", "delete-topic", "name=Pay"},
		{"Group:billing=Delete,Get Topic:%DLQ%billing=Delete,Get Topic:Orders=Get", "delete-group", "name=billing"},
		{"Cluster:*=Get,Update", "broker-setting", "name=fileReservedTime&value=9&addr=" + r.pair.Addr + "&broker=" + r.pair.Addr},
	} {
		r.login("op", "p")
		for right := range strings.FieldsSeq(tc.rights) {
			resource, actions, _ := strings.Cut(right, "=")
			form := url.Values{"name": {"ann"}, "type": {"Custom"}, "decision": {"Allow"}, "resource": {resource}, "action": strings.Split(actions, ",")}
			r.post("policy", form.Encode()).confirmed(200)
		}
		r.login("ann", "password")
		r.post(tc.action, tc.form).want(200, "!incomplete").confirmed(200)
	}
	r.post("topic-settings", "name=Orders&broker=broker-a&perm=4").confirmed(403, "no permission")
}

// FuzzSettings checks that the form shows what it has accepted in a way that it accepts unchanged.
func FuzzSettings(f *testing.F) {
	f.Add(`attributes=a%3Db,+c%3Dd%3De&perm=4&messageType=FIFO&retryMaxTimes=%2B3&groupRetryPolicy={"type":"EXPONENTIAL"}`)
	f.Fuzz(func(t *testing.T, query string) {
		form, _ := url.ParseQuery(query)
		checkRoundTrip(t, topicKind, form)
		checkRoundTrip(t, groupKind, form)
	})
}

func checkRoundTrip[T any](t *testing.T, k *kind[T], form url.Values) {
	config, err := k.entered(k.defaults("x"), form)
	if err != nil {
		return
	}
	shown := url.Values{}
	for _, value := range k.values(nil, &config) {
		shown.Set(value.Name, value.Value)
	}
	if again, err := k.entered(k.defaults("x"), shown); err != nil || k.values(&config, &again) != nil {
		t.Errorf("%v became %+v, %v", shown, again, err)
	}
}
