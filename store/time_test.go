package store

import (
	"strings"
	"testing"
	"time"
)

func TestLookupsByTime(t *testing.T) {
	c := newSite(t, inMemory)
	s := c.open()
	defer mustClose(t, s)
	var stored []time.Time
	for _, body := range []string{"a", "b", "c"} {
		c.clock.add(time.Second)
		stored = append(stored, c.put(s, testMessage(body, "KEYS", "k")).StoreTime())
	}
	waitDispatched(t, s)
	if got, err := s.Earliest(); err != nil || got.UnixMilli() != testStart+1000 {
		t.Errorf("Earliest = %v, %v", got, err)
	}
	if got, err := s.StoredAt("TopicTest", 0, 1); err != nil || !got.Equal(stored[1]) {
		t.Errorf("StoredAt = %v, %v, want %v", got, err, stored[1])
	}
	if off, found, err := s.OffsetAt("TopicTest", 0, stored[1].Add(time.Microsecond), Lower); off != 1 || !found || err != nil {
		t.Errorf("OffsetAt = %d, %t, %v", off, found, err)
	}
	for want, span := range map[string][2]time.Time{
		"cba": {}, "cb": {stored[1], {}}, "ba": {{}, stored[1]}, "b": {stored[1], stored[1]}, "": {{}, time.Unix(0, 0)},
	} {
		got := queryBodies(t, s, "TopicTest", "k", QueryOptions{}.Between(span[0], span[1]))
		if strings.Join(got, "") != want {
			t.Errorf("between %v: %q, want %q", span, got, want)
		}
	}
}

func TestTimeAccessors(t *testing.T) {
	info := Info{EarliestTimestamp: 3, LatestTimestamp: 4}
	file := IndexFileInfo{BeginTimestamp: 5, EndTimestamp: 6}
	point := CheckpointInfo{PhysicMsgTimestamp: 7, LogicsMsgTimestamp: 8, IndexMsgTimestamp: 9}
	pass := Scrub{Started: 10, Completed: 11}
	for i, got := range []time.Time{
		Arrival{StoreTimestamp: 1}.StoreTime(), Removal{LastTimestamp: 2}.LastTime(), info.EarliestTime(), info.LatestTime(),
		file.BeginTime(), file.EndTime(), point.LogTime(), point.QueuesTime(), point.IndexTime(), pass.StartedTime(), pass.CompletedTime(),
	} {
		if got.UnixMilli() != int64(i+1) {
			t.Errorf("got %d ms, want %d", got.UnixMilli(), i+1)
		}
	}
}
