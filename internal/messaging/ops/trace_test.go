package ops

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestBatchIsMarkedForTrace(t *testing.T) {
	r := newRig(t)
	r.set("regionId", "here", "traceOn", "true")
	marks := message.NewProperties(message.PropMsgRegion, "here", message.PropTraceSwitch, "true")
	full := message.NewProperties("k", strings.Repeat("v", message.MaxPropertiesSize-30))
	for sent, want := range map[message.Properties]message.Properties{
		"": marks, message.NewProperties(message.PropMsgRegion, "there"): marks, full: full,
	} {
		req := request("T", string(must(message.AppendBatchItem(nil, message.BatchItem{Body: []byte("x"), Properties: sent}))))
		req.Batch = true
		got := must(r.env.Store.MessageAt(must(r.Send(t.Context(), req)).Stored.PhysicalOffset))
		if got.Properties.Delete(message.PropCRC32) != want {
			t.Errorf("sent %.50q, stored %.50q", sent, got.Properties)
		}
	}
}

func TestTraceIsFoundByEachIDOfABatch(t *testing.T) {
	r := newRig(t)
	r.send("no trace", message.PropKeys, "X,Y")
	r.set("msgTraceTopicName", "T")
	r.send("trace", message.PropKeys, "k A,B")
	r.send("too long to split", message.PropKeys, strings.Repeat("Z,", 12000))
	for key, want := range map[string]bool{"k": true, "A,B": true, "A": true, "B": true, "X": false, "Z": false} {
		if got := len(must(r.Query(t.Context(), "T", key, store.QueryOptions{}))) > 0; got != want {
			t.Errorf("%s: found %v", key, got)
		}
	}
}
