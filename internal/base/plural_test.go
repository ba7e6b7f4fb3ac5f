package base

import "testing"

func TestPlural(t *testing.T) {
	for want, got := range map[string]string{
		"0 messages": Plural(0, "message"), "1 message": Plural(1, "message"), "2 keys": Plural(2, "key"),
		"1 index entry": Plural(1, "index entry"), "2 index entries": Plural(2, "index entry"),
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
