package settings

import (
	"testing"

	"github.com/gantrymq/gantry/store"
)

func TestParseSize(t *testing.T) {
	for in, want := range map[string]int64{
		"0": 0, "4096": 4096, "64B": 64, "64KiB": 64 << 10, "64MiB": 64 << 20, "1GiB": 1 << 30, "2TiB": 2 << 40,
		"1KB": 1000, "1GB": 1e9, "1gb": 1e9, "64mib": 64 << 20, " 7 MiB ": 7 << 20, "4611686018427387904": 1 << 62,
	} {
		got, err := parseSize(in)
		if err != nil || got != want {
			t.Errorf("parseSize(%q) = %d, %v, want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"", "B", "-1", "+1", "1.5GiB", "1 2", "1XB", "1M", "9999999TiB", "9223372036854775808", "0x10"} {
		if got, err := parseSize(in); err == nil {
			t.Errorf("parseSize(%q) = %d, want an error", in, got)
		}
	}
}

// More hours than a time.Duration holds must not wrap around to a short time.
func TestHugeRetentionMeansForEver(t *testing.T) {
	for _, hours := range []string{"2562048", "5124096", "9999999", "2147483647"} {
		var o store.Options
		if err := (Target{Store: &o}).Set("fileReservedTime", hours); err != nil || o.Reserved >= 0 {
			t.Errorf("%s: %v, %v", hours, o.Reserved, err)
		}
	}
}
