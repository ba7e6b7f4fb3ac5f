package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
)

func TestDeleteTopicOutlastsTheTimeout(t *testing.T) {
	// It is over before any periodic task waits for a lock that the deletion holds, which would stop virtual time.
	const slow = 400 * time.Millisecond
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		disk := faultfs.New(b.fs)
		b.fs = disk
		s := b.serve()
		s.must(exitOK, "send", "Chats", "--body", "m")
		s.must(exitOK, "receive", "Chats", "--from-earliest", "-n", "1")
		disk.Inject(faultfs.Rule{
			Ops: faultfs.OpMutating, Count: 1,
			Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "topics.json") },
			Hook:  func(faultfs.Call) { time.Sleep(slow) },
		})
		began := time.Now()
		s.must(exitOK, "admin", "deleteTopic", "-c", "DefaultCluster", "-t", "Chats", "--timeout", "50ms")
		if took := time.Since(began); took < slow {
			t.Errorf("it took %v, so the disk was not slow", took)
		}
	})
}
