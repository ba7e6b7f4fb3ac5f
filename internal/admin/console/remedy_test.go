package console

import (
	"errors"
	"html"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/admin/seeking"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

var formInPage = regexp.MustCompile(`(?s)<form method="post" action="([\w-]+)">(.*?)</form>`)

// press posts the form whose button has a text, as a browser does.
func (p page) press(text string) page {
	p.r.t.Helper()
	for _, form := range formInPage.FindAllStringSubmatch(p.Body.String(), -1) {
		if !strings.Contains(html.UnescapeString(form[2]), text) {
			continue
		}
		fields := url.Values{}
		for _, field := range regexp.MustCompile(`name="(\w+)" value="([^"]*)"`).FindAllStringSubmatch(form[2], -1) {
			fields.Add(field[1], html.UnescapeString(field[2]))
		}
		return p.r.do(http.MethodPost, form[1], fields.Encode())
	}
	p.r.t.Fatalf("%s has no button %q: %s", p.path, text, p.Body)
	return p
}

// act presses the button of an action.
func (r *rig) act(a doctor.Action) page {
	b, fields := (&visit{c: r.Console}).buttonOf(a), url.Values{}
	for _, field := range b.Fields {
		fields.Add(field.Name, field.Value)
	}
	if label := chinese.say(b.Label); label == "" || strings.Contains(label, "%!") {
		r.t.Errorf("the button of %+v says %q", a, label)
	}
	return r.post(b.Page, fields.Encode())
}

var ordersQueue = []admin.QueueRef{{Topic: "Orders", BrokerName: "broker-a"}}

func TestRemedyIsAButtonWithAPreview(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).ailing()
		examine := r.watched()
		examine()
		for _, path := range []string{"", "findings", "group?name=billing", "topic?name=Orders"} {
			r.get(path).press("Permission: read-write").want(200, "write-only → read-write", "!Read queues", "Nothing has been changed yet")
		}
		if perm := r.topicConfig(r.pair.Addr, "Orders").Perm; perm != remoting.PermWrite {
			t.Fatalf("the preview has made the permission %d", perm)
		}
		r.get("findings").press("Permission: read-write").confirmed(200, "Orders is saved on broker-a")
		r.get("findings").press("Resend all").want(200, "Send 1 dead letter of billing again?")
		examine()
		r.get("findings").want(200, "!cannot be read")
	})
}

func TestRemediesChangeOnlyWhatTheyName(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		b, both := r.addBroker("broker-b"), []string{"broker-a", "broker-b"}
		r.post("topic-settings", "name=Orders&broker=broker-a&readQueueNums=3&writeQueueNums=3&messageType=FIFO&attributes=reserve.time%3D100").confirmed(200)
		r.post("group-settings", "name=billing&broker=broker-a&consumeEnable=false&consumeMessageOrderly=true&retryMaxTimes=3&groupRetryPolicy=1s+2m&attributes=keep.unread%3Dtrue").confirmed(200)

		r.act(doctor.Action{Kind: doctor.CreateGroup, Group: "billing", Brokers: both[1:], Like: "broker-a"}).want(200, "Create billing?").confirmed(200)
		r.act(doctor.Action{Kind: doctor.CreateTopic, Topic: "Orders", Brokers: both[1:], Like: "broker-a"}).want(200, "Create Orders?", "fifo").confirmed(200)
		r.act(doctor.Action{Kind: doctor.ChangeTopic, Topic: "Orders", Brokers: both, Settings: map[string]string{"readQueueNums": "5"}}).confirmed(200)
		r.act(doctor.Action{Kind: doctor.ChangeTopic, Topic: "Orders", Brokers: both, Attributes: map[string]string{"reserve.time": "200"}}).confirmed(200)
		r.act(doctor.Action{Kind: doctor.ChangeGroup, Group: "billing", Brokers: both, Settings: map[string]string{"consumeEnable": "true"}}).confirmed(200)
		r.get("topic?name=Orders").want(200, "On broker-a, broker-b Message type fifo Write queues 3 Read queues 5 Retention 200h Permission read-write")
		r.get("group?name=billing").want(200, "On broker-a, broker-b Ordered by queue yes Order queue Retries before a dead letter 3", "1s 2m", "Keep unread messages yes May consume yes")
		r.act(doctor.Action{Kind: doctor.ChangeGroup, Group: "billing", Brokers: both, Attributes: map[string]string{"keep.unread": ""}}).want(200, "Keep unread messages yes → default")

		r.post("group-settings", "name=billing&broker=broker-a&consumeMessageOrderly=false").want(200, "no longer ordered")
		r.act(doctor.Action{Kind: doctor.CreateTopic, Topic: "New", Brokers: both, Like: "broker-a"}).want(404, `broker-a does not have "New"`)
		r.act(doctor.Action{Kind: doctor.CreateTopic, Topic: "New", Brokers: both}).confirmed(200, "New is saved on")
		r.act(doctor.Action{Kind: doctor.CreateTopic, Topic: "New", Brokers: both}).want(409, "exists")
		r.act(doctor.Action{Kind: doctor.ChangeBroker, Brokers: []string{b}, Settings: map[string]string{"fileReservedTime": "144"}}).want(200, "72 → 144").confirmed(200, b)
		r.act(doctor.Action{Kind: doctor.DeleteGroup, Group: "billing"}).want(200, "cannot be undone").confirmed(200, "billing is deleted")
	})
}

func TestRemediesThatMoveAGroup(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		for range 4 {
			time.Sleep(time.Minute)
			r.send("x")
		}
		commit := func(offset int64) {
			must(seeking.ResetQueue(t.Context(), r.admin, seeking.Reset{Group: "billing", Topic: "Orders"}, must(r.admin.Queues(t.Context(), "Orders"))[0], offset, false))
		}
		wantLag := func(lag string) { t.Helper(); r.get("group?name=billing").want(200, "Lag in messages "+lag+" ") }
		must(0, r.admin.Commit(t.Context(), "billing", admin.QueueRef{Topic: "Orders", Addr: r.pair.Addr}, 900))
		r.act(doctor.Action{Kind: doctor.RestartQueues, Group: "billing", Topic: "Orders", Queues: ordersQueue}).want(200, "4 messages again", "900 0 4 again").confirmed(200)
		wantLag("4")

		rewind := doctor.Action{Kind: doctor.Rewind, Group: "billing", Topic: "Orders", To: time.Now().Add(-90 * time.Second).UnixMilli()}
		r.act(rewind).want(200, "0 messages again and skips 0 messages").confirmed(200)
		wantLag("4")

		skip := doctor.Action{Kind: doctor.SkipMessage, Group: "billing", Topic: "Orders", Queues: ordersQueue, Offset: 1}
		for _, meanwhile := range []int64{0, 3} {
			commit(1)
			asked := r.act(skip).want(200, "Let billing skip offset 1 of queue broker-a/0 in Orders?", "skips 1 message")
			commit(meanwhile)
			asked.confirmed(409, "Nothing was skipped")
		}
		wantLag("1")
		r.act(skip).want(409, "has moved to offset 3")
		commit(1)
		preview := r.act(skip).want(200, "not even as a dead letter")
		r.get(preview.all(`href="(message\?[^"]*)"`)[0]).want(200, "Queue / offset 0 / 1")
		preview.confirmed(200, "skips 1 message")
		wantLag("2")

		commit(4)
		asked := r.act(rewind).want(200, "2 messages again")
		r.get(asked.all(`href="(reset[^"]*)"`)[0]).want(200, "Only move back")
		asked.confirmed(200)
		wantLag("2")

		r.post("skip", "group=billing&topic=Orders&queue=broker-a/7&offset=0").want(404, "no queue broker-a/7")
		r.post("skip", "group=billing&topic=Orders&queue=broker-a/0").want(400, "offset")
		r.post("skip", "group=billing&topic=Orders&offset=0").want(400, "queue")
		r.post("skip", "group=billing&topic=Orders&queue=broker-a/0&offset=4").want(502, "outside of queue")
	})
}

func TestButtonsObeyRightsAndReadOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := map[int32]bool{}
		r := newRig(t, Options{Users: Users{Login: func(string, string, netip.Addr) (Rights, error) {
			return func(req *remoting.Command) error {
				if refused[req.Code] {
					return errors.New("not yours")
				}
				return nil
			}, nil
		}}}).ailing()
		r.watched()()
		r.login("ann", "hers")
		const open, resend = "Permission: read-write", "Resend all"
		findings := r.get("findings").want(200, open, resend)

		r.header.Set("Sec-Fetch-Site", "cross-site")
		findings.press(open).want(403, "cross-origin")
		r.header.Del("Sec-Fetch-Site")
		r.login("bob", "his")
		findings.press(open).want(403, "token")
		r.login("ann", "hers")

		r.opts.ReadOnly = true
		r.get("findings").want(200, "cannot be read", "!"+open, "!"+resend)
		findings.press(open).want(403, "--http-readonly")
		r.opts.ReadOnly = false

		on, settings := []string{"broker-a"}, map[string]string{"fileReservedTime": "1"}
		for code, actions := range map[int32][]doctor.Action{
			remoting.ReqUpdateAndCreateTopic:             {{Kind: doctor.CreateTopic, Topic: "New", Brokers: on}, {Kind: doctor.ChangeTopic, Topic: "Orders", Brokers: on}},
			remoting.ReqUpdateAndCreateSubscriptionGroup: {{Kind: doctor.CreateGroup, Group: "new", Brokers: on}, {Kind: doctor.ChangeGroup, Group: "billing", Brokers: on}},
			remoting.ReqUpdateBrokerConfig:               {{Kind: doctor.ChangeBroker, Brokers: []string{r.pair.Addr}, Settings: settings}},
			remoting.ReqDeleteSubscriptionGroup:          {{Kind: doctor.DeleteGroup, Group: "billing"}},
			remoting.ReqInvokeBrokerToResetOffset: {
				{Kind: doctor.Rewind, Group: "billing", Topic: "Orders", To: 1}, {Kind: doctor.SkipMessage, Group: "billing", Topic: "Orders", Queues: ordersQueue},
				{Kind: doctor.RestartQueues, Group: "billing", Topic: "Orders", Queues: ordersQueue},
			},
		} {
			v := &visit{c: r.Console, user: user{rights: must(r.opts.Users.Login("", "", netip.Addr{}))}}
			before := len(v.buttons(actions))
			refused[code] = true
			if after := len(v.buttons(actions)); before != len(actions) || after != 0 {
				t.Errorf("%+v: %d buttons with the right, %d without", actions, before, after)
			}
			for _, a := range actions {
				r.act(a).want(403, "not yours")
			}
		}
		r.get("findings").want(200, "cannot be read", "!"+open, resend)
		refused[remoting.ReqPullMessage] = true
		r.get("findings").want(200, "!"+resend)
	})
}
