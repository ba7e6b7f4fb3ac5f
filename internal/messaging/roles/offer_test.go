package roles

import (
	"encoding/json"
	"fmt"
	"math"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

func TestOffersWithTheLongestNamesFitIntoRequests(t *testing.T) {
	const groups = 3*maxOffered + 1
	table := make(metadata.OffsetTable)
	for i := range groups {
		table[fmt.Sprintf("%0255d@%0255d", i, i)] = map[int32]int64{math.MaxInt32: math.MaxInt64}
	}
	count := 0
	for _, part := range partsOf(table) {
		count += len(part)
		if size := len(must(json.Marshal(ChangesRequest{OfMaster: true, Offer: &Offer{Offsets: part, Common: math.MaxInt64, HasMore: true}}))); size > base.LargeRequest {
			t.Errorf("a request has %d bytes", size)
		}
	}
	if count != groups {
		t.Errorf("the parts have %d of %d groups", count, groups)
	}
}
