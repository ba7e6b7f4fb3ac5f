package store_test

import "github.com/gantrymq/gantry/internal/storage/retention"

// ignoreDiskUse lets an example put messages with the default options, however full the disk is.
func ignoreDiskUse() (restore func()) {
	retention.IgnoreDiskUse.Store(true)
	return func() { retention.IgnoreDiskUse.Store(false) }
}
