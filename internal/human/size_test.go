package human

import (
	"fmt"
	"testing"
	"time"
)

func TestParseSize(t *testing.T) {
	for in, want := range map[string]int64{
		"0": 0, "4096": 4096, "64B": 64, "64KiB": 64 << 10, "64MiB": 64 << 20, "1GiB": 1 << 30, "2TiB": 2 << 40,
		"1KB": 1000, "1GB": 1e9, "1gb": 1e9, "64mib": 64 << 20, " 7 MiB ": 7 << 20, "4611686018427387905": 1<<62 + 1,
		"8.2MB": 8_200_000, "010k": 10_000, "4M": 4e6, "4Mi": 4 << 20, "1.5M": 1.5e6, "1.5GiB": 3 << 29, Size(3 << 29): 3 << 29,
	} {
		if got, err := ParseSize(in); err != nil || got != want {
			t.Errorf("ParseSize(%q) = %d, %v, want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"", "B", "-1", "+1", "1 2", "1XB", "9999999TiB", "9223372036854775808", "0x10", "1,5M", "1,000", "1.000", "1.5 B", "1e3", "1.2.3M", ".", "1ZB"} {
		if got, err := ParseSize(in); err == nil {
			t.Errorf("ParseSize(%q) = %d, want an error", in, got)
		}
	}
}

func TestSizeWithAFractionIsExact(t *testing.T) {
	for thousandths := range int64(20_000) {
		for unit, bytes := range map[string]int64{"kB": 1e3, "MB": 1e6, "G": 1e9, "Mi": 1 << 20, "TB": 1e12} {
			text := fmt.Sprintf("%d.%03d%s", thousandths/1000, thousandths%1000, unit)
			if got, err := ParseSize(text); err != nil || got != thousandths*bytes/1000 {
				t.Fatalf("ParseSize(%q) = %d, %v, want %d", text, got, err, thousandths*bytes/1000)
			}
		}
	}
}

func TestDurationWithAFractionIsExact(t *testing.T) {
	for thousandths := range time.Duration(20_000) {
		for name, unit := range map[string]time.Duration{"ms": time.Millisecond, "s": time.Second, "m": time.Minute, "h": time.Hour} {
			text := fmt.Sprintf("%d.%03d%s", thousandths/1000, thousandths%1000, name)
			if got, err := ParseDuration(text); err != nil || got != thousandths*unit/1000 {
				t.Fatalf("ParseDuration(%q) = %v, %v", text, got, err)
			}
		}
	}
}

func FuzzParseSize(f *testing.F) {
	f.Add("7.9EiB")
	f.Fuzz(func(t *testing.T, text string) {
		if n, _ := ParseSize(text); n < 0 {
			t.Errorf("%q is %d", text, n)
		}
	})
}
