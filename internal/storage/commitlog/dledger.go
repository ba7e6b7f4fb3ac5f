package commitlog

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
)

// RefuseDLedger fails for a store whose log is not in commitlog files.
func RefuseDLedger(fsys vfs.FS, dir string) error {
	entries, err := fsys.List(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name, "dledger-") {
			return fmt.Errorf("%s: the commit log is DLedger's: %w; %s", filepath.Join(dir, e.Name), base.ErrUnsupported, base.ConvertAdvice)
		}
	}
	return nil
}
