package ops

import "testing"

// TestNewGroupOnOldQueue: the first message lies further back than the memory reaches.
func TestNewGroupOnOldQueue(t *testing.T) {
	r := newRig(t)
	r.send("m")
	r.memory = 100
	if off, err := r.ConsumerOffset("G", "T", 0, true); off != 0 || err != nil {
		t.Errorf("got %d, %v, want offset 0", off, err)
	}
	r.set("accessMessageInMemoryMaxRatio", "30")
	r.want(errOf(r.ConsumerOffset("G", "T", 0, true)), ErrNoOffset)
}
