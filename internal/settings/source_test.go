package settings

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/gantrymq/gantry/store"
)

// given are the lines of a file.
type given map[string]string

func (g given) source() *Source { return newSource("b.conf", g) }

// apply puts g into the options of a store and returns the names left unused.
func (g given) apply(o *store.Options, dir string) (unused []string, err error) {
	src := g.source()
	err = src.Apply(Target{Store: o}, dir)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(g)), func(name string) bool { return src.used[name] }), err
}

// diffOptions compares options; functions and interfaces are not set here.
func diffOptions(want, got store.Options) string {
	return cmp.Diff(want, got, cmpopts.IgnoreFields(store.Options{}, "Events", "Now", "FS", "Logger", "Progress", "IsBatchTopic", "StoreHost"))
}

// storeSamples has a value for each setting of the store, and the options that it gives.
var storeSamples = map[string]struct {
	value string
	want  store.Options
}{
	"mappedFileSizeCommitLog":         {"1048576", store.Options{CommitLogFileSize: 1 << 20}},
	"mappedFileSizeConsumeQueue":      {"20000", store.Options{ConsumeQueueFileSize: 20000}},
	"mapperFileSizeBatchConsumeQueue": {"920", store.Options{BatchConsumeQueueFileSize: 920}},
	"mappedFileSizeConsumeQueueExt":   {"4096", store.Options{ConsumeQueueExtFileSize: 4096}},
	"maxHashSlotNum":                  {"500", store.Options{IndexSlots: 500}},
	"maxIndexNum":                     {"2000", store.Options{IndexEntries: 2000}},
	"maxMessageSize":                  {"65536", store.Options{MaxMessageSize: 65536}},
	"flushIntervalCommitLog":          {"250", store.Options{FlushInterval: 250 * time.Millisecond}},
	"flushCommitLogThoroughInterval":  {"3000", store.Options{FlushThoroughInterval: 3 * time.Second}},
	"flushCommitLogLeastPages":        {"8", store.Options{FlushLeastPages: 8}},
	"flushDelayOffsetInterval":        {"9000", store.Options{CheckpointInterval: 9 * time.Second}},
	"syncFlushTimeout":                {"1000", store.Options{SyncFlushTimeout: time.Second}},
	"commitIntervalCommitLog":         {"20", store.Options{CommitInterval: 20 * time.Millisecond}},
	"osPageCacheBusyTimeOutMills":     {"500", store.Options{BusyTimeout: 500 * time.Millisecond}},
	"cleanResourceInterval":           {"60000", store.Options{CleanInterval: time.Minute}},
	"transientStorePoolEnable":        {"true", store.Options{TransientStorePool: true}},
	"transientStorePoolSize":          {"3", store.Options{TransientStorePoolSize: 3}},
	"writeWithoutMmap":                {"True", store.Options{WriteWithoutMmap: true}},
	"warmMapedFileEnable":             {"TRUE", store.Options{WarmUpFiles: true, LockMemory: true}},
	"dataReadAheadEnable":             {"false", store.Options{RandomAccess: true}},
	"checkCRCOnRecover":               {"false", store.Options{SkipCRC: true}},
	"enabledAppendPropCRC":            {"false", store.Options{NoPropertyCRC: true}},
	"forceVerifyPropCRC":              {"true", store.Options{VerifyPropertyCRC: true}},
	"messageIndexEnable":              {"False", store.Options{NoIndex: true}},
	"enableConsumeQueueExt":           {"true", store.Options{QueueExt: true}},
	"enableMultiDispatch":             {"true", store.Options{LightQueues: true}},
	"enableLmq":                       {"true", store.Options{}},
	"readUnCommitted":                 {"true", store.Options{ReadUnflushed: true}},
	"cleanFileForciblyEnable":         {"true", store.Options{CleanForcibly: true}},
	"scrubRate":                       {"4MiB", store.Options{ScrubRate: 4 << 20}},
	"deleteFileBatchMax":              {"20", store.Options{DeleteBatch: 20}},
	"diskMaxUsedSpaceRatio":           {"80", store.Options{DiskMaxUsedPercent: 80}},
	"diskSpaceCleanForciblyRatio":     {"86", store.Options{DiskCleanForciblyPercent: 86}},
	"diskSpaceWarningLevelRatio":      {"95", store.Options{DiskWarningPercent: 95}},
	"deleteWhen":                      {"04;16", store.Options{DeleteWhen: "04;16"}},
	"messageDelayLevel":               {"1s 2s", store.Options{DelayLevels: "1s 2s"}},
	"keepDelayLevel":                  {"false", store.Options{DropDelayLevel: true}},
	"storePathCommitLog":              {"/a/log, /b/log/,", store.Options{CommitLogDirs: []string{filepath.FromSlash("/a/log"), filepath.FromSlash("/b/log")}}},
	"readOnlyCommitLogStorePaths":     {"/old/log", store.Options{ReadOnlyCommitLogDirs: []string{filepath.FromSlash("/old/log")}}},
	"fileReservedTime":                {"48", store.Options{Reserved: 48 * time.Hour}},
	"timerMaxDelaySec":                {"60", store.Options{TimerMaxDelay: time.Minute}},
	"timerCongestNumEachSlot":         {"20", store.Options{TimerSlotLimit: 20}},
	"timerPrecisionMs":                {"200", store.Options{TimerPrecision: 200 * time.Millisecond}},
	"timerRollWindowSlot":             {"10", store.Options{TimerRollSlots: 10}},
	"mappedFileSizeTimerLog":          {"4096", store.Options{TimerLogFileSize: 4096}},
	"flushDiskType":                   {"SYNC_FLUSH", store.Options{Flush: store.FlushSync}},
}

// TestSettingsReachOptions goes through every property: its value must be in
// the option that it is for, and nowhere else.
func TestSettingsReachOptions(t *testing.T) {
	for _, s := range table[Store] {
		if _, ok := storeSamples[s.name]; !ok && s.stored() {
			t.Errorf("%s has no test", s.name)
		}
	}
	for name, tc := range storeSamples {
		var got store.Options
		unknown, err := given{name: " " + tc.value + " "}.apply(&got, "/store")
		if err != nil || len(unknown) > 0 {
			t.Errorf("%s=%s: %q, %v", name, tc.value, unknown, err)
		}
		if d := diffOptions(tc.want, got); d != "" {
			t.Errorf("%s=%s (-want +got)\n%s", name, tc.value, d)
		}
	}
}

// A live setting outside store.Tuning would be accepted and have no effect.
func TestLiveStoreSettingsAreTunable(t *testing.T) {
	for _, r := range table[Store] {
		sample := storeSamples[r.name].want
		if tunable := sample.Tuning() != (store.Tuning{}); tunable != (r.mode == live) {
			t.Errorf("%s changes %s; in store.Tuning: %v", r.name, r.mode, tunable)
		}
	}
}

// TestSettingsZero: a zero is not taken for the default of the options.
func TestSettingsZero(t *testing.T) {
	for name, want := range map[string]store.Options{
		"fileReservedTime":         {Reserved: time.Nanosecond},
		"flushIntervalCommitLog":   {FlushInterval: time.Millisecond},
		"flushCommitLogLeastPages": {FlushLeastPages: 1, FlushThoroughInterval: time.Millisecond},
	} {
		var got store.Options
		if _, err := (given{name: "0"}).apply(&got, "/store"); err != nil {
			t.Errorf("%s=0: %v", name, err)
		}
		if d := diffOptions(want, got); d != "" {
			t.Errorf("%s=0 (-want +got)\n%s", name, d)
		}
	}
}

func TestSettingsRefused(t *testing.T) {
	for _, tc := range []struct {
		name, value string
		reading     bool // rejected although the store is only read
	}{
		{"storeType", "defaultRocksDB", true},
		{"enableDLegerCommitLog", "true", true},
		{"multiPathSplitter", ";", true},
		{"brokerRole", "SLAVE", false},
		{"brokerRole", "SYNC_MASTER", false},
		{"duplicationEnable", "true", false},
		{"enableControllerMode", "TRUE", false},
		{"mappedFileSizeCommitLog", "0", true},
		{"mappedFileSizeCommitLog", "2GiB", true}, // an int in Java
		{"mappedFileSizeCommitLog", "", true},
		{"maxHashSlotNum", "-1", true},
		{"maxIndexNum", "99999999999999999999", true},
		{"flushIntervalCommitLog", "soon", true},
		{"flushIntervalCommitLog", "-1", true},
		{"flushCommitLogLeastPages", "4.5", true},
		{"diskMaxUsedSpaceRatio", "101", true},
		{"transientStorePoolEnable", "yes", true},
		{"transientStorePoolEnable", "1", true}, // false to Java
		{"enableLmq", "?", true},
		{"flushDiskType", "sync", true},
		{"fileReservedTime", "-1", true},
		{"fileReservedTime", "48 # hours", true},
		{"deleteWhen", "${HOUR}", true},
	} {
		p := given{tc.name: tc.value}
		for _, readOnly := range []bool{false, true} {
			_, err := p.apply(&store.Options{ReadOnly: readOnly}, "/store")
			if refused := err != nil; refused != (tc.reading || !readOnly) {
				t.Errorf("%s=%s, read-only %v: %v", tc.name, tc.value, readOnly, err)
			} else if refused && !strings.HasPrefix(err.Error(), tc.name+"="+tc.value+": ") {
				t.Errorf("%s=%s: the error does not name it: %v", tc.name, tc.value, err)
			}
		}
	}
	for _, s := range table[Store] {
		if _, err := (given{s.name: strings.ToUpper(s.value)}).apply(&store.Options{}, "/store"); s.mode == fixed && err != nil {
			t.Errorf("%s: %v", s.name, err)
		}
	}
	// All at once.
	_, err := given{"storeType": "x", "brokerRole": "SLAVE", "maxIndexNum": "x"}.apply(&store.Options{}, "/store")
	if err == nil || strings.Count(err.Error(), "\n") != 2 {
		t.Errorf("three refusals: %v", err)
	}
}

// TestBrokerConf reads a file as operators have it.
func TestBrokerConf(t *testing.T) {
	src, err := Read(filepath.Join("testdata", "broker.conf"))
	if err != nil {
		t.Fatal(err)
	}
	p := given(src.values)
	for name, want := range map[string]string{
		"namesrvAddr": "10.20.0.11:9876;10.20.0.12:9876", "brokerId": "0", "brokerIP1": "10.20.0.21", "brokerNote": "für München ${user.home}",
	} {
		if p[name] != want {
			t.Errorf("%s is %q, want %q", name, p[name], want)
		}
	}
	var o store.Options
	unknown, err := p.apply(&o, "/data/rocketmq/store")
	if err != nil {
		t.Fatal(err)
	}
	want := store.Options{
		CommitLogDirs: []string{filepath.FromSlash("/data/rocketmq/store/commitlog")}, DeleteWhen: "04;16", Reserved: 120 * time.Hour,
		CommitLogFileSize: 512 << 20, ConsumeQueueFileSize: 3_000_000, MaxMessageSize: 8 << 20, DiskMaxUsedPercent: 88,
		Flush: store.FlushSync, FlushLeastPages: 1, FlushThoroughInterval: time.Millisecond, WarmUpFiles: true, LockMemory: true,
		DelayLevels: "1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h 1d",
	}
	if d := diffOptions(want, o); d != "" {
		t.Errorf("(-want +got)\n%s", d)
	}
	if err := o.Validate(); err != nil {
		t.Error(err)
	}
	wantUnknown := []string{
		"abortFile", "aclEnable", "autoCreateTopicEnable", "brokerClusterName", "brokerIP1", "brokerId", "brokerName", "brokerNote", "listenPort",
		"namesrvAddr", "sendMessageThreadPoolNums", "storeCheckpoint", "storePathConsumeQueue", "storePathIndex", "useReentrantLockWhenPutMessage",
	}
	if !slices.Equal(unknown, wantUnknown) {
		t.Errorf("not used: %q, want %q", unknown, wantUnknown)
	}
}

func TestOverride(t *testing.T) {
	p := given{"maxIndexNum": "1"}
	for pair, want := range map[string]string{"maxIndexNum=2": "2", " maxHashSlotNum = 3": "3", "a=b=c": "b=c", "empty=": ""} {
		src := p.source()
		err := src.Override(pair)
		if name := strings.Join(src.Overrides, ""); err != nil || src.values[name] != want {
			t.Errorf("Override(%q): %s is %q, %v", pair, name, src.values[name], err)
		}
	}
	for _, pair := range []string{"", "x", "=x", "  =x"} {
		if err := p.source().Override(pair); err == nil {
			t.Errorf("Override(%q) was accepted", pair)
		}
	}
}

func TestReadSettingsFails(t *testing.T) {
	huge := filepath.Join(t.TempDir(), "huge")
	if err := os.WriteFile(huge, make([]byte, maxFileSize+1), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{huge, t.TempDir(), filepath.Join(t.TempDir(), "missing")} {
		if _, err := Read(name); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDoubtfulValuesAreNoted(t *testing.T) {
	for _, c := range []struct{ name, value, want string }{
		{"syncFlushTimeout", "7000 ", "b.conf: syncFlushTimeout=7000: the line ends in blanks"},
		{"readUnCommitted", "true\t", "b.conf: readUnCommitted=true: the line ends in blanks"},
		{"deleteWhen", "04 ", ""},
		{"syncFlushTimeout", "7000", ""},
		{RootDir, "/s # fast disk", "a comment needs a line"},
		{RootDir, `"/s"`, "quotes"},
		{RootDir, fromLatin1("/存储"), "Latin-1"},
		{RootDir, "/München", ""},
	} {
		src := given{c.name: c.value}.source()
		must(t, src.Apply(Target{Store: new(store.Options)}, "/s"))
		if got := strings.Join(src.Notes(), "\n"); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s=%q: %q, want %q", c.name, c.value, got, c.want)
		}
	}
}
