package pop

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
)

// javaRecords stores timers about one pop as a Java broker does. A record is "ck", the number
// of messages and the invisible time in seconds, or "ack", the offset and that time.
func (r *rig) javaRecords(records string) {
	popTime := r.now()
	for i, text := range strings.Split(records, ",") {
		var tag string
		var n, seconds int64
		must(fmt.Sscan(text, &tag, &n, &seconds))
		due, fields := popTime+1000*seconds, fmt.Sprintf(`"ao":%d`, n)
		if tag == tagCheckPoint {
			due, fields = due-checkPointLead, fmt.Sprintf(`"n":%d,"it":%d`, n, 1000*seconds)
		}
		must(r.store.Put(r.t.Context(), &message.Message{
			Topic: reviveTopic, QueueID: 3, BornHost: netip.MustParseAddrPort("127.0.0.1:10911"), BornTimestamp: popTime + int64(i/3),
			Body:       fmt.Appendf(nil, `{"t":"T","c":"G","so":0,"pt":%d,%s}`, popTime, fields),
			Properties: message.NewProperties(message.PropTags, tag, message.PropTimerDeliverMS, fmt.Sprint(due)),
		}))
	}
}

func TestJavaChangesInTheMillisecondOfThePop(t *testing.T) {
	anyTime := []time.Duration{0, 7, 13} // seconds until the takeover: no, some and all timers are delivered
	for name, tc := range map[string]struct {
		records, want string
		after         []time.Duration
	}{
		"longer":                   {"ck 2 5,ck 1 12,ack 0 5", "a' b'", anyTime},
		"shorter":                  {"ck 2 12,ck 1 5,ack 0 12,ack 1 12", "a'", anyTime},
		"as long":                  {"ck 2 12,ck 1 12,ack 0 12", "a' b'", anyTime},
		"only message":             {"ck 1 5,ck 1 12,ack 0 5", "a'", anyTime},
		"only message, as long":    {"ck 1 12,ck 1 12,ack 0 12", "a'", anyTime[:2]},
		"timer delivered twice":    {"ck 1 12,ck 1 12,ack 0 12", "", anyTime[2:]},
		"old checkpoint processed": {"ck 1 12,ack 0 5", "a'", anyTime},
		"longer, acknowledged":     {"ck 2 5,ck 1 12,ack 0 5,ack 0 12", "b'", anyTime},
		"as long, acknowledged":    {"ck 2 12,ck 1 12,ack 0 12,ack 0 12", "b'", anyTime},
		"no change":                {"ck 1 12,ack 0 12", "", anyTime},
	} {
		for _, after := range tc.after {
			withRig(t, func(r *rig) {
				r.Stop()
				r.send("a b")
				r.javaRecords(tc.records)
				r.env.Offsets.Commit("G", "T", 0, 2)
				r.pass(after * time.Second)
				for range 5 {
					r.save()
					r.kill()
					r.pass(3500 * time.Millisecond)
				}
				got := strings.Fields(words(must(r.Pop(complete(Request{}))).Messages...))
				if slices.Sort(got); strings.Join(got, " ") != tc.want {
					r.t.Errorf("%s, taken over after %d s: got %q, want %q", name, after, got, tc.want)
				}
			})
		}
	}
}
