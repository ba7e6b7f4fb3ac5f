package lifetime

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
)

func TestExpiryByReserveTime(t *testing.T) {
	for name, c := range map[string]struct {
		state func(*rig)
		want  message.QueueOffset
	}{
		"the old ones end":          {func(*rig) {}, 3},
		"at a slave":                {func(r *rig) { r.slave = true }, 0},
		"before the pops are known": {func(r *rig) { r.recovering = true }, 0},
		"the role ends meanwhile":   {func(r *rig) { r.beforeChange = func() { r.slave = true } }, 0},
		"the clock is set back":     {func(r *rig) { r.beforeChange = func() { r.ahead.Store(0) } }, 0},
		"the attribute is removed":  {func(r *rig) { r.topic("T", "-reserve.time") }, 0},
		"after a jump of the clock": {func(r *rig) { r.trustedNow(); r.jump(48 * time.Hour) }, 3},
		"a group has not started":   {func(r *rig) { r.group("G", "+keep.unread.topics=T") }, 0},
		"a group keeps another topic": {func(r *rig) {
			r.group("G", "+keep.unread.topics=U")
			r.env.Offsets.Commit("G", "T", 0, 1)
		}, 3},
		"a group is behind": {func(r *rig) {
			r.group("G", "+keep.unread=true")
			r.env.Offsets.Commit("G", "T", 0, 2)
		}, 2},
		"a group has one in flight": {func(r *rig) {
			r.group("G", "+keep.unread=true")
			r.env.Offsets.Commit("G", "T", 0, 4)
			r.inFlight = map[string]message.QueueOffset{"G": 1}
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.topic("T", "+reserve.time=1")
				r.fill("T", 3)
				r.jump(2 * time.Hour)
				r.fill("T", 1)
				c.state(r)
				_ = r.expire(r.t.Context()) // a change meanwhile is an error, which Run logs
				r.wantFirst("T", c.want)
			})
		})
	}
}

func TestArchiveKeepsUnreadMessagesInPlaceOfTheLog(t *testing.T) {
	withRig(t, func(r *rig) {
		r.topic("T", "+reserve.time=100")
		r.archived = "T"
		r.group("G", "+keep.unread.topics=T")
		r.fill("T", 3)
		r.jump(reserved)
		r.wantHolds("")
		r.clean()
		r.wantFirst("T", 2)

		// A purge of the log would end the archived messages too, and the group has read only one.
		r.topic("T", "+reserve.time=1")
		r.env.Offsets.Commit("G", "T", 0, 1)
		if err := r.expire(t.Context()); err != nil || r.env.Store.HasPurged("T") || r.KeptOffset("T", 0) != 1 {
			t.Errorf("the topic is kept from %d, or was purged: %v", r.KeptOffset("T", 0), err)
		}
	})
}
