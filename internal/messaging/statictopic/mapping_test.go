package statictopic

import (
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

// javaMapping has the form that a Java broker writes.
const javaMapping = `{"bname":"a","currIdMap":{},"dirty":false,"epoch":1,"hostedQueues":{1:[` +
	`{"bname":"b","endOffset":-1,"gen":0,"logicOffset":0,"queueId":0,"startOffset":0,"timeOfEnd":-1,"timeOfStart":-1},` +
	`{"bname":"a","endOffset":-1,"gen":1,"logicOffset":10000,"queueId":3,"startOffset":0,"timeOfEnd":-1,"timeOfStart":-1}]},` +
	`"scope":"__global__","topic":"T","totalQueues":2}`

func FuzzParseMapping(f *testing.F) {
	f.Add([]byte(javaMapping), int64(10001))
	f.Fuzz(func(t *testing.T, data []byte, offset int64) {
		m, err := ParseMapping(data)
		if err != nil {
			return
		}
		for id := range m.Leads {
			h := remoting.PullMessageRequest{QueueID: id, QueueOffset: offset}
			if p, err := m.Pull(&h); err != nil || p.Base < 0 || h.QueueOffset < 0 {
				t.Errorf("queue %d: %+v, %+v, %v", id, p, h, err)
			}
		}
	})
}
