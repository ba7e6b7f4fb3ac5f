package metadata

import (
	"reflect"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestMirroredOffsetsGoBackOnlyOnPurpose(t *testing.T) {
	o, err := OpenOffsets(memfs.New(), "/config", nil)
	if err != nil {
		t.Fatal(err)
	}
	o.Mirror(OffsetTable{"T@G": {0: 5, 1: 5, 2: 5, 3: 5}, "T@Own": {0: 1}, "T@Deleted": {0: 1}}, nil)
	o.Mirror(OffsetTable{"T@G": {0: 9, 1: 3, 2: 3, 3: 3}}, OffsetTable{"T@G": {2: 3, 3: 5}, "T@Deleted": {0: 1}})
	if got, want := o.Table().OffsetTable, (OffsetTable{"T@G": {0: 9, 1: 5, 2: 5, 3: 3}, "T@Own": {0: 1}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
