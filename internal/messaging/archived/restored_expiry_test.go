package archived

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

func TestRestoredArchiveDoesNotExpireAtOnce(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.stop()
		time.Sleep(72 * time.Hour)
		r.check(statefile.Restored.In(r.fs, r.dir).Save(must(json.Marshal(archive.Restore{RestoredAt: time.Now().UnixMilli()}))))
		r.open()
		r.send(10, 11) // a broker distrusts a clock that is far ahead of its newest message
		r.restart()
		r.pass(logTime / 2)
		r.want(numbers(0, 11))
	})
}
