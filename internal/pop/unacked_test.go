package pop

import (
	"slices"
	"testing"

	"github.com/gantrymq/gantry"
	"github.com/gantrymq/gantry/internal/timer"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// Package unserved tests the directories of a genuine broker.
func TestUnacked(t *testing.T) {
	const revive = revivePrefix + "C"
	type (
		records = []*message.Message
		table   = map[string]map[int32]int64
	)
	in := func(topic, body string, props ...string) *message.Message {
		return &message.Message{Topic: topic, Body: []byte(body), Properties: message.NewProperties(props...)}
	}
	note := func(tag, topic, time string) *message.Message {
		return in(revive, `{"t":"`+topic+`","c":"G","n":1,"pt":`+time+`}`, "TAGS", tag)
	}
	firstOf := func(topic string) []Run { return []Run{{"G", "T", timer.Queue{Topic: topic}, 0, 1}} }
	m, ck := in("T", "m"), note("ck", "T", "1")
	revived := in("%RETRY%G_T", "m", propFirstPop, "1", propOriginGroup, "G")
	for name, tc := range map[string]struct {
		records records
		offsets table
		want    []Run
	}{
		"due":                    {records{m, ck}, nil, firstOf("T")},
		"judged":                 {records{m, ck}, table{revive + "@" + reviveGroup: {0: 0}}, nil},
		"ack before check point": {records{m, note("ack", "T", "1"), ck}, nil, nil},
		"ack of another pop":     {records{m, ck, note("ack", "T", "2")}, nil, firstOf("T")},
		"popped twice":           {records{m, ck, note("ck", "T", "2")}, nil, firstOf("T")},
		"message gone":           {records{ck}, nil, nil},
		"retry topic with plus":  {records{in("%RETRY%G+T", "m")}, table{"%RETRY%G+T@G": {0: 0}}, firstOf("%RETRY%G+T")},
		"retry without offsets":  {records{revived}, nil, firstOf("%RETRY%G_T")},
		"retry acked, old offset": {records{revived, note("ck", "%RETRY%G_T", "2"), note("ack", "%RETRY%G_T", "2")},
			table{"%RETRY%G_T@G": {0: 0}}, nil},
		"group that pulls":            {records{revived}, table{"%RETRY%G_T@G_T": {0: 0}}, nil},
		"group that has never pulled": {records{in("%RETRY%G_T", "m", propSentBack, "X")}, nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := gantry.Open(t.Context(), "/s", &gantry.Options{FS: memfs.New(), CommitLogFileSize: 1 << 16, ConsumeQueueFileSize: 2000, NoIndex: true})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			for _, m := range tc.records {
				if _, err := s.Put(t.Context(), m); err != nil {
					t.Fatal(err)
				}
			}
			if err := s.WaitDispatched(t.Context()); err != nil {
				t.Fatal(err)
			}
			src := Sources{Records: &timer.Records{Store: s}, Offsets: tc.offsets}
			for _, q := range s.Queues() {
				src.Queues = append(src.Queues, timer.Queue{Topic: q.Topic, ID: q.QueueID})
			}
			if got, err := Unacked(t.Context(), src); err != nil || !slices.Equal(got, tc.want) {
				t.Errorf("got %+v, %v, want %+v", got, err, tc.want)
			}
		})
	}
}
