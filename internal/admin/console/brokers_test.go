package console

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/remoting"
)

func TestBrokerPage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}, "brokerRole=ASYNC_MASTER").orders()
		slave, page := r.addBroker("broker-a", "brokerRole=SLAVE", "brokerId=1"), "broker?addr="+r.pair.Addr
		r.get("brokers").want(200, "broker-a master", "broker-a slave 1")
		r.get(page+"&q=brokerName").want(200, "Commit log", "Retention 72 hours", slave+" slave running", "brokerName broker-a", "needs controllers", "!Make master", "!Change")
		r.post("switch", "addr="+slave).want(409, "cannot take over")
		r.get("broker?addr=127.0.0.1:1").want(404, "no registered broker") // the rig panics if it is dialled
		r.cutOff(slave)
		r.get(page).want(200, "incomplete", slave+" slave does not respond")
		r.get("broker?addr="+slave).want(200, "incomplete", "!Settings")
	})
}

func TestBrokerPageShowsWhatKeepsTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		page := "broker?addr=" + r.pair.Addr
		r.send("unread")
		r.get(page).want(200, "!keep.unread")
		group := remoting.NewGroupConfig("Keeps")
		group.Attributes = map[string]string{"+keep.unread.topics": "Orders"}
		must(0, r.admin.UpdateGroup(t.Context(), r.pair.Addr, group))
		r.get(page).want(200, "What keeps the commit log", "unread messages (Keeps, Orders/", "from position", "Start its consumers", "!past its retention")
		r.header.Set("Accept-Language", "zh")
		r.get(page).want(200, "谁在保留日志", "未读消息（Keeps, Orders/", "请启动其消费者")
	})
}

func TestChangeBrokerSetting(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		b := r.addBroker("broker-b")
		form := r.get("broker-setting?name=fileReservedTime&addr=" + b).want(200)
		form.submit("broker-setting", "value=soon&broker="+b).want(400, "fileReservedTime")
		form.submit("broker-setting", "value=48&broker=127.0.0.1:1").want(400, "registered")
		form.submit("broker-setting", "value=48&broker="+b).want(200, "72 → 48", "will be deleted").confirmed(200, "saved on "+b)
		r.get("broker?addr="+b).want(200, "Retention 48 hours")
		r.get("broker?addr="+r.pair.Addr).want(200, "Retention 72 hours")
		r.get("broker-setting?name=brokerName&addr="+b).want(400, "restart")
		r.get("broker-setting?name=none&addr=" + b).want(404)
	})
}

func TestSettingsOfJavaBrokers(t *testing.T) {
	config := map[string]string{"initAuthenticationUser": `{"password":"p"}`, "innerClientAuthenticationCredentials": "s", "tlsKeyPassword": "s", "fileReservedTime": "72"}
	for _, row := range configRows(config) {
		if plain := row.Name == "fileReservedTime"; row.Changeable != plain || (row.Value == config[row.Name]) != plain {
			t.Errorf("%+v", row)
		}
	}
	check := func(value string) error {
		return new(admin.Admin).CheckSettings(t.Context(), []admin.BrokerSettings{{Values: config}}, remoting.Fields{{Name: "fileReservedTime", Value: value}})
	}
	if check("two days") == nil || check("2d") != nil || check("48") != nil {
		t.Error("a number is not told from a text")
	}
	got := diskOf(admin.BrokerStatus{Runtime: admin.Runtime{"commitLogDirCapacity": "Total : 2.0 GiB, Free : 512.0 MiB.", "commitLogMinOffset": "-1"}}, nil)
	if want := (disk{Total: 2 << 30, Free: 512 << 20}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestVersionIsShownAsPeopleWriteIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		for _, path := range []string{"", "brokers", "broker?addr=" + r.pair.Addr} {
			r.get(path).want(200, "Gantry (devel)", "!5.3.3", "!V5_")
		}
		r.get("brokers?format=json").want(200, `"version":"V5_3_3"`, `"release":"Gantry (devel)"`)
	})
}

func TestBrokerPageShowsRelays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		page := "broker?addr=" + r.pair.Addr
		r.get(page).want(200, "!Relays")
		must(r.admin.Invoke(t.Context(), r.pair.Addr, remoting.NewRequest(remoting.ReqBeginRelaying, &remoting.BeginRelayingRequest{RelayAddr: "mq.example:8080"})))
		r.get(page).want(200, "Relays", "mq.example:8080", "connections of clients: 1", "!without the client")
	})
}

func TestSettingFormChoosesAllReplicas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		slave := r.addBroker("broker-a", "brokerId=1", "brokerRole=SLAVE", "fileReservedTime=48")
		r.addBroker("broker-b")
		for _, addr := range []string{r.pair.Addr, slave} {
			got := r.get("broker-setting?name=fileReservedTime&addr="+addr).want(200, "broker-b").all(`name="broker" value="([^"]*)" checked`)
			if want := []string{r.pair.Addr, slave}; !slices.Equal(got, want) {
				t.Errorf("the form of %s chooses %v, want %v", addr, got, want)
			}
		}
	})
}
