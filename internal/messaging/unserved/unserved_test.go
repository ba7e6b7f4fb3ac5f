package unserved

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/golden"
)

func TestFind(t *testing.T) {
	const plain = "5.4.0-lmq"
	for _, tc := range []struct {
		name, store string
		file, text  string
		want        []string
	}{
		{name: "RocketMQ 4", store: "4.9.4-broker-dir"},
		{name: "empty RocksDB", store: "5.5.1-crash-torn"},
		{name: "timers and popped messages", store: "waiting/5.4.0-pop-open"},
		{name: "compaction", store: "5.4.0-compaction", want: []string{"compaction log: 132 messages of topic CompactTopic"}},
		{name: "compaction log of a deleted topic", store: "5.4.0-compaction", file: "config/topics.json", text: `{"topicConfigTable":{"T":{}}}`},
		{name: "compaction with topics in RocksDB", store: "5.4.0-compaction", file: "config/topics/000012.sst", text: "x", want: []string{"topics in RocksDB: config/topics"}},
		{name: "empty file", store: plain, file: "config/tieredStoreMetadata.json"},
		{name: "tiered", store: plain, file: "config/tieredStoreMetadata.json", text: `{"topicMetadataTable":{"Old":{"topicId":0}}}`,
			want: []string{"tiered storage: topic Old"}},
		{name: "data file without live keys", store: plain, file: "rocksdbstore/000099.sst", text: "x"},
		{name: "engines in RocksDB", store: "takeover/5.5.1-rocksdb-engines", want: []string{
			"topics, groups and offsets in RocksDB: config/rdb", "popped messages in RocksDB: kvStore", "timers, transactions or keys in RocksDB: rocksdbstore",
		}},
		{name: "pops in RocksDB", store: plain, file: "kvStore/000012.sst", text: "x", want: []string{"popped messages in RocksDB: kvStore"}},
		{name: "offsets in RocksDB", store: plain, file: "config/consumerOffsets/000012.sst", text: "x", want: []string{"consumer offsets in RocksDB: config/consumerOffsets"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := golden.Unpack(t, tc.store)
			if tc.file != "" {
				write(t, filepath.Join(dir, tc.file), tc.text)
			}
			report := Find(nil, dir)
			var got []string
			for _, it := range report.Items {
				got = append(got, it.String())
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("got %q\nwant %q", got, tc.want)
			}
		})
	}
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestFindTellsATornFile(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "config/tieredStoreMetadata.json"), `{"topicMetadataTable":{"St`)
	if r := Find(nil, dir); len(r.Items) != 1 || r.Items[0].Kind != Unreadable {
		t.Errorf("got %+v", r)
	}
}
