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
