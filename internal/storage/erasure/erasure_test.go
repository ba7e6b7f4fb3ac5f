package erasure

import (
	"math"
	"net/netip"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
)

func stored(topic string, props ...string) *message.Ext {
	return &message.Ext{Message: message.Message{Topic: topic, Properties: message.NewProperties(props...)}, PhysicalOffset: 10}
}

func TestWhichRecordsBelongToATopic(t *testing.T) {
	var table Table
	table.Add(Mark{Topic: "T", StoredBefore: math.MaxInt64, At: 100})
	for name, c := range map[string]struct {
		m    *message.Ext
		want bool
	}{
		"timer":                  {stored(message.TimerTopic, "REAL_TOPIC", "T"), true},
		"timer of another topic": {stored(message.TimerTopic, "REAL_TOPIC", "U", "RETRY_TOPIC", "T"), false},
		"cancellation":           {stored(message.TimerTopic, "REAL_TOPIC", "T", timer.PropCancels, "k"), false},
		"delay level":            {stored(message.ScheduleTopic, "REAL_TOPIC", "T"), true},
		"half message":           {stored(message.HalfTopic, "REAL_TOPIC", "T"), true},
		"abandoned half message": {stored(abandonedTopic, "REAL_TOPIC", "T"), true},
		"waiting retry":          {stored(message.ScheduleTopic, "REAL_TOPIC", "%RETRY%G", "RETRY_TOPIC", "T"), true},
		"pull retry":             {stored("%RETRY%G", "RETRY_TOPIC", "T"), true},
		"pull retry of G_T":      {stored("%RETRY%G_T", "RETRY_TOPIC", "U"), false},
		"POP retry":              {stored("%RETRY%G_T", "ORIGIN_GROUP", "G"), true},
		"POP retry of U_T":       {stored("%RETRY%G_U_T", "ORIGIN_GROUP", "G"), false},
		"POP retry, version 2":   {stored("%RETRY%G+T"), true},
		"POP retry of a letter":  {stored("%RETRY%H_%DLQ%G", "ORIGIN_GROUP", "H", "RETRY_TOPIC", "T"), true},
		"the same of U":          {stored("%RETRY%H_%DLQ%G", "ORIGIN_GROUP", "H", "RETRY_TOPIC", "U"), false},
		"dead letter":            {stored("%DLQ%G", "RETRY_TOPIC", "T"), true},
		"dead letter of a proxy": {stored("%DLQ%G", "RETRY_TOPIC", "%RETRY%G_T"), true},
		"dead letter of U":       {stored("%DLQ%G", "RETRY_TOPIC", "U", "REAL_TOPIC", "T"), false},
		"letter forwarded to T":  {stored("%DLQ%G", "RETRY_TOPIC", "U", "GANTRY_FORWARDED_TO", "T"), true},
		"letter forwarded to U":  {stored("%DLQ%G", "RETRY_TOPIC", "T", "GANTRY_FORWARDED_TO", "U"), false},
		"forwarded message":      {stored("U", "RETRY_TOPIC", "T", "REAL_TOPIC", "T"), false},
	} {
		if got := table.Covers(c.m); got != c.want {
			t.Errorf("%s: erased is %t", name, got)
		}
	}
}

func TestMarksCoverOnlyEarlierRecordsAndTheirTimes(t *testing.T) {
	var table Table
	table.Add(Mark{Topic: "T", StoredBefore: math.MaxInt64, BornBefore: math.MaxInt64, At: 100})
	table.Add(Mark{Topic: "T", StoredBefore: 50, BornBefore: 40, At: 200})
	for _, c := range []struct {
		at           message.PhysicalOffset
		stored, born int64
		want         bool
	}{{99, 70, 70, true}, {150, 49, 49, true}, {150, 70, 39, true}, {150, 70, 40, false}, {150, 70, 0, false}, {201, 10, 10, false}} {
		m := stored("%DLQ%G", "RETRY_TOPIC", "T")
		m.PhysicalOffset, m.StoreTimestamp, m.BornTimestamp = c.at, c.stored, c.born
		if got := table.Covers(m); got != c.want {
			t.Errorf("%+v: erased is %t", c, got)
		}
	}
}

func TestCopyIsJudgedByItsOriginal(t *testing.T) {
	var table Table
	table.Add(Mark{Topic: "T", StoredBefore: 50, To: 5, BornBefore: 40, At: 100})
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	old, young, foreign := message.OffsetID(host, 4), message.OffsetID(host, 5), message.OffsetID(netip.MustParseAddrPort("127.0.0.1:10921"), 4)
	for name, c := range map[string]struct {
		m    *message.Ext
		born int64
		want bool
	}{
		"old retry":         {stored("%RETRY%G", "RETRY_TOPIC", "T", "GANTRY_FAILURE", "9 49 T"), 70, true},
		"young retry":       {stored("%RETRY%G", "RETRY_TOPIC", "T", "GANTRY_FAILURE", "9 50 T"), 1, false},
		"old letter":        {stored("%DLQ%G", "RETRY_TOPIC", "T", propOriginID, old), 70, true},
		"young letter":      {stored("%DLQ%G", "RETRY_TOPIC", "T", propOriginID, young), 70, false},
		"id of another log": {stored("%DLQ%G", "RETRY_TOPIC", "T", propOriginID, foreign), 70, false},
		"inherited id":      {stored("%DLQ%G", "RETRY_TOPIC", "T", "GANTRY_FORWARDED_TO", "T", propOriginID, old), 70, false},
		"inherited by POP":  {stored("%RETRY%G+T", propOriginID, old, "GANTRY_FAILURE", "9 49 T"), 70, false},
		"old POP retry":     {stored("%RETRY%G+T"), 39, true},
		"slow clock":        {stored(message.TimerTopic, "REAL_TOPIC", "T"), 1, false},
	} {
		c.m.StoreHost, c.m.StoreTimestamp, c.m.BornTimestamp = host, 70, c.born
		if got := table.Covers(c.m); got != c.want {
			t.Errorf("%s: erased is %t", name, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"topic":"Orders","storedBefore":9223372036854775807,"bornBefore":0}`))
	f.Add([]byte(`{}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		m, err := Parse(body, 7)
		if err != nil {
			return
		}
		if again, err := Parse(m.Message().Body, 7); err != nil || again != m || m.At != 7 {
			t.Errorf("%+v became %+v: %v", m, again, err)
		}
	})
}
