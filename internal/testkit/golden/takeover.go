package golden

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

// Listed is one fact that a Java broker reported over the wire before it was stopped.
// testdata/golden/takeover/README.md says which fields each kind has.
type Listed struct {
	Kind                                string // topic, group, offset, queue or message
	Topic, Group                        string
	ReadQueueNums, WriteQueueNums, Perm int32
	RetryMaxTimes                       int32
	Queue                               int32
	Offset, Min, Max, Position          int64
	Key, BodySHA256                     string
}

// List returns the facts about a store with DLedger or RocksDB, whose name is takeover/NAME.
func List(tb testing.TB, name string) (list []Listed) {
	tb.Helper()
	dir, err := Dir()
	if err != nil {
		tb.Fatal(err)
	}
	f, err := os.Open(filepath.Join(dir, filepath.FromSlash(name)+".ndjson"))
	if err != nil {
		tb.Fatal(err)
	}
	defer f.Close()
	for dec := json.NewDecoder(f); dec.More(); {
		var l Listed
		if err := dec.Decode(&l); err != nil {
			tb.Fatalf("%s: %v", f.Name(), err)
		}
		list = append(list, l)
	}
	return list
}
