package access

import (
	"bytes"
	"compress/zlib"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/message"
)

func callerWith(t testing.TB, lines ...string) Caller {
	return Caller{who: &principal{rights: new(policiesOf(t, lines...))}, from: local}
}

var withoutSalaries = []string{"Custom * All Allow", "Custom Topic:Salaries Sub Deny"}

func TestCopyHasTheDenialOfItsTopic(t *testing.T) {
	clerk := callerWith(t, withoutSalaries...)
	for _, tc := range []struct {
		isWithheld bool
		topic      string
		props      []string
	}{
		{true, "%DLQ%g", []string{"RETRY_TOPIC", "Salaries"}},
		{false, "%DLQ%g", []string{"RETRY_TOPIC", "Orders"}},
		{false, "%DLQ%g", nil},
		{true, "%DLQ%g", []string{"RETRY_TOPIC", "%RETRY%g_Salaries"}},
		{false, "%DLQ%g", []string{"RETRY_TOPIC", "%RETRY%g_Old_Salaries"}},
		{true, "%DLQ%other", []string{"RETRY_TOPIC", "%RETRY%g+Salaries"}},
		{true, "%RETRY%g", []string{"RETRY_TOPIC", "Salaries"}},
		{false, "%RETRY%g_Salaries", []string{"RETRY_TOPIC", "Orders"}},
		{true, "%RETRY%g_Salaries", []string{"RETRY_TOPIC", "Orders", "ORIGIN_GROUP", "g"}},
		{false, "%RETRY%g_Old_Salaries", []string{"ORIGIN_GROUP", "g"}},
		{true, "%RETRY%a_b_Salaries", nil},
		{true, "%RETRY%g_%DLQ%h", []string{"RETRY_TOPIC", "Salaries", "ORIGIN_GROUP", "g"}},
		{true, message.TimerTopic, []string{"REAL_TOPIC", "Salaries"}},
		{true, message.ScheduleTopic, []string{"REAL_TOPIC", "%RETRY%g", "RETRY_TOPIC", "Salaries"}},
		{false, message.ScheduleTopic, []string{"REAL_TOPIC", "Orders", "RETRY_TOPIC", "Salaries"}},
		{true, "TRANS_CHECK_MAX_TIME_TOPIC", []string{"REAL_TOPIC", "Salaries"}},
	} {
		m := &message.Message{Topic: tc.topic, Properties: message.NewProperties(tc.props...)}
		if got := clerk.Screen(tc.topic)(m); got != tc.isWithheld {
			t.Errorf("%s with %q: withheld is %v", tc.topic, tc.props, got)
		}
	}
}

func TestLMQHasTheDenialsOfItsMessages(t *testing.T) {
	isWithheld := callerWith(t, withoutSalaries...).Screen("%LMQ%inbox")
	if isWithheld == nil || !isWithheld(&message.Message{Topic: "Salaries"}) || isWithheld(&message.Message{Topic: "Orders"}) {
		t.Error("the LMQ does not withhold exactly the messages of the denied topic")
	}
}

func TestOnlyADenialScreens(t *testing.T) {
	for _, line := range []string{"Custom Topic:%DLQ%g Sub Allow", "Custom Topic:Salaries Pub Deny", "Custom Group:Salaries Sub Deny", "Custom Topic:Salaries Sub Deny 10.0.0.1"} {
		if callerWith(t, line).Screen("%DLQ%g") != nil {
			t.Errorf("%s withholds messages", line)
		}
	}
}

func FuzzTraceScreen(f *testing.F) {
	f.Add([]byte("SubBefore\x011\x01region\x01group\x01request\x02"))
	f.Add([]byte{})
	isWithheld := callerWith(f, withoutSalaries...).Screen(traceTopic)
	f.Fuzz(func(t *testing.T, before []byte) {
		isWithheld(&message.Message{Body: before, SysFlag: message.Compressed})
		body := slices.Concat(before, []byte("\x02Pub\x011\x01region\x01group\x01Salaries\x01id\x02"))
		var packed bytes.Buffer
		w := zlib.NewWriter(&packed)
		w.Write(body)
		w.Close()
		if !isWithheld(&message.Message{Body: body}) || !isWithheld(&message.Message{Body: packed.Bytes(), SysFlag: message.Compressed}) {
			t.Errorf("%q is shown", body)
		}
	})
}
