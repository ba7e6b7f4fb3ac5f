package undo

import (
	"fmt"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// Erased tells a tool which of the purged and deleted messages of a store directory were erased.
type Erased struct{ records map[string]record }

// LoadErased reads the records of the store in dir, and changes nothing. A store without them has erased nothing.
func LoadErased(fsys vfs.FS, dir string) (e Erased, _ error) {
	_, _, err := javajson.Load(fsys, statefile.Undo.PathIn(dir), func(c content) { e.records = c.Topics })
	if err != nil {
		return e, fmt.Errorf("read %s, which says what was erased: %w", statefile.Undo.Rel(), err)
	}
	return e, nil
}

// Covers reports whether a purged or deleted message was erased, given its position and its store time.
func (e Erased) Covers(topic string, at message.PhysicalOffset, stored int64) bool {
	r := e.records[topic]
	return at < r.ErasedTo || stored < r.ErasedBefore
}
