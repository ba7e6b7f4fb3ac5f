package inspect

import (
	"errors"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// Samples of a queue give about the size that all its units give.
func TestSampledSize(t *testing.T) {
	const name = "5.4.0-basic-clean"
	s := openGolden(t, golden.MustLoad(t, name), memfs.New(), name)
	queues, err := s.queues()
	for _, q := range queues {
		var exact, sampled TopicSize
		for u := range s.units(t.Context(), q, &err) {
			exact.add(u, s.Min())
		}
		_, count := s.lastUnit(q)
		err = errors.Join(err, s.addSamples(t.Context(), q, count, 3, &sampled))
		if diff := exact.Messages - sampled.Messages; diff < 0 || diff > 1 || (sampled.Bytes > 0) != (exact.Bytes > 0) {
			t.Errorf("%s: sampled %+v, exact %+v", q.Dir, sampled, exact)
		}
	}
	if err != nil || len(queues) == 0 {
		t.Errorf("%d queues, %v", len(queues), err)
	}
}
