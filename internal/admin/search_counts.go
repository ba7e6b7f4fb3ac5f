package admin

import (
	"context"
	"time"
)

// CountByTime returns how many messages of the queues were stored in each of n intervals, of which
// the last ends at end. It takes up to n requests for a queue, and none for the time after its last message
// or before its first.
func (a *Admin) CountByTime(ctx context.Context, queues []Queue, end time.Time, interval time.Duration, n int) ([]int64, error) {
	parts, err := Gather(queues, func(q Queue) ([][]int64, error) {
		counts := make([]int64, n)
		for i := n - 1; i >= 0 && q.MinOffset < q.MaxOffset; i-- {
			from := end.Add(-time.Duration(n-i) * interval)
			if q.LastTimestamp > 0 && q.LastTimestamp < from.UnixMilli() {
				continue
			}
			first, err := a.searchOffset(ctx, q.QueueRef, from)
			if err != nil {
				return nil, err
			}
			first = min(max(first, q.MinOffset), q.MaxOffset)
			counts[i], q.MaxOffset = q.MaxOffset-first, first
		}
		return [][]int64{counts}, nil
	})
	sums := make([]int64, n)
	for _, counts := range parts {
		for i, count := range counts {
			sums[i] += count
		}
	}
	return sums, err
}
