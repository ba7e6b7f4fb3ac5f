package spelling

import "testing"

func TestClosest(t *testing.T) {
	names := []string{"tags", "flag", "brokerIP1", "brokerId", "properties"}
	for typed, want := range map[string]string{
		"TAGS": "tags", "tgas": "tags", "flags": "flag", "propertys": "properties", "brokerid": "brokerId",
		"": "", "notes": "", "priority": "",
	} {
		if got := Closest(typed, names); got != want {
			t.Errorf("%q: got %q, want %q", typed, got, want)
		}
	}
}
