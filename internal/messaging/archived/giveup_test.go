package archived

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
)

// slowAtOneName makes a search by name outlast the time of one request.
type slowAtOneName struct{ objects.Store }

func (s slowAtOneName) Read(ctx context.Context, name string, off, n int64) ([]byte, error) {
	if strings.HasSuffix(name, "9988.seg") { // the offset 11
		time.Sleep(2 * scanTimeout)
	}
	return s.Store.Read(ctx, name, off, n)
}

// The bucket lists the witness at once. No segment and no note leads to the name of the one that is put back.
func TestUnlistedSegmentInTheMiddleOfAHoleIsNotGivenUp(t *testing.T) {
	withSuddenLag(t, forADay, []string{".seg"}, func(r *rig, beLate func()) {
		r.archiveNumbers(0, 100)
		segments := r.objects(".seg") // the newest first
		r.takeAway(segments[3:9])
		r.takeAway(segments[1:2])
		putBack := r.takeAway(segments[2:3])
		r.restart()
		beLate()
		putBack()
		r.stop()
		r.bucket = slowAtOneName{r.bucket}
		r.open()
		must(r.GiveUp(background, "T", true, false))
		r.want(numbers(0, 10), numbers(70, 80), numbers(90, 100))
		r.pass(r.lag + time.Minute)
		r.restart()
		r.want(numbers(0, 10), numbers(70, 80), numbers(90, 100))
	})
}
