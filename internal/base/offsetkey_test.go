package base

import "testing"

func FuzzSplitOffsetKey(f *testing.F) {
	for key, want := range map[string]string{"T": "", "%LMQ%a": "", "T@G@broadcast": "G@broadcast", "%LMQ%a@b@G": "G", "%LMQ%a@b@%LMQ%c@d": "%LMQ%c@d"} {
		if _, group, _ := SplitOffsetKey(key); group != want {
			f.Errorf("%q has the group %q, want %q", key, group, want)
		}
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		if topic, group, ok := SplitOffsetKey(key); ok && topic+"@"+group != key {
			t.Errorf("%q is split into %q and %q", key, topic, group)
		}
	})
}
