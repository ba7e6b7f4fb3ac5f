package remoting

import "testing"

func TestFirstPageNamesItsStart(t *testing.T) {
	for name, h := range map[string]Header{"topicSeq": &AllTopicConfigRequest{MaxTopicNum: 9}, "groupSeq": &AllGroupConfigRequest{MaxGroupNum: 9}} {
		if got := NewRequest(0, h).Ext.Value(name); got != "0" {
			t.Errorf("%s is %q", name, got)
		}
	}
}
