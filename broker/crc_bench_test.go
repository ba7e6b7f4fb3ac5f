package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// BenchmarkRecordCRC measures what the CRC of the whole record adds to the CPU time of a put and of a
// get. Two stores take turns, and the medians are reported, so a loaded machine affects both alike.
func BenchmarkRecordCRC(b *testing.B) {
	const perTurn, perGet = 4096, 32
	for _, size := range []int{128, 1 << 10, 8 << 10} {
		b.Run(fmt.Sprintf("body=%d", size), func(b *testing.B) {
			m := &message.Message{Topic: "T", Body: make([]byte, size), Properties: message.NewProperties(
				message.PropKeys, "key-1234", message.PropUniqKey, "7F00000119635FFD2B2794F4DD1C0000", message.PropTags, "a")}
			var stores [2]*store.Store // without the CRC, and with it
			var puts, gets [2][]time.Duration
			for i := range stores {
				s, err := store.Open(b.Context(), b.TempDir(), &store.Options{Flush: store.FlushAsync, NoPropertyCRC: i == 0, DiskWarningPercent: 100})
				if err != nil {
					b.Fatal(err)
				}
				defer s.Close()
				stores[i] = s
			}
			var buf []byte
			for b.Loop() {
				for i, s := range stores {
					from, start := s.QueueEnd("T", 0), cpuTime()
					for range perTurn {
						if _, err := s.Put(b.Context(), m); err != nil {
							b.Fatal(err)
						}
					}
					if err := s.WaitDispatched(b.Context()); err != nil {
						b.Fatal(err)
					}
					stored := cpuTime()
					for off := from; off < from+perTurn; off += perGet {
						var res store.GetResult
						var err error
						buf, res, err = s.AppendRecords(buf[:0], "T", 0, off, store.GetOptions{Max: perGet, MaxBytes: 1 << 20})
						if err != nil || len(res.Records) != perGet {
							b.Fatal(res.Status, err)
						}
					}
					puts[i], gets[i] = append(puts[i], stored-start), append(gets[i], cpuTime()-stored)
				}
			}
			for unit, turns := range map[string][]time.Duration{"put-plain": puts[0], "put-crc": puts[1], "get-plain": gets[0], "get-crc": gets[1]} {
				slices.Sort(turns)
				b.ReportMetric(float64(turns[len(turns)/2])/perTurn, "cpu-ns/"+unit)
			}
		})
	}
}
