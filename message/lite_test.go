package message

import "testing"

func FuzzParseLiteQueue(f *testing.F) {
	for queue, want := range map[string]bool{"%LMQ%$Talk$b": true, "%LMQ%$Talk$": false, "%LMQ%$$b": false, "%LMQ%a$b": false, "Talk$b": false} {
		if _, _, ok := ParseLiteQueue(queue); ok != want {
			f.Errorf("%q: %v", queue, ok)
		}
		f.Add(queue)
	}
	f.Fuzz(func(t *testing.T, queue string) {
		if parent, name, ok := ParseLiteQueue(queue); ok && LiteQueue(parent, name) != queue {
			t.Errorf("%q has the parent %q and the name %q", queue, parent, name)
		}
	})
}
