package objectstest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func newFaulty() *Faulty { return Wrap(objects.Dir(memfs.New(), "/objects")) }

func TestFaultyConforms(t *testing.T) {
	Run(t, func(*testing.T) objects.Store { return newFaulty() })
}

func TestFaults(t *testing.T) {
	f := newFaulty()
	f.Inject(Rule{Ops: Create, Name: "failed"})
	f.Inject(Rule{Ops: Create, Name: "lost", Fault: LoseResponse})
	for _, name := range []string{"failed", "lost"} {
		if err := f.Create(t.Context(), name, []byte("abc")); !errors.Is(err, ErrInjected) {
			t.Errorf("Create of %s: %v", name, err)
		}
	}
	if got := Walk(t, f, ""); !slices.Equal(got, []string{"lost"}) {
		t.Errorf("the store has %q, want only the object whose response was lost", got)
	}
	f.Inject(Rule{Ops: Read, Nth: 2, Count: 1, Fault: Damage})
	for _, want := range []string{"abc", "a\x9dc", "abc"} {
		wantContent(t, f, "lost", []byte(want))
	}
	if got, want := f.Counts(), (Counts{Creates: 2, Reads: 3, Lists: 1, BytesWritten: 3, BytesRead: 9}); got != want {
		t.Errorf("counts %+v, want %+v", got, want)
	}
	f.Inject(Rule{Nth: 2})
	for call, err := range Errors(t.Context(), f, "other") {
		if errors.Is(err, ErrInjected) == (call == "List") {
			t.Errorf("%s: %v; want all but the first call to fail", call, err)
		}
	}
}

func TestHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaulty()
		hang := f.Inject(Rule{Fault: Hang})
		done := make(chan error, 1)
		go func() { done <- f.Create(t.Context(), "a", nil) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := f.Delete(ctx, "a"); !errors.Is(err, context.DeadlineExceeded) || len(done) > 0 || hang.Hits() != 2 {
			t.Fatalf("Delete: %v, %d calls done, %d hit", err, len(done), hang.Hits())
		}
		hang.Remove()
		must(t, <-done)
	})
}
