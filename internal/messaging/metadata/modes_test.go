package metadata

import (
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestModes(t *testing.T) {
	const java = `{"messageRequestModeMap":{"Orders":{"g1":{"consumerGroup":"g1","mode":"POP","popShareQueueNum":1,"topic":"Orders"}}}}`
	fs, want := memfs.New(), Mode{"g1", "POP", 1, "Orders"}
	if err := javajson.Save(fs, "/messageRequestMode.json", []byte(java[:30])); err != nil {
		t.Fatal(err)
	}
	if err := OpenModes(fs, "/", nil).Set(want); err != nil {
		t.Fatal(err)
	}
	if _, err := fs.Stat("/messageRequestMode.json.damaged"); err != nil {
		t.Errorf("the damaged file was not kept: %v", err)
	}
	if got := string(OpenModes(fs, "/", nil).Encode()); got != java {
		t.Errorf("got %s", got)
	}
	slave := OpenModes(fs, "/slave", nil)
	if slave.Replace([]byte(java)) != nil || slave.Replace([]byte(java[:30])) == nil {
		t.Error("Replace refuses a whole table or takes a torn one")
	}
	if got, _ := OpenModes(fs, "/slave", nil).Get("g1", "Orders"); got != want {
		t.Errorf("the slave has %+v", got)
	}
}
