package metadata

import (
	"reflect"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

func TestMirroredOffsetsGoBackOnlyOnPurpose(t *testing.T) {
	o, err := OpenOffsets(memfs.New(), "/config", nil)
	if err != nil {
		t.Fatal(err)
	}
	o.Mirror(OffsetTable{"T@G": {0: 5, 1: 5, 2: 5, 3: 5}, "T@Own": {0: 1}, "T@Deleted": {0: 1}}, nil)
	o.Mirror(OffsetTable{"T@G": {0: 9, 1: 3, 2: 3, 3: 3}}, OffsetTable{"T@G": {2: 3, 3: 5}, "T@Deleted": {0: 1}})
	if got, want := o.Table().OffsetTable, (OffsetTable{"T@G": {0: 9, 1: 5, 2: 5, 3: 3}, "T@Own": {0: 1}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestReplacedOffsetsKeepNothingOfTheirOwn(t *testing.T) {
	o, err := OpenOffsets(memfs.New(), "/config", nil)
	if err != nil {
		t.Fatal(err)
	}
	o.Replace(OffsetTable{"T@G": {0: 5, 1: 5, 2: 5}, "T@Deleted": {0: 1}})
	o.AssignReset("G", "T", 0, 4)
	if got, want := o.PendingResets(), (OffsetTable{"T@G": {0: 4}}); !reflect.DeepEqual(got, want) {
		t.Errorf("pending are %v, want %v", got, want)
	}
	want := OffsetTable{"T@G": {0: 9, 1: 3}}
	o.Replace(want)
	if got := o.Table().OffsetTable; !reflect.DeepEqual(got, want) || o.PendingResets() != nil {
		t.Errorf("got %v with the resets %v, want %v", got, o.PendingResets(), want)
	}
	if o.Replace(nil); o.size.Load() != 0 {
		t.Errorf("an empty table counts %d bytes", o.size.Load())
	}
}

// Such a topic goes into the room of the file, and to the name servers alone.
func TestMirroredNewTopicCountsAsAdded(t *testing.T) {
	topics, err := OpenTopics(memfs.New(), "/config", Defaults{ClusterName: "C", BrokerName: "b"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	before := topics.Changes()
	for range 2 {
		topics.MirrorAdded(remoting.TopicConfigTable{Topics: map[string]remoting.TopicConfig{"T": newTopic("T", 4, remoting.PermRead)}})
	}
	if added, ok := topics.AddedSince(before); !ok || len(added) != 1 || added[0].ReadQueueNums != 4 {
		t.Errorf("added %v, %v", added, ok)
	}
}
