package proxy

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/ops"
)

func TestCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetches int
		var failure error
		c := cache[int]{
			spawn: func(f func(context.Context)) { go f(t.Context()) },
			fetch: func(context.Context, string) (int, error) {
				time.Sleep(time.Millisecond)
				fetches++
				return fetches, failure
			},
		}
		for _, step := range []struct {
			what    string
			pause   time.Duration
			failure error
			want    int
			wantErr error
		}{
			{"absent", 0, ops.ErrNoTopic, 1, ops.ErrNoTopic},
			{"just made", 0, nil, 2, nil},
			{"fresh", 0, nil, 2, nil},
			{"old", freshFor, nil, 2, nil},
			{"refreshed", freshFor, io.EOF, 3, nil},
			{"after a failed fetch", freshFor, ops.ErrNoTopic, 3, nil},
			{"deleted", 0, ops.ErrNoTopic, 6, ops.ErrNoTopic},
			{"made again", 0, nil, 7, nil},
			{"very old", idleLimit, nil, 8, nil},
		} {
			time.Sleep(step.pause)
			failure = step.failure
			if got, err := c.get(t.Context(), "T"); got != step.want || !errors.Is(err, step.wantErr) {
				t.Fatalf("%s: %d, %v", step.what, got, err)
			}
			time.Sleep(2 * time.Millisecond)
			synctest.Wait()
		}
	})
}
