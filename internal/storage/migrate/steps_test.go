package migrate

import (
	"log/slog"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

func TestNoStepRunsAfterOneThatMeetsAFullDisk(t *testing.T) {
	for _, mayWait := range []bool{false, true} {
		env := Env{FS: memfs.New(), Dir: "/s", Logger: slog.New(slog.DiscardHandler)}
		err := takeSteps(env, []step{
			{to: 2, run: func(Env) error { return base.ErrDiskFull }, mayWait: mayWait},
			{to: 3, run: func(Env) error { t.Error("a later step has run"); return nil }},
		})
		if (err == nil) != mayWait || statefile.Format.In(env.FS, env.Dir).Exists() {
			t.Errorf("mayWait %v: the error is %v, or the number was saved", mayWait, err)
		}
	}
}
