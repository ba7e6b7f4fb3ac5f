//go:build interop

package buckets

import (
	"testing"

	"github.com/gantrymq/gantry/interop/bucket"
)

func TestMain(m *testing.M) {
	bucket.Setenv()
	m.Run()
}
