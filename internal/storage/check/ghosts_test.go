package check

import (
	"strconv"
	"testing"
)

// Records that are counted in more are an error, and expired lite topics are none.
func TestExpiredLiteTopicsDoNotFillTheListOfMissingQueues(t *testing.T) {
	g := ghosts{list: make(map[string]*ghost)}
	for i := range maxGhosts + 1 {
		g.add("%LMQ%$T$"+strconv.Itoa(i), 0, int64(i))
	}
	g.add("T", 0, 0)
	if g.more != 0 || int(g.moreLight)+len(g.list) != maxGhosts+2 {
		t.Errorf("%d queues are listed; the records of others are %d, and %d of light ones", len(g.list), g.more, g.moreLight)
	}
}
