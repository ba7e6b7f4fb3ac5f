package convert

import (
	"context"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/overlayfs"
)

// Preview reports what can be said about the first source without reading its log, and takes no lock.
// It also returns a view of the source in which config/ has the tables that a conversion would write.
// What is written to the view does not reach the source.
func Preview(ctx context.Context, o Options) (*Report, vfs.FS, error) {
	o = o.withDefaults()
	report, view := &Report{accept: o.Accept}, overlayfs.New(o.Store.FS)
	sources, err := openSources(o, report)
	if err != nil {
		return report, view, err
	}
	c, err := survey(ctx, sources[0], o.Out)
	if err != nil {
		return report, view, err
	}
	if report.QueuedTopics, err = c.rocks.queuedTopics(ctx); err != nil {
		return report, view, err
	}
	c.fs = view
	return report, view, c.rocks.writeConfig(ctx, c.dir)
}
