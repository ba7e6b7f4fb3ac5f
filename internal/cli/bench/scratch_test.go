package bench

import (
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
)

func TestCheckSpace(t *testing.T) {
	for _, c := range []struct {
		used, need int64 // of 100
		fits       bool
	}{{50, 30, true}, {50, 36, false}, {92, 7, true}, {92, 9, false}} {
		if err := checkSpace(vfs.Usage{Used: c.used, Free: 100 - c.used}, c.need); (err == nil) != c.fits {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
