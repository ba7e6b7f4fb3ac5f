package broker

import (
	"errors"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
)

// damageLog overwrites one byte of a broker's first log file.
func damageLog(t *testing.T, b *Broker, at int64, value byte) {
	t.Helper()
	f, err := b.opts.FS.Open("/store/commitlog/00000000000000000000", vfs.ReadWrite)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt([]byte{value}, at)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}
