package base

import (
	"bytes"
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

func TestCleanText(t *testing.T) {
	for in, want := range map[string]string{
		"":                         "",
		"a\r\n":                    "a\r\n",
		"\xef":                     "\xef",
		"\ufeff":                   "",
		"\ufeffa\ufeff":            "a\ufeff",
		"\xff\xfea\x00\xfc\x00":    "aü",
		"\xfe\xff\xd8\x3d\xde\x00": "😀",
		"\xfe\xff\xd8\x3d\x00a":    "\xffa", // half a pair
		"\xff\xfea\x00b":           "a\xff", // cut off
	} {
		if got := CleanText([]byte(in)); string(got) != want {
			t.Errorf("%q: got %q, want %q", in, got, want)
		}
		if err := iotest.TestReader(NewTextReader(iotest.OneByteReader(strings.NewReader(in))), []byte(want)); err != nil {
			t.Errorf("%q: %v", in, err)
		}
	}
}

func FuzzCleanText(f *testing.F) {
	f.Add("Zürich 😀\r\n")
	f.Add("\xff\xfe\x3d\xd8")
	f.Fuzz(func(t *testing.T, text string) {
		slow, err := io.ReadAll(NewTextReader(iotest.OneByteReader(strings.NewReader(text))))
		if whole := CleanText([]byte(text)); err != nil || !bytes.Equal(slow, whole) {
			t.Fatalf("byte by byte %q, %v; at once %q", slow, err, whole)
		}
		if !utf8.ValidString(text) {
			return
		}
		wide, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+text)))
		if got := CleanText(wide); string(got) != text {
			t.Fatalf("got %q, want %q", got, text)
		}
	})
}
