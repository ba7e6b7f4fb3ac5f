package stats

import (
	"testing"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestLagLeavesOutATagWithTheSameHash(t *testing.T) {
	st := storeWithTags(t)
	for _, tag := range []string{"BB", "BB", "Aa", "BB", "Aa", "BB"} {
		if _, err := st.Put(t.Context(), &message.Message{Topic: "U", Body: []byte("m"), Properties: message.NewProperties("TAGS", tag)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := st.WaitDispatched(t.Context()); err != nil {
		t.Fatal(err)
	}
	m := NewLagMeter(&LagEnv{Store: st}, nil)
	if first, count := m.matching("U", 0, 0, 6, store.Tags("Aa"), true); first != 2 || count != 2 {
		t.Errorf("the lag is %d from %d, want 2 from 2", count, first)
	}
	// Without another tag of that hash the count stays exact, however few records are read.
	m.tagBudget = 2 * lagRecordCost * lagShares
	if first, count := m.matching("T", 0, 0, 200, store.Tags("t1"), true); first != 10 || count != 10 {
		t.Errorf("the lag is %d from %d, want 10 from 10", count, first)
	}
}
