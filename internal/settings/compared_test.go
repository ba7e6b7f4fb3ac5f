package settings

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/store"
)

// undecided returns the settings of a broker that the tables of the comparison do not name exactly once.
func undecided() (names []string) {
	count := make(map[string]int)
	for _, r := range rules {
		count[r.name]++
	}
	for _, list := range withoutRule {
		for name := range strings.FieldsSeq(list.names) {
			count[name]++
		}
	}
	for _, r := range slices.Concat(table[Store], table[Broker], table[Access]) {
		if r.mode == live || r.mode == atStart {
			count[r.name]--
		}
	}
	maps.DeleteFunc(count, func(_ string, n int) bool { return n == 0 })
	return slices.Sorted(maps.Keys(count))
}

func TestEverySettingSaysWhetherItIsCompared(t *testing.T) {
	if names := undecided(); len(names) > 0 {
		t.Errorf("compared.go must name each of these once, in rules or in withoutRule, and no name without a row: %v", names)
	}
	for _, list := range withoutRule {
		if list.why == "" {
			t.Errorf("no reason is given for %s", list.names)
		}
	}
	_, remove := DeclareMaxWidgets()
	defer remove()
	if !slices.Contains(undecided(), "maxWidgets") {
		t.Error("a new row is not missed")
	}
}

func TestNewBrokerHasTheDefaultsOfAStore(t *testing.T) {
	st, err := store.Open(t.Context(), "/store", &store.Options{FS: memfs.New(), Reserved: DefaultRetention})
	must(t, err)
	defer st.Close()
	shown := Target{Store: new(st.Options())}.Show()
	for _, r := range rules {
		got, known := OfNewBroker()[r.name]
		if !known || rowOf(r.name).owner == Store && got != shown.Value(r.name) {
			t.Errorf("%s is %q, and in a store %q", r.name, got, shown.Value(r.name))
		}
	}
}

func configOf(pairs string) map[string]string {
	config := map[string]string{"brokerName": "b"}
	for pair := range strings.SplitSeq(pairs, ",") {
		name, value, _ := strings.Cut(pair, "=")
		config[name] = value
	}
	return config
}

func TestShortfalls(t *testing.T) {
	for _, tc := range []struct{ has, other, want string }{
		{"fileReservedTime=720", "fileReservedTime=72", "fileReservedTime 720 72"},
		{"fileReservedTime=72", "fileReservedTime=720", ""},
		{"fileReservedTime=long", "fileReservedTime=72", "fileReservedTime long 72"},
		{"flushDiskType=SYNC_FLUSH", "flushDiskType=ASYNC_FLUSH", "flushDiskType SYNC_FLUSH ASYNC_FLUSH of defaults"},
		{"flushDiskType=ASYNC_FLUSH", "flushDiskType=SYNC_FLUSH", ""},
		{"messageDelayLevel=1s 60s", "messageDelayLevel=1s 1m", ""},
		{"messageDelayLevel=1s", "messageDelayLevel=1s 1m", "messageDelayLevel 1s 1s 1m"},
		{"backupLocation=/a", "backupLocation=/b", ""},
		{"backupLocation=/a", "", "backupLocation /a "},
		{"timerWheelEnable=true,timerMaxDelaySec=9", "", "timerWheelEnable true false of defaults"},
		{"transactionCheckInterval=60000", "transactionCheckInterval=30000", "transactionCheckInterval 60000 30000 of defaults"},
		{"transactionCheckInterval=60000", "transactionCheckInterval=1000", "transactionCheckInterval 60000 1000"},
	} {
		got := ""
		for _, s := range Shortfalls(configOf(tc.has), configOf(tc.other)) {
			got += fmt.Sprintf("%s %s %s", s.Name, s.Has, s.Other) + map[bool]string{true: " of defaults"}[s.HasIsJavas || s.OtherIsJavas]
		}
		if got != tc.want {
			t.Errorf("%s against %s: got %q, want %q", tc.has, tc.other, got, tc.want)
		}
	}
}

func TestWaitsForSlave(t *testing.T) {
	for config, want := range map[string]bool{
		"brokerRole=ASYNC_MASTER":                             false,
		"brokerRole=SYNC_MASTER":                              true,
		"brokerRole=SYNC_MASTER,inSyncReplicas=0":             true,
		"brokerRole=SYNC_MASTER,inSyncReplicas=1":             false,
		"enableDLegerCommitLog=true":                          true,
		"enableControllerMode=true,allAckInSyncStateSet=true": true,
		"enableControllerMode=true,brokerRole=SYNC_MASTER":    false,
	} {
		if got := WaitsForSlave(configOf(config)); got != want {
			t.Errorf("%s: %v", config, got)
		}
	}
}
