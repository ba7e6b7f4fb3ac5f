package console

import (
	"errors"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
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
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		b := r.addBroker("broker-b")
		asked := r.get("topic-settings").want(200, "New topic", "broker-b").
			submit("topic-settings", "name=Pay&broker=broker-a&readQueueNums=2&writeQueueNums=2&messageType=FIFO&attributes=queue.type%3DSimpleCQ").
			want(200, "Create Pay?", "On broker-a Message type fifo Write queues 2")
		r.get("topic?name=Pay").want(404)
		asked.confirmed(200, "Pay is saved on broker-a.")
		r.get("topic?name=Pay").want(200, "Message type fifo", "Attributes queue.type=SimpleCQ", "!broker-b")
		r.post("topic-settings", "new=1&name=Pay&broker=broker-a").want(409, "exists on broker-a")

		must(r.admin.SendTo(t.Context(), &message.Message{Topic: "Pay", Body: []byte("x")}, "broker-a", 1))
		r.logEnd()
		asked = r.get("topic-settings?name=Pay").want(200, "does not have it yet").
			submit("topic-settings", "broker=broker-a&broker=broker-b&readQueueNums=1&writeQueueNums=2&perm=6").
			want(200, "Read queues 2 → 1", "hide 1 message in the queues that are dropped (on broker-a)", "more write queues", "On broker-b")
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
	})
}

// edited posts a form of settings as a browser does: with all fields, of which the user has changed some.
func (p page) edited(action, changes string) page {
	form := must(url.ParseQuery(changes))
	fields := append(p.all(`<input name="([\w-]+" value="[^"]*)"`), p.all(`(?s)<select name="([\w-]+">.*?value="[^"]*)" selected`)...)
	for _, field := range fields {
		if name, _, _ := strings.Cut(field, `"`); !form.Has(name) {
			form.Set(name, field[strings.LastIndex(field, `value="`)+len(`value="`):])
		}
	}
	return p.submit(action, form.Encode())
}

func TestOnlyChangedSettingsAreApplied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		b, c := r.addBroker("broker-b"), r.addBroker("broker-c")
		set := func(form string) { r.post("topic-settings", "name=Pay&"+form).confirmed(200) }
		check := func(addr string, perm, queues int32, attributes map[string]string) {
			t.Helper()
			if got := r.topicConfig(addr, "Pay"); got.Perm != perm || got.ReadQueueNums != queues || !maps.Equal(got.Attributes, attributes) {
				t.Errorf("%s has %+v", addr, got)
			}
		}
		set("broker=broker-a&readQueueNums=2&writeQueueNums=2&attributes=reserve.time%3D6")
		set("broker=broker-b&readQueueNums=4&writeQueueNums=4&perm=4&attributes=queue.type%3DSimpleCQ")
		form := r.get("topic-settings?name=Pay").want(200, "settings on broker-a", "has other settings")
		set("broker=broker-a&readQueueNums=3") // a colleague
		form = form.edited("topic-settings", "messageType=FIFO").want(400, "at least one broker")
		form.edited("topic-settings", "broker=broker-a&broker=broker-b&broker=broker-c").
			want(200, "broker-c deletes", "!broker-a deletes", "!broker-b deletes").confirmed(200)
		check(r.pair.Addr, 6, 3, map[string]string{"message.type": "FIFO", "reserve.time": "6"})
		check(b, 4, 4, map[string]string{"message.type": "FIFO", "queue.type": "SimpleCQ"})
		check(c, 6, 2, map[string]string{"message.type": "FIFO", "reserve.time": "6"})

		r.get("topic-settings?name=Pay&from=broker-b").edited("topic-settings", "broker=broker-b&perm=read-write").confirmed(200)
		r.get("topic-settings?name=Pay").edited("topic-settings", "broker=broker-b&retention=5h").want(200, "broker-b deletes").confirmed(200)
		check(b, 6, 4, map[string]string{"message.type": "FIFO", "queue.type": "SimpleCQ", "reserve.time": "5"})
	})
}

func TestOnlyChangedAttributesAreApplied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		set := func(form string) { r.post("group-settings", "name=g&broker=broker-a&"+form).confirmed(200) }
		set("attributes=priority.factor%3D5,keep.unread.topics%3DA")
		form := r.get("group-settings?name=g")
		set("consumeEnable=false&attributes=priority.factor%3D6,keep.unread.topics%3DA")
		asked := form.edited("group-settings", "broker=broker-a&attributes=priority.factor%3D5").want(200)
		set("attributes=priority.factor%3D7,keep.unread.topics%3DA,keep.unread%3Dtrue")
		asked.confirmed(200)
		g, _, _ := r.admin.GroupConfigAt(t.Context(), r.pair.Addr, "g")
		if g.ConsumeEnable || !maps.Equal(g.Attributes, map[string]string{"priority.factor": "7", "keep.unread": "true", "consume.order": "topic"}) {
			t.Errorf("the broker has %+v", g)
		}
	})
}

func TestDormantReserveTimeIsNotSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		o := admintest.BrokerOptions(t, r.pair.Network, r.pair.NameServer, "former-java")
		o.Dir, o.FS = t.TempDir(), nil
		must(0, os.Mkdir(filepath.Join(o.Dir, "config"), 0o700))
		must(0, os.WriteFile(filepath.Join(o.Dir, "config", "topics.json"), []byte(`{"topicConfigTable":{"Old":{"topicName":"Old",
		"readQueueNums":2,"writeQueueNums":2,"perm":6,"topicFilterType":"SINGLE_TAG","attributes":{"reserve.time":"6","queue.type":"SimpleCQ"}}}}`), 0o600))
		old := servertest.Start(t, broker.Start, o)
		r.added.Store(old.Addr(), true)
		check := func(addr, stored string, hours int64) {
			t.Helper()
			if got := r.topicConfig(addr, "Old"); got.Attributes["reserve.time"] != stored || lifetime.PolicyOf(&got, lifetime.AnyBroker).Set != hours || got.Attributes["queue.type"] == "" {
				t.Errorf("%s has %+v", addr, got)
			}
		}
		const both = "broker=broker-a&broker=former-java&"
		r.get("topic-settings?name=Old").edited("topic-settings", both+"messageType=FIFO").want(200, "!reserve.time", "!Retention 6h", "! ends ").confirmed(200)
		check(old.Addr(), "6", 0)
		check(r.pair.Addr, "", 0)

		form := r.get("topic-settings?name=Old&from=former-java")
		form.edited("topic-settings", both+"attributes=queue.type%3DSimpleCQ,reserve.time%3D-1").want(200, "! ends ")
		form.edited("topic-settings", both+"attributes=queue.type%3DSimpleCQ,reserve.time%3D5").want(200, "broker-a deletes", "former-java deletes").confirmed(200)
		check(old.Addr(), "5", 5)
		check(r.pair.Addr, "5", 5)
	})
}

func TestSettingsOfAnArchivedTopic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		const id, set = "0123456789abcdef", "broker=broker-a&attributes="
		config := r.topicConfig(r.pair.Addr, "Orders")
		config.Attributes = map[string]string{"+reserve.time": "8760", "+archive.id": id}
		must(0, r.admin.UpdateTopic(t.Context(), r.pair.Addr, config))
		form := r.get("topic-settings?name=Orders")
		form.edited("topic-settings", set+"archive.id%3D"+id).want(400, "only with gantry admin")
		form.edited("topic-settings", set+"reserve.time%3D-1").want(200, "deletes the topic's messages when they are 3d old", "!cannot be undone")
		form.edited("topic-settings", set+"reserve.time%3D9000").want(200, "! ends ", "!"+id).confirmed(200)
		if got := r.topicConfig(r.pair.Addr, "Orders"); !metadata.NamesArchive(&got, id) {
			t.Errorf("got %+v", got)
		}
		r.post("delete-topic", "name=Orders").want(200, "gantry topic restore", "!cannot be undone")
	})
}

func TestBadSettings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		for form, text := range map[string]string{
			"new=1&name=a+b&broker=broker-a":                                       "a b",
			"name=Orders&perm=4":                                                   "at least one broker",
			"name=Orders&perm=4&broker=broker-a&broker=gone":                       "registered",
			"name=Orders&broker=broker-a&perm=6":                                   "nothing to change",
			"name=Orders&broker=broker-a&perm=9":                                   "give one of read-write",
			"name=Orders&broker=broker-a&readQueueNums=-1":                         "Read queues: ",
			"name=Orders&broker=broker-a&readQueueNums=65537":                      "from 0 to 65536",
			"name=Orders&broker=broker-a&retention=1d&attributes=reserve.time%3D3": "given twice",
			"name=Orders&broker=broker-a&attributes=a":                             "not NAME=VALUE",
		} {
			r.post("topic-settings", form).want(400, text, "Preview")
		}
		r.post("group-settings", "name=billing&broker=broker-a&groupRetryPolicy=%7B").want(400, "Retry delays: ")
		r.post("topic-settings", "name=Orders&broker=broker-a&attributes=a%3Db").want(400, "unsupported attribute", "!saved")
		r.get("topic-settings?name=None").want(404)
	})
}

func TestCreateAndChangeGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		r.get("group-settings").submit("group-settings", "name=audit&broker=broker-a&retryMaxTimes=3&attributes=priority.factor%3D5").confirmed(200)
		r.get("groups").want(200, "audit")
		r.get("group?name=audit").want(200, "not consumed yet", "dead letter 3", "priority.factor=5", "!does not exist")
		r.get("group-settings?name=audit").submit("group-settings", `broker=broker-a&consumeEnable=false&attributes=&groupRetryPolicy={"type":+"EXPONENTIAL"}`).
			want(200, "May consume yes → no", "gets no messages").confirmed(200)
		g, _, _ := r.admin.GroupConfigAt(t.Context(), r.pair.Addr, "audit")
		if g.ConsumeEnable || g.RetryMaxTimes != 3 || !maps.Equal(g.Attributes, map[string]string{"consume.order": "topic"}) || !strings.Contains(string(g.RetryPolicy), "EXPONENTIAL") {
			t.Errorf("the broker has %+v", g)
		}
	})
}

func TestChangesNeedTheUsersRights(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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
	})
}

// The broker checks the rights here, which are those that the manual names.
func TestRightsOfTheManualSuffice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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
	})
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

func checkRoundTrip[T catalog.Config](t *testing.T, k *kind[T], form url.Values) {
	entered := func(form url.Values) (config T, err error) {
		c := catalog.Copy[T]{Config: k.Defaults("x"), Exists: form.Has("exists")}
		w, err := k.entered(c, form)
		if err != nil {
			return config, err
		}
		steps, err := k.Steps([]catalog.Copy[T]{c}, w.Apply)
		if err != nil {
			return config, err
		}
		return steps[0].After, nil
	}
	config, err := entered(form)
	if err != nil {
		return
	}
	shown := url.Values{}
	for _, f := range k.formFields(&visit{r: new(http.Request)}, config) {
		shown.Set(f.Name, f.Value)
	}
	if again, err := entered(shown); err != nil || len(catalog.Differences(config, again)) > 0 {
		t.Errorf("%v became %+v, %v", shown, again, err)
	}
}

func TestPreviewHasTheWarningsOfTheCommands(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	for _, tc := range []struct{ page, first, change, warning string }{
		{"topic", "type=fifo", "messageType=normal", "a topic that is no longer ordered could deliver 1 message out of order (on broker-a)"},
		{"topic", "type=normal", "messageType=lite", "so the new type would hide 1 message"},
		{"topic", "type=fifo", "readQueueNums=2&writeQueueNums=2", "new messages could overtake 1 message"},
		{"topic", "retention=2h", "retention=1h", "a retention of 1h would delete 1 message at once"},
		{"topic", "type=lite", "attributes=lite.topic.expiration%3D5", "the shorter life of lite topics would delete up to 1 message"},
		{"topic", "type=normal", "perm=write-only", "would hide 1 message and all that is sent later"},
		{"group", "keep-unread=true", "keep-unread=false", "expiry would no longer wait for the group's backlog of 1 message"},
		{"group", "attributes=keep.unread.topics%3DOrders", "attributes=", "expiry would no longer wait"},
		{"group", "ordered=true", "consumeMessageOrderly=false", "backlog of 1 message, and all later ones, out of order"},
		{"group", "retries=1", "consumeEnable=false", "would not get its backlog of 1 message"},
		{"group", "retries=1", "retryQueueNums=0", "with none a message that fails is dropped"},
		{"group", "retries=1", "attributes=lite.bind.topic%3DOther", "would hide 1 message from the group"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, Options{}).orders()
			action, name := tc.page+"-settings", map[string]string{"topic": "Orders", "group": "billing"}[tc.page]
			r.send("x")
			r.post(action, "broker=broker-a&name="+name+"&"+tc.first).confirmed(200)
			if strings.Contains(tc.warning, "would delete") {
				time.Sleep(61 * time.Minute)
			}
			form := r.get(action + "?name=" + name)
			form.edited(action, "broker=broker-a&"+tc.change).want(200, tc.warning, "!cannot be undone")
			r.header.Set("Accept-Language", "zh")
			form.edited(action, "broker=broker-a&"+tc.change).want(200, "条消息", "!%!", "!would").confirmed(200)
		})
	}
}

func TestNoHarmIsDoneThatThePreviewHasNotNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		asked := r.post("topic-settings", "name=Orders&broker=broker-a&type=lite").want(200, "!would hide")
		r.send("x")
		asked.confirmed(409, "the new type would hide 1 message")
		r.get("topic?name=Orders").want(200, "Message type unspecified")
	})
}

func TestJSONOfSettingsHasRocketMQsNamesAndValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.post("topic-settings", "name=Orders&broker=broker-a&type=fifo&retention=2d&send-bytes=1KiB").want(200, "Retention default → 2d", "!Attributes").confirmed(200)
		r.get("topic?name=Orders&format=json").want(200, `"name":"messageType","value":"FIFO"`, `"name":"perm","value":"6"`,
			`"name":"sendRate","value":""`, `"name":"sendBytes","value":"1024"`, `"name":"attributes","value":"reserve.time=48"`)
		r.post("topic-settings", "name=Orders&broker=broker-a&attributes=").want(200, "Retention 2d → default")
	})
}

func TestValuesOfTheJSONCanBePostedBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.post("topic-settings", "name=Orders&broker=broker-a&retention=2d").confirmed(200)
		r.post("topic-settings", "name=Orders&broker=broker-a&retention=48&attributes=reserve.time%3D48&sendRate=5").want(200, "→ 5", "!Retention")
		r.post("topic-settings", "name=Orders&broker=broker-a&retention=49").want(400, "with a unit")
		r.post("group-settings", "name=g&broker=broker-a&subscription-conflict=&subscription-wait=&retryMaxTimes=5").confirmed(200)
	})
}

func TestBrokerThatLacksANameGetsTheDefaultsThatAreAskedFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		b := r.addBroker("broker-b")
		r.post("topic-settings", "name=Pay&broker=broker-a&readQueueNums=2&writeQueueNums=2").confirmed(200)
		r.post("topic-settings", "name=Pay&broker=broker-b&like=broker-a&readQueueNums=8").confirmed(200)
		if got := r.topicConfig(b, "Pay"); got.ReadQueueNums != 8 || got.WriteQueueNums != 2 {
			t.Errorf("broker-b has %+v", got)
		}
		r.post("group-settings", "name=g&broker=broker-a&attributes=keep.unread.topics%3DPay,keep.unread%3Dfalse").confirmed(200)
		r.get("group-settings?name=g").edited("group-settings", "broker=broker-b").confirmed(200)
		g, _, _ := r.admin.GroupConfigAt(t.Context(), b, "g")
		if !maps.Equal(g.Attributes, map[string]string{"keep.unread.topics": "Pay", "keep.unread": "false", "consume.order": "topic"}) {
			t.Errorf("broker-b has %+v", g)
		}
	})
}
