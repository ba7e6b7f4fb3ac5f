package ops

import "testing"

// A handle that a Java broker gave.
const javaHandle = "djEgVGltZXJBIGJyb2tlci1hIDE3OTgxMjA0ODEwMDEgN0YwMDAwMDE1QjRENUZGRDJCMjc3OTM3ODU1MjAwOTI="

func TestRecallHandleIsJavas(t *testing.T) {
	if got := (RecallHandle{"TimerA", "broker-a", "7F0000015B4D5FFD2B27793785520092", 1798120481001}).String(); got != javaHandle {
		t.Errorf("got %s, want %s", got, javaHandle)
	}
}

func FuzzParseRecallHandle(f *testing.F) {
	f.Add(javaHandle)
	f.Fuzz(func(t *testing.T, text string) {
		if h, err := ParseRecallHandle(text); err == nil {
			if again, err := ParseRecallHandle(h.String()); again != h {
				t.Errorf("%#v is read back as %#v, %v", h, again, err)
			}
		}
	})
}
