package jsonscan

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/base"
)

// Text returns the content of v if it is a string, and the JSON of another scalar.
func Text(v []byte) (string, error) {
	switch {
	case v[0] == '{' || v[0] == '[':
		return "", fmt.Errorf("%s instead of text", Kind(v))
	case v[0] != '"':
		return string(v), nil
	case plainEnd(v, 1) == len(v)-1:
		return string(v[1 : len(v)-1]), nil
	}
	text, err := Unquote(make([]byte, 0, len(v)), v)
	return string(text), err
}

// StringEnd returns the offset behind the string that begins at i.
func StringEnd(b []byte, i int) (int, error) {
	for j := plainEnd(b, i+1); j < len(b); j = plainEnd(b, j+1) {
		switch b[j] {
		case '"':
			return j + 1, nil
		case '\\':
			j++
		}
	}
	return 0, Errorf(i, "string does not end")
}

// Masks for looking at eight bytes at once.
const (
	eachByte = 0x0101010101010101
	eachHigh = 0x8080808080808080
)

// zeroBytes has the high bit of the first byte of x that is zero, and perhaps of
// bytes behind it, but of none before.
func zeroBytes(x uint64) uint64 { return (x - eachByte) &^ x & eachHigh }

// notPlain has the high bit of the first byte of x that is a quote, a backslash
// or not ASCII, and perhaps of bytes behind it.
func notPlain(x uint64) uint64 {
	return zeroBytes(x^eachByte*'"') | zeroBytes(x^eachByte*'\\') | x&eachHigh
}

// plainEnd returns the offset of the first byte at or after i that is a quote, a
// backslash or not ASCII; len(b) if there is none.
func plainEnd(b []byte, i int) int {
	for ; i+8 <= len(b); i += 8 {
		if m := notPlain(binary.LittleEndian.Uint64(b[i:])); m != 0 {
			return i + bits.TrailingZeros64(m)/8
		}
	}
	for ; i < len(b); i++ {
		if !IsPlain(b[i]) {
			return i
		}
	}
	return max(i, len(b))
}

// HasControl reports whether b has a byte below the space. Standard JSON has them only as white space.
func HasControl(b []byte) bool {
	for ; len(b) >= 8; b = b[8:] {
		if x := binary.LittleEndian.Uint64(b); (x-eachByte*' ')&^x&eachHigh != 0 {
			return true
		}
	}
	return slices.ContainsFunc(b, func(c byte) bool { return c < ' ' })
}

// IsPlain reports whether c is ASCII, and neither a quote nor a backslash.
func IsPlain(c byte) bool { return c != '"' && c != '\\' && c < utf8.RuneSelf }

// Unquote appends to dst what the quoted string q stands for.
func Unquote(dst, q []byte) ([]byte, error) {
	dst, _, err := UnquoteAt(dst, q, 0)
	return dst, err
}

// UnquoteAt appends to dst what the string at b[i] stands for and returns the
// offset behind it. Bytes that are not UTF-8 become U+FFFD as Java's decoder does
// it.
func UnquoteAt(dst, b []byte, i int) ([]byte, int, error) {
	for j := i + 1; j < len(b); {
		if n := len(dst); j+8 <= len(b) && n+8 <= cap(dst) { // plain bytes, eight at a time
			x := binary.LittleEndian.Uint64(b[j : j+8])
			binary.LittleEndian.PutUint64(dst[n:n+8], x)
			m := notPlain(x)
			if m == 0 {
				dst, j = dst[:n+8], j+8
				continue
			}
			k := bits.TrailingZeros64(m) / 8
			dst, j = dst[:n+k], j+k
		}
		switch c := b[j]; {
		case c == '"':
			return dst, j + 1, nil
		case j+6 <= len(b) && string(b[j:j+5]) == `\u000` && b[j+5]-'0' <= 9: // the separators of properties
			dst, j = append(dst, b[j+5]-'0'), j+6
		case c == '\\':
			var err error
			if dst, j, err = unescape(dst, b, j); err != nil {
				return dst, 0, err
			}
		case c >= utf8.RuneSelf:
			var n int
			dst, n = appendRepaired(dst, b[j:])
			j += n
		default:
			end := plainEnd(b, j)
			dst, j = append(dst, b[j:end]...), end
		}
	}
	return dst, 0, Errorf(i, "string does not end")
}

// unescape appends what the escape at s[i] stands for and returns the offset
// behind it. Half a surrogate pair becomes "?", as when Java writes UTF-8.
func unescape(dst, s []byte, i int) ([]byte, int, error) {
	if i+1 >= len(s) {
		return dst, 0, Errorf(i, "escape does not end")
	}
	switch c := s[i+1]; c {
	case '"', '\\', '/':
		return append(dst, c), i + 2, nil
	case 'b':
		return append(dst, '\b'), i + 2, nil
	case 'f':
		return append(dst, '\f'), i + 2, nil
	case 'n':
		return append(dst, '\n'), i + 2, nil
	case 'r':
		return append(dst, '\r'), i + 2, nil
	case 't':
		return append(dst, '\t'), i + 2, nil
	case 'u':
		u, ok := Hex4(s, i+2)
		if !ok {
			return dst, 0, Errorf(i, "malformed \\u escape")
		}
		i += 6
		switch {
		case u < 0xD800 || u > 0xDFFF:
			return utf8.AppendRune(dst, u), i, nil
		case u < 0xDC00 && i+1 < len(s) && s[i] == '\\' && s[i+1] == 'u':
			if low, ok := Hex4(s, i+2); ok && low >= 0xDC00 && low <= 0xDFFF {
				return utf8.AppendRune(dst, (u-0xD800)<<10+(low-0xDC00)+0x10000), i + 6, nil
			}
		}
		return append(dst, '?'), i, nil
	default:
		return dst, 0, Errorf(i, "unknown escape \\%c", c)
	}
}

// Hex4 reads four hexadecimal digits at s[i].
func Hex4(s []byte, i int) (rune, bool) {
	if len(s)-i < 4 {
		return 0, false
	}
	var r rune
	for _, c := range s[i : i+4] {
		switch {
		case c >= '0' && c <= '9':
			r = r<<4 | rune(c-'0')
		case c|0x20 >= 'a' && c|0x20 <= 'f':
			r = r<<4 | rune(c|0x20-'a'+10)
		default:
			return 0, false
		}
	}
	return r, true
}

// appendRepaired appends the character at the start of s, whose first byte is
// not ASCII, or U+FFFD for what Java's decoder takes for one malformed
// sequence. n is how many bytes of s that was.
func appendRepaired(dst, s []byte) (_ []byte, n int) {
	r, size := utf8.DecodeRune(s)
	if r != utf8.RuneError || size > 1 {
		return append(dst, s[:size]...), size
	}
	return utf8.AppendRune(dst, utf8.RuneError), base.MalformedLen(s)
}

// RepairUTF8 appends s to dst with U+FFFD for each malformed sequence, as Java does.
func RepairUTF8(dst, s []byte) []byte {
	if utf8.Valid(s) {
		return append(dst, s...)
	}
	for i := 0; i < len(s); {
		if s[i] < utf8.RuneSelf {
			dst = append(dst, s[i])
			i++
			continue
		}
		var n int
		dst, n = appendRepaired(dst, s[i:])
		i += n
	}
	return dst
}

const hexDigits = "0123456789ABCDEF"

// AppendQuoted appends s as a JSON string, escaped as fastjson does.
func AppendQuoted(dst []byte, s string) []byte {
	dst = append(dst, '"')
	from := 0
	for i := 0; i < len(s); {
		if i+8 <= len(s) {
			x := binary.LittleEndian.Uint64([]byte(s[i : i+8]))
			// The bytes below a blank are those that the subtraction makes negative.
			m := notPlain(x) | (x-eachByte*' ')&^x&eachHigh
			if m == 0 {
				i += 8
				continue
			}
			i += bits.TrailingZeros64(m) / 8
		}
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' && c < utf8.RuneSelf {
			i++
			continue
		}
		if c >= utf8.RuneSelf {
			r, size := utf8.DecodeRuneInString(s[i:])
			if r == utf8.RuneError && size == 1 {
				dst = append(append(dst, s[from:i]...), "\ufffd"...)
				from = i + 1
			}
			i += size
			continue
		}
		dst = append(dst, s[from:i]...)
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\b':
			dst = append(dst, '\\', 'b')
		case '\f':
			dst = append(dst, '\\', 'f')
		case '\n':
			dst = append(dst, '\\', 'n')
		case '\r':
			dst = append(dst, '\\', 'r')
		case '\t':
			dst = append(dst, '\\', 't')
		default:
			dst = append(dst, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
		}
		i++
		from = i
	}
	dst = append(dst, s[from:]...)
	return append(dst, '"')
}
