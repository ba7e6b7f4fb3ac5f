package failover

import (
	"slices"
	"strings"
	"testing"
)

func TestParsePeers(t *testing.T) {
	for text, want := range map[string][]string{
		"":                          nil,
		"n0:a:1;n1:[::1]:2;":        {"a:1", "[::1]:2"},
		"n0:a:1;":                   nil,
		"a:9880;b:9880;":            nil, // jRaft's
		"a:9880,b:9880":             nil,
		"n0:0.0.0.0:1;n1::1;n2:c:3": {"c:3"},
	} {
		if got := parsePeers(text); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func FuzzParsePeers(f *testing.F) {
	f.Add("n0:a:1;n1:[::1]:2;")
	f.Fuzz(func(t *testing.T, text string) {
		for _, addr := range parsePeers(text) {
			if !strings.Contains(text, ":"+addr) {
				t.Errorf("%q is not in %q", addr, text)
			}
		}
	})
}
