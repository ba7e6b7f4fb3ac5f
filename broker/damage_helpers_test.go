package broker

import (
	"errors"
	"fmt"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
)

// damageLog overwrites one byte of a broker's log.
func damageLog(t *testing.T, b *Broker, at int64, value byte) {
	t.Helper()
	inFile := at % b.store.Replication().FileSize()
	f, err := b.opts.FS.Open(fmt.Sprintf("%s/commitlog/%020d", b.opts.Dir, at-inFile), vfs.ReadWrite)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt([]byte{value}, inFile)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}
