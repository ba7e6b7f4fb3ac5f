package lite

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/store"
)

func TestEmptyLiteTopicExpiresAtTheSixthCheck(t *testing.T) {
	e := Expiry{TTL: func(string) time.Duration { return 0 }}
	queues := []store.QueueInfo{{Topic: "%LMQ%$T$a"}, {Topic: "%LMQ%$T$kept", MaxOffset: 1}, {Topic: "%LMQ%plain"}}
	for i := 1; i <= 9; i++ {
		if i == 4 { // a message has come and gone
			queues[0].MinOffset, queues[0].MaxOffset = 1, 1
		}
		if got := e.Check(t.Context(), queues, 1); len(got) != i/9 {
			t.Errorf("check %d: %v", i, got)
		}
	}
}

func TestExpiryReadsTheDiskOnceInATTL(t *testing.T) {
	reads, written := 0, int64(5000)
	e := Expiry{
		TTL:           func(string) time.Duration { return time.Second },
		IsUnread:      func(string, store.QueueInfo) bool { return false },
		LastStoreTime: func(string, int32) (int64, error) { reads++; return written, nil },
	}
	for now := int64(5000); now <= 6600; now += 100 {
		if got := e.Check(t.Context(), []store.QueueInfo{{Topic: "%LMQ%$T$a", MaxOffset: 1}}, now); len(got) > 0 != (now == 6600) {
			t.Errorf("at %d: %v", now, got)
		}
		written = min(now, 5500)
	}
	if reads != 3 {
		t.Errorf("%d reads, want 3", reads)
	}
}
