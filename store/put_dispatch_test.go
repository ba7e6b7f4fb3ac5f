package store

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func TestPutsThatWakeNoDispatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(t.Context(), "/store", &Options{FS: memfs.New(), Flush: FlushAsync, CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 2000, IndexSlots: 100, IndexEntries: 4000})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		keyed := func(key string) *message.Message {
			return &message.Message{Topic: "T", Body: []byte(key), Properties: message.NewProperties(message.PropKeys, key)}
		}
		want := func(what, key string, end message.QueueOffset, err error) {
			t.Helper()
			found, queryErr := s.Query(t.Context(), "T", key, QueryOptions{})
			if got := s.QueueEnd("T", 0); err != nil || queryErr != nil || got != end || len(found) != 1 {
				t.Fatalf("%s: the queue ends at %d, and %d messages have the key: %v, %v", what, got, len(found), err, queryErr)
			}
		}
		_, err = s.Put(t.Context(), keyed("a"))
		synctest.Wait()
		want("after a put", "a", 1, err)

		run := []PutItem{{Message: keyed("b")}}
		s.PutRunAndDispatch(run)
		want("at once", "b", 2, run[0].Err)

		_, err = s.PutAside(keyed("c"))
		time.Sleep(time.Second)
		want("after a round of the flusher", "c", 3, err)

		began := time.Now()
		if _, err = s.PutAside(keyed("d")); err == nil {
			err = s.WaitDispatched(t.Context())
		}
		if want("after WaitDispatched", "d", 4, err); time.Since(began) > 0 {
			t.Error("WaitDispatched has waited for the flusher")
		}
	})
}
