package base

import (
	"context"
	"io"
	"slices"
	"testing"
)

func TestParallel(t *testing.T) {
	var done [3][]int
	err := Parallel(t.Context(), len(done), 5, func(worker, i int) error {
		done[worker] = append(done[worker], i)
		return nil
	})
	if all := slices.Sorted(slices.Values(slices.Concat(done[:]...))); err != nil || !slices.Equal(all, []int{0, 1, 2, 3, 4}) {
		t.Errorf("tasks %v, error %v", done, err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, want := range []error{io.EOF, context.Canceled} {
		started := 0
		err := Parallel(ctx, 1, 5, func(_, _ int) error {
			if started++; want == io.EOF {
				return want
			}
			cancel()
			return nil
		})
		if err != want || started != 1 {
			t.Errorf("%d tasks started, error %v; want 1, %v", started, err, want)
		}
	}
}
