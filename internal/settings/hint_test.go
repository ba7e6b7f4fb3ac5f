package settings

import (
	"path/filepath"
	"testing"
)

func TestHint(t *testing.T) {
	for typed, want := range map[string]string{
		"fileReserveTime": "fileReservedTime", "FLUSH_DISK_TYPE": "flushDiskType", "deleteWehn": "deleteWhen",
		"nameSrvAddr": "namesrvAddr", "nameServerAddr": "namesrvAddr", "brokerIP": "brokerIP1",
		"autoCreateTopic": "autoCreateTopicEnable", "enableAcl": "aclEnable",
		"x": "", "": "", "brokerName": "", "somethingElse": "",
	} {
		if want != "" {
			want = "did you mean " + want + "?"
		}
		if got := Hint(typed); got != want {
			t.Errorf("%s: %q, want %q", typed, got, want)
		}
	}
}

func TestUpstreamNamesGetNoHint(t *testing.T) {
	for _, name := range []string{"4.9.4.conf", "5.4.0.conf"} {
		src, err := Read(filepath.Join("..", "cli", "testdata", "brokerconf", name))
		must(t, err)
		for name := range src.values {
			if hint := Hint(name); hint != "" {
				t.Errorf("%s: %s", name, hint)
			}
		}
	}
}
