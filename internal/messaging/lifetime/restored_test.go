package lifetime

import (
	"testing"
	"time"
)

func TestRestoredLogStaysForTheRetention(t *testing.T) {
	withRig(t, func(r *rig) {
		r.topic("T", "")
		r.fill("T", 3)
		r.jump(3 * reserved)
		r.restoredAt = r.env.Now()
		r.jump(reserved - time.Minute)
		r.clean()
		r.wantFirst("T", 0)
		r.jump(time.Minute)
		r.clean()
		r.wantFirst("T", 2)
	})
}

func TestRestoredTopicStaysForItsOwnRetention(t *testing.T) {
	withRig(t, func(r *rig) {
		r.topic("T", "+reserve.time=1")
		r.fill("T", 3)
		r.jump(2 * time.Hour)
		r.restoredAt = r.env.Now()
		r.jump(50 * time.Minute)
		must(0, r.expire(r.t.Context()))
		r.wantFirst("T", 0)
		r.jump(20 * time.Minute)
		must(0, r.expire(r.t.Context()))
		r.wantFirst("T", 3)
	})
}

func TestRestoreByAClockThatWasFarAheadPausesNothing(t *testing.T) {
	withRig(t, func(r *rig) {
		r.topic("T", "")
		r.fill("T", 3)
		r.jump(3 * reserved)
		r.restoredAt = r.env.Now() + (365 * 24 * time.Hour).Milliseconds()
		r.clean()
		r.wantFirst("T", 2)
	})
}

func TestPauseAfterARestoreThatIsAhead(t *testing.T) {
	const now = 1_800_000_000_000
	for _, c := range []struct {
		ahead, reserved time.Duration
		want            bool
	}{
		{time.Minute, 72 * time.Hour, true},
		{3 * time.Hour, 72 * time.Hour, false},
		{time.Minute, 0, false},
		{0, 0, false},
	} {
		if got := PausesExpiry(now+c.ahead.Milliseconds(), now, 2, c.reserved); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
