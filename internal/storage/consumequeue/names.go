package consumequeue

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
)

// parseQueueID reads a queue's folder name: the decimal number as it is
// printed. Java reads "007" and "+7" as well, but then looks in folder 7.
func parseQueueID(name string) (id int32, ok bool) {
	n, err := strconv.ParseInt(name, 10, 32)
	if err != nil || strconv.FormatInt(n, 10) != name {
		return 0, false
	}
	return int32(n), true
}

// MaxTopicBytes is the longest folder name that file systems allow.
const MaxTopicBytes = 255

// CheckTopic makes sure that a topic, taken verbatim as the name of a folder,
// stays inside the folder above it on every system.
func CheckTopic(topic string) error {
	switch {
	case topic == "":
		return fmt.Errorf("empty topic: %w", ErrName)
	case len(topic) > MaxTopicBytes:
		return fmt.Errorf("topic of %d bytes: %w", len(topic), ErrName)
	case topic == "." || topic == ".." || strings.ContainsAny(topic, "/\\\x00") || !filepath.IsLocal(topic):
		return fmt.Errorf("topic %q: %w", topic, ErrName)
	}
	return nil
}

// IsRocksDBFile reports whether a file among the folders of topics belongs to a
// RocksDB database.
func IsRocksDBFile(name string) bool {
	return name == "CURRENT" || strings.HasPrefix(name, "MANIFEST-") || strings.HasSuffix(name, ".sst")
}
