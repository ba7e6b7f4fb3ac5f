package access

import (
	"net/netip"
	"strings"
	"testing"
)

func TestPatternsMeanWhatTheySay(t *testing.T) {
	for _, tc := range []struct{ pattern, in, out string }{
		{"", "", "10.0.0.1 ::"},
		{"*.*.*.*", "10.0.0.1 ::1", ""},
		{"10.0.*.9", "10.0.1.9", "10.0.1.10 10.1.1.9 a:0:1:9::"},
		{"10.5-8.0.1", "10.5.0.1 10.8.0.1", "10.4.0.1 10.9.0.1 10.6.0.2"},
		{"10.1.*", "10.1.2.3", "10.11.2.3"},
		{"10.0.0.{5, 7}, 10.0.0.9", "10.0.0.7 10.0.0.9", "10.0.0.6 10.0.0.50"},
		{"FE80::1:1-ff", "fe80::1:a0", "fe80::1:100 fe80::2:1 fe80:1::1:1"},
		{"::1", "::1", "0.0.0.1 1::"},
	} {
		set, err := parseAddresses(tc.pattern)
		must(t, err)
		for want, list := range map[bool]string{true: tc.in, false: tc.out} {
			for addr := range strings.FieldsSeq(list) {
				if set.contains(netip.MustParseAddr(addr)) != want {
					t.Errorf("%q contains %s: want %v", tc.pattern, addr, want)
				}
			}
		}
	}
	for bad := range strings.FieldsSeq("10.0.0.0/8 10.1.1.*;10.2.1.* localhost 10.0.0 10.0.0.256 10.0.0.9-5 10.0.0.{} 10.0.0.{1,2 10.0.0.1* 1::2::3 10.0.0.1:80") {
		if _, err := parseAddresses(bad); err == nil || !strings.Contains(err.Error(), bad) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}
