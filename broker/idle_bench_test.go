package broker

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// BenchmarkIdleArchive reports the CPU of a broker that has copied 2000 queues to its archive, and gets no requests.
func BenchmarkIdleArchive(b *testing.B) {
	const topics, queues, logFile = 250, 8, 1 << 20
	br := startTCP(b, func(o *Options) {
		o.FS, o.Dir = nil, b.TempDir()
		o.Store = store.Options{Flush: store.FlushAsync, CommitLogFileSize: logFile, DiskWarningPercent: 100, Reserved: 10 * time.Second}
	})
	var configs []remoting.TopicConfig
	for i := range topics {
		configs = append(configs, remoting.TopicConfig{
			TopicName: name("T", i), ReadQueueNums: queues, WriteQueueNums: queues, Perm: remoting.PermRead, TopicFilterType: remoting.FilterTypeSingle,
			Attributes: map[string]string{"+reserve.time": "100"},
		})
	}
	if err := br.ops.Changes().UpdateTopics(b.Context(), configs...); err != nil {
		b.Fatal(err)
	}
	put := func(topic string, queue, size int) {
		if _, err := br.store.Put(b.Context(), &message.Message{Topic: topic, QueueID: int32(queue), Body: make([]byte, size)}); err != nil {
			b.Fatal(err)
		}
	}
	for i := range topics * queues {
		put(name("T", i/queues), i%queues, 100)
	}
	put("Other", 0, logFile*3/4) // it closes the log file
	time.Sleep(45 * time.Second) // for the copies, and until the archive rests
	var copies int64
	for _, topic := range br.ops.Archive().Status().Topics {
		copies += topic.Archived
	}
	if copies != topics*queues {
		b.Fatalf("the archive has %d of %d messages", copies, topics*queues)
	}
	cpu := cpuTime()
	for b.Loop() {
		time.Sleep(time.Minute)
	}
	b.ReportMetric(100*float64(cpuTime()-cpu)/float64(b.Elapsed()), "%core")
}
