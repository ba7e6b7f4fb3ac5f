package logwalk

import (
	"fmt"
	"testing"

	"github.com/gantrymq/gantry/message"
)

func TestSearchAcrossReads(t *testing.T) {
	for pos := pageSize - FrameSize; pos <= pageSize; pos++ {
		log := make([]byte, 2*pageSize)
		copy(log[pos:], record(t, message.Encoder{}, pos, 200, nil))
		if got, want := transcript(t, walkerOf(log)), fmt.Sprintf("D0 R%d E%d", pos, pos+200); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestHome(t *testing.T) {
	log := make([]byte, 1000)
	if start, ok := Home(t.Context(), fileOf(log), 1000, 0); ok {
		t.Errorf("an empty file belongs to %d", start)
	}
	copy(log[100:], record(t, message.Encoder{}, 3100, 200, nil))
	copy(log[300:], record(t, message.Encoder{}, 5300, 200, nil))
	for named, want := range map[int64]int64{-1: 3000, 0: 3000, 5000: 5000} {
		if got, ok := Home(t.Context(), fileOf(log), 1000, named); got != want || !ok {
			t.Errorf("named %d: got %d, %v, want %d", named, got, ok, want)
		}
	}
}
