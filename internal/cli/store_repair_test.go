package cli

import (
	"testing"

	"github.com/gantrymq/gantry/internal/tools/repair"
)

func TestFileThatIsLeftOutIsToldInWords(t *testing.T) {
	got := eventText(repair.Event{Type: "leftOut", File: "notes.txt", Reason: "not a part of a store"})
	if want := "left out notes.txt: not a part of a store"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
