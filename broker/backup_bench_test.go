package broker

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// BenchmarkBackup measures the CPU time that a message of 1 KiB costs the whole process, with and without a
// continuous backup to a directory. It is BenchmarkSendOnly with bodies that differ, until all is copied.
func BenchmarkBackup(b *testing.B) {
	random := rand.NewChaCha8([32]byte{})
	bodies := map[string]func() []byte{
		"random": func() []byte {
			body := make([]byte, 1<<10)
			_, _ = random.Read(body) // never fails
			return body
		},
		"json": func() (body []byte) {
			for len(body) < 1<<10 {
				n := random.Uint64()
				body = fmt.Appendf(body, `{"order":%d,"customer":"%08x","status":"shipped","amount":%d.%02d},`, n%1e9, uint32(n>>20), n%997, n%89)
			}
			return body[:1<<10]
		},
	}
	for _, kind := range []string{"random", "json"} {
		var frames [][]byte
		for i := range 4096 { // more than the compressor looks back
			h := SendHeader("T", 0, message.PropKeys, fmt.Sprint("key-", i), message.PropUniqKey, fmt.Sprintf("7F00000119635FFD2B2794F4%08X", i))
			frames = append(frames, FrameOf(b, remoting.ReqSendMessageV2, 1, h, bodies[kind]()))
		}
		for _, on := range []bool{false, true} {
			b.Run(fmt.Sprintf("body=%s/backup=%t", kind, on), func(b *testing.B) { benchBackup(b, frames, on) })
		}
	}
}

func benchBackup(b *testing.B, frames [][]byte, on bool) {
	place := b.TempDir()
	br := startTCP(b, func(o *Options) {
		o.FS, o.Dir = nil, b.TempDir()
		o.Store = store.Options{Flush: store.FlushAsync, CommitLogFileSize: 256 << 20, DiskWarningPercent: 100}
		if on && o.Set("backupLocation", place) != nil {
			b.Fatal("no such setting")
		}
	})
	s := &script{Conn: dialTCP(b, br), requests: bytes.Join(frames, nil), read: make(chan struct{})}
	for i := range b.N {
		s.left += len(frames[i%len(frames)])
	}
	(&rig{t: b, b: br}).newPeer("").CreateTopic("T", 1)
	cpu := cpuTime()
	b.ResetTimer()
	br.server.ServeConn(s)
	<-s.read
	b.StopTimer()
	if err := br.store.WaitDispatched(b.Context()); err != nil {
		b.Fatal(err)
	}
	for stored := time.Now(); on && br.backup.Status().Age > time.Since(stored); {
		time.Sleep(50 * time.Millisecond)
	}
	if err := br.Shutdown(context.Background()); err != nil || br.store.Stats().Puts != int64(b.N) {
		b.Fatalf("%d of %d messages were stored: %v", br.store.Stats().Puts, b.N, err)
	}
	b.ReportMetric(float64(cpuTime()-cpu)/float64(b.N), "cpu-ns/msg")
	blocks, _ := filepath.Glob(filepath.Join(place, "log", "*", "*")) // the pattern is valid
	var size int64
	for _, name := range blocks {
		if e, err := vfs.OS().Stat(name); err == nil {
			size += e.Size
		}
	}
	b.ReportMetric(float64(size)/float64(b.N), "copied-B/msg")
}
