package instore

import (
	"flag"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

var pendingTimers = flag.Int("timers", 1_000_000, "timers of the benchmarks; each takes 300 bytes of disk")

// benchStore is a store with timers on the real disk.
type benchStore struct {
	*store.Store
	b *testing.B
}

func openBench(b *testing.B, dir string, o store.Options) benchStore {
	o.Timers, o.NoIndex, o.CleanInterval, o.BusyTimeout = true, true, -1, time.Minute
	o.Flush = store.FlushAsync
	s, err := store.Open(b.Context(), dir, &o)
	bs := benchStore{s, b}
	bs.must(err)
	bs.awaitScheduled()
	return bs
}

func (s benchStore) must(err error) {
	if err != nil {
		s.b.Fatal(err)
	}
}

func (s benchStore) awaitScheduled() { s.must(s.PendingTimers(s.b.Context(), "None", nil)) }

func (s benchStore) put(due int64) {
	_, err := s.Put(s.b.Context(), &message.Message{Topic: "T", Body: []byte("m"), Properties: message.NewProperties("TIMER_DELIVER_MS", strconv.FormatInt(due, 10))})
	s.must(err)
}

func liveHeapMiB() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / (1 << 20)
}

// BenchmarkPending spreads timers over three days and restarts. It then measures
// when each of 5000 more timers a second can be read.
func BenchmarkPending(b *testing.B) {
	for b.Loop() {
		dir, began := b.TempDir(), time.Now()
		s := openBench(b, dir, store.Options{})
		for i := range int64(*pendingTimers) {
			s.put(began.UnixMilli() + 3600_000 + i*7919%(70*3600_000))
		}
		s.awaitScheduled()
		b.ReportMetric(float64(*pendingTimers)/time.Since(began).Seconds(), "timers/s")
		b.ReportMetric(liveHeapMiB(), "heap-MiB")
		s.must(s.Close())

		late := make([]int64, 20_000)
		arrivals := make(chan int64, len(late))
		began = time.Now()
		s = openBench(b, dir, store.Options{Events: store.Events{Arrived: func(a store.Arrival) {
			if a.Topic == "T" {
				arrivals <- time.Now().UnixMilli()
			}
		}}})
		b.ReportMetric(time.Since(began).Seconds(), "load-s")
		first := time.Now().UnixMilli() + 1500
		for i := range late {
			s.put(first + int64(i/5))
		}
		for i := range late {
			late[i] = <-arrivals - (first + int64(i/5))
		}
		slices.Sort(late)
		b.ReportMetric(float64(late[0]), "late-min-ms")
		b.ReportMetric(float64(late[len(late)*99/100]), "late-p99-ms")
		b.ReportMetric(float64(late[len(late)-1]), "late-max-ms")
		s.must(s.Close())
	}
}

// BenchmarkUpcoming lists the first timers of a common topic, and the last timer of all.
func BenchmarkUpcoming(b *testing.B) {
	s, now := openBench(b, b.TempDir(), store.Options{}), time.Now().UnixMilli()
	defer s.Close()
	for i := range int64(*pendingTimers) {
		s.put(now + 3600_000 + i*7919%(40*3600_000))
	}
	_, err := s.Put(b.Context(), &message.Message{Topic: "Rare", Body: []byte("x"), Properties: message.NewProperties("TIMER_DELAY_SEC", "160000")})
	s.must(err)
	s.awaitScheduled()
	for _, topic := range []string{"T", "Rare"} {
		b.Run("topic="+topic, func(b *testing.B) {
			for b.Loop() {
				_, err := s.UpcomingTimers(b.Context(), 1000, func(t string) bool { return t == topic }, func(message.PhysicalOffset, int64) {})
				s.must(err)
			}
		})
	}
}

// BenchmarkOneSlot delivers timers that are all due at once.
func BenchmarkOneSlot(b *testing.B) {
	for b.Loop() {
		dir := b.TempDir()
		s := openBench(b, dir, store.Options{Now: func() int64 { return start }})
		for range *pendingTimers {
			s.put(start + 60_000)
		}
		s.must(s.Close())
		n, done, began := 0, make(chan struct{}), time.Now()
		s = openBench(b, dir, store.Options{Now: func() int64 { return start + 60_000 }, Events: store.Events{Delivered: func(string, int) {
			if n++; n == 1 {
				b.ReportMetric(liveHeapMiB(), "heap-MiB")
			}
			if n == *pendingTimers {
				close(done)
			}
		}}})
		<-done
		b.ReportMetric(float64(*pendingTimers)/time.Since(began).Seconds(), "timers/s")
		if s.must(s.Close()); n != *pendingTimers {
			b.Errorf("%d deliveries", n)
		}
	}
}
