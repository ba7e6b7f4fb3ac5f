package console

import (
	"math"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestTopicsHaveTheirRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.topic("Idle")
		time.Sleep(100 * time.Millisecond) // so that no send falls on the moment of a sample
		for range 150 {
			r.send("x")
			time.Sleep(500 * time.Millisecond)
		}
		rows := r.get("topics?sort=-storedPerSecond").all(`data-label="Stored/s">([^<]*)`)
		if len(rows) != 2 || math.Abs(must(strconv.ParseFloat(rows[0], 64))-2) > 0.05 || rows[1] != "0" {
			t.Fatalf("the rates are %q, want about 2 and 0", rows)
		}
		r.get("topic?name=Orders").want(200, "Stored/s "+rows[0])
	})
}
