package settings

import (
	"slices"
	"strings"
	"testing"
)

func TestDefault(t *testing.T) {
	src := newSource("file", map[string]string{"brokerName": "given"})
	src.Default("brokerName", "default")
	src.Default("brokerRole", "SLAVE")
	if name, _ := src.Take("brokerName"); name != "given" || !src.Has("brokerRole") || len(src.Notes())+len(src.Overrides) > 0 {
		t.Errorf("%s, notes %q, overrides %q", name, src.Notes(), src.Overrides)
	}
}

func TestSkipMalformed(t *testing.T) {
	const stays = "stays"
	for line, want := range map[string]string{
		"diskSpaceWarningLevelRatio=0.99": "", "listenPort=10811 # moved": "", "brokerRole=ASYNC_MASTER # alone": "", "flushDiskType=ASYNC_FLUSH #fast": "",
		"autoCreateTopicEnable=true # handy": "false", "aclEnable=false # open": "false", "enableDLegerCommitLog=false # no": "", "flushDiskType=SYNC_FLUSH # safe": "",
		"listenPort=1": stays, "listenPort=99999": stays, "listenPort=${PORT}": stays, "brokerName=a # b": stays, "unknown=a # b": stays,
		"aclEnable=true # closed": stays, "brokerRole=SYNC_MASTER # safe": stays, "inSyncReplicas=two": stays,
	} {
		name, value, _ := strings.Cut(line, "=")
		src := newSource("file", map[string]string{name: value})
		src.SkipMalformed()
		warned := len(src.warnings) > 0
		if got, _ := src.Take(name); want == stays && (got != value || warned) || want != stays && (got != want || !warned) {
			t.Errorf("%s: %q, warnings %q", line, got, src.warnings)
		}
	}
}

// Tuning is ignored with a warning, while a limit that would not be kept is still rejected.
func TestIgnoreTuning(t *testing.T) {
	src := newSource("file", map[string]string{"grpcClientProducerMaxAttempts": "5", "renewMaxTimeMillis": "5"})
	src.IgnoreTuning()
	if _, err := src.Proxy(); err == nil || strings.Contains(err.Error(), "MaxAttempts") {
		t.Error(err)
	}
	if want := "file: grpcClientProducerMaxAttempts=5: ignored: " + fixedRetry; !slices.Contains(src.Notes(), want) {
		t.Errorf("%q", src.Notes())
	}
}
