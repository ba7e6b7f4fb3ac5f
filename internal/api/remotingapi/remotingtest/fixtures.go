package remotingtest

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/store"
)

// PanicLog returns a logger that fails the test when a handler panics. The server only logs
// the panic and responds with an error.
func PanicLog(t testing.TB) *slog.Logger { return slog.New(panicWatch{t}) }

type panicWatch struct{ t testing.TB }

func (panicWatch) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelError }

func (w panicWatch) WithAttrs([]slog.Attr) slog.Handler { return w }

func (w panicWatch) WithGroup(string) slog.Handler { return w }

func (w panicWatch) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "panic") {
		text := r.Message
		r.Attrs(func(a slog.Attr) bool { text += "\n" + a.String(); return true })
		w.t.Error(text)
	}
	return nil
}

// SmallStore returns the options of a store in memory.
func SmallStore() store.Options {
	return store.Options{
		CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 20_000, IndexSlots: 1000, IndexEntries: 4000,
		DelayLevels: "1s 2s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s",
	}
}

// WaitFor waits for a condition that something else is about to make true. It sleeps
// between two looks, so that virtual time passes.
func WaitFor(t testing.TB, f func() bool) {
	t.Helper()
	for end := time.Now().Add(Limit); !f(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("it does not become true")
		}
	}
}
