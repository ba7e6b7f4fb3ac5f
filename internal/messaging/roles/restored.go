package roles

import (
	"bytes"
	"context"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// A restored broker does not write to its original's backup and archive. Its slaves have the same
// log, so they need the same mark before they are promoted. Conversely, a restored directory that
// has become a slave of the original group loses its mark.

func (r *Roles) markFile() *statefile.File {
	return statefile.Restored.In(r.Store.Options().FS, r.Store.Dir())
}

// restoredMark returns the content of the mark, or nil.
func (r *Roles) restoredMark() ([]byte, error) { return r.markFile().Bytes() }

// CatchUpRestoredMark implements replica.Broker.
func (r *Roles) CatchUpRestoredMark(ctx context.Context, slave replica.Peer) error {
	c, err := askWithRemovals(ctx, slave, ChangesRequest{Removals: true}, nil)
	if err != nil {
		return err
	}
	return r.regainRestoredMark(c.Restored)
}

// regainRestoredMark is for a master that catches up from a slave. If it has lost its disk and stayed
// without the mark, its slaves would drop theirs, and the group would take the original's archive for its own.
// It keeps a mark of its own. One from another slave gives way, because that slave may not have joined yet.
func (r *Roles) regainRestoredMark(theirs []byte) error {
	mark, err := r.restoredMark()
	hasOwnMark := mark != nil && !r.markIsOfSlave
	if err != nil || hasOwnMark {
		return err
	}
	r.markIsOfSlave = true
	return r.copyRestoredMark(theirs)
}

func (r *Roles) copyRestoredMark(theirs []byte) error {
	own, ownErr := r.restoredMark()
	if ownErr == nil && bytes.Equal(own, theirs) {
		return nil
	}
	// A failed attempt may have changed the file all the same. One that has not, as on a full disk,
	// is repeated often, and must not have the archive read again each time.
	defer func() {
		if now, err := r.restoredMark(); (err == nil) != (ownErr == nil) || !bytes.Equal(now, own) {
			r.Archive.RestoredMarkChanged()
		}
	}()
	if len(theirs) == 0 {
		return r.markFile().Remove()
	}
	return r.markFile().Save(theirs)
}
