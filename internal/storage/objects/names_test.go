package objects

import (
	"errors"
	"strings"
	"testing"
)

func TestEscape(t *testing.T) {
	for text, want := range map[string]string{
		"orders": "orders", "Orders": "Orders+1", "OrderEvents": "OrderEvents+11", "%RETRY%g_a-1": "%RETRY%g_a-1+v",
		"abcdeF": "abcdeF+01", "a|b": "a==b", "a/b c": "a=2fb=20c", "": "=", "..": "=2e=2e", "a.b": "a.b", "a+1=": "a=2b1=3d",
		"nul": "=6eul", "COM1.x": "=43OM1.x+3", "null": "null",
	} {
		if got := Escape(text); got != want {
			t.Errorf("Escape(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestEscapeLongNames(t *testing.T) {
	for _, text := range []string{strings.Repeat("|", 126) + "A", strings.Repeat("A", 211), strings.Repeat("a", 255)} {
		if got, err := Unescape(Escape(text)); got != text {
			t.Errorf("%q came back as %q, %v", text, got, err)
		}
	}
	long := strings.Repeat("A", 254)
	one, other := Escape(long+"a"), Escape(long+"A")
	if _, err := Unescape(one); !errors.Is(err, ErrShortened) || strings.EqualFold(one, other) {
		t.Errorf("long names became %q and %q; Unescape: %v", one, other, err)
	}
}

func FuzzEscape(f *testing.F) {
	for _, text := range []string{"", "=", "Ab", "aB+2", "a=2", "=zz", "===2f", "|/", "Con.", "é", "a++b", strings.Repeat("/", 99)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		part := Escape(text)
		if !legalPart(part) {
			t.Errorf("Escape(%q) = %q, which is not legal", text, part)
		}
		if got, err := Unescape(part); got != text && (!errors.Is(err, ErrShortened) || len(part) != MaxPart) {
			t.Errorf("%q came back from %q as %q, %v", text, part, got, err)
		}
		for _, other := range []string{strings.ToLower(text), strings.ToUpper(text)} {
			if other != text && strings.EqualFold(Escape(other), part) {
				t.Errorf("%q and %q both become %q", text, other, part)
			}
		}
		if got, err := Unescape(text); err == nil && Escape(got) != text {
			t.Errorf("Unescape accepted %q", text)
		}
	})
}
