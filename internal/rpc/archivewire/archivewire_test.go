package archivewire

import (
	"encoding/json"
	"testing"
)

func TestPartsOnTheWire(t *testing.T) {
	const want = `[{"queueId":1,"from":2,"to":3,"why":"lost"},{"queueId":0,"from":0,"to":0}]`
	if got, err := json.Marshal([]Part{PartOf(1, 2, 3, "lost"), {}}); string(got) != want {
		t.Errorf("%s, %v; want %s", got, err, want)
	}
}
