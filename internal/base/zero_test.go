package base

import (
	"strings"
	"testing"
)

func TestAllZero(t *testing.T) {
	p := make([]byte, 2*len(zeros)+1)
	for i := range p {
		p[i] = 1
		if AllZero(p) || !AllZero(p[:i]) || !AllZero(p[i+1:]) {
			t.Fatalf("wrong with a 1 at %d", i)
		}
		p[i] = 0
	}
}

func TestReadPadded(t *testing.T) {
	r := strings.NewReader("abc")
	for off, want := range map[int64]string{0: "abc", 2: "c\x00\x00", 9: "\x00\x00\x00"} {
		p := []byte("xxx")
		if err := ReadPadded(r, p, off); err != nil || string(p) != want {
			t.Errorf("at %d: got %q, %v; want %q", off, p, err, want)
		}
	}
	if ReadPadded(r, make([]byte, 1), -1) == nil {
		t.Error("the reader's error was dropped")
	}
}
