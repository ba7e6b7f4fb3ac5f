package convert

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// rocks stands for the databases of a source. A source that has data in one is refused.
type rocks struct{}

func openRocks(_ context.Context, src *source) (*rocks, error) {
	for _, dir := range []string{"consumequeue", "consumequeue_rocksdb", "kvStore", "config/rdb", "config/users"} {
		if _, err := src.fs.Stat(filepath.Join(src.dir, dir, "CURRENT")); err == nil {
			return nil, fmt.Errorf("%s is a RocksDB database: %w", dir, base.ErrUnsupported)
		}
	}
	return &rocks{}, nil
}

func (*rocks) queues(context.Context) (*sourceQueues, error)      { return nil, nil }
func (*rocks) record(*message.View, message.PhysicalOffset) error { return nil }
func (*rocks) endOfLog() error                                    { return nil }
func (*rocks) writeConfig(context.Context, string) error          { return nil }
func (*rocks) amend(context.Context, string, *store.Store) error  { return nil }
func (*rocks) close()                                             {}
