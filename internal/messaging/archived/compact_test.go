package archived

import (
	"strings"
	"testing"
	"time"
)

// putValues sends each word with all but its last character as the key, and lets the log expire.
func (r *rig) putValues(words string) {
	for word := range strings.FieldsSeq(words) {
		r.put("T", word[:len(word)-1], word)
	}
	r.expireLog()
}

// forkBeforeCompaction is fork whose lost message, with the key "lost", has not replaced a value yet.
func (r *rig) forkBeforeCompaction() {
	r.slaveLags.Store(true)
	r.fork()
	r.slaveLags.Store(false)
}

func TestOldGenerationsLoseTheValuesThatNewerOnesReplace(t *testing.T) {
	for _, memory := range []string{"1048576", "128"} { // the second has room for two keys
		withRig(t, compaction, func(r *rig) {
			r.set("maxOffsetMapSize", memory)
			r.putValues("a1 b1 c1 lost1")
			r.forkBeforeCompaction()
			r.putValues("a2 d2 e2")
			r.pass(time.Minute)
			r.want(strings.Fields("b1 c1 lost1 a2 d2 e2"))
			r.forkBeforeCompaction()
			r.putValues("b3 d3 f3")
			r.pass(time.Minute)
			r.want(strings.Fields("c1 lost1 a2 e2 b3 d3 f3"))
			r.restart()
			r.want(strings.Fields("c1 lost1 a2 e2 b3 d3 f3"))
		})
	}
}

func TestSnapshotOfAnOldGenerationServesNoQueueWithKeysMissing(t *testing.T) {
	withRig(t, compaction, func(r *rig) {
		r.putValues("a1 b1")
		snapshot := r.copyOfDirectory()
		r.forkBeforeCompaction()
		r.putValues("c2 d2 a2")
		r.pass(time.Minute)
		r.stop()
		snapshot.open()
		must(snapshot.Own(background))
		snapshot.pass(time.Minute)
		snapshot.wantError(nil, "some keys may have no value")
	})
}
