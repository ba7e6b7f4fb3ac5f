package moving

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

func TestTopicsThatNeedTheArchive(t *testing.T) {
	for _, tc := range []struct {
		attribute, location string
		replicated          bool
		verdict             Verdict
		text                string
	}{
		{"cleanup.policy=COMPACTION", "", false, Yes, "enableCompaction=false"},
		{"cleanup.policy=COMPACTION", "", true, AfterChanges, "Set archiveLocation"},
		{"reserve.time=73", "", true, AfterChanges, "Set archiveLocation"},
		{"reserve.time=73", "/shared", true, Yes, "only in Gantry's archive"},
		{"reserve.time=72", "", true, Yes, ""},
		{"reserve.time=71", "", true, No, "set again"},
	} {
		name, value, _ := strings.Cut(tc.attribute, "=")
		s := &survey{replicated: tc.replicated, settings: map[string]string{"archiveLocation": tc.location}}
		s.seeTables(map[string]remoting.TopicConfig{"T": {Attributes: map[string]string{name: value}}}, nil)
		s.plan()
		if got, text := Judge(s.Report), fmt.Sprint(s.Report); got != tc.verdict || !strings.Contains(text, tc.text) {
			t.Errorf("%+v: %s: %s", tc, got, text)
		}
	}
}
