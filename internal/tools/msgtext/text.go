package msgtext

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// maxTextBody bounds what AppendText shows of a body, in bytes.
const maxTextBody = 4096

// cutNote follows a body that is longer than that.
const cutNote = " … (only the beginning is shown; --json has the whole body)"

// AppendText describes a message for people, times in loc. For raw see AppendJSON.
func AppendText(dst []byte, m *message.Ext, raw bool, loc *time.Location) []byte {
	dst = appendPrintable(dst, m.Topic)
	dst = base.AppendInt(dst, " queue ", m.QueueID)
	dst = base.AppendInt(dst, " offset ", m.QueueOffset)
	dst = appendClock(append(dst, "  stored "...), m.StoreTimestamp, loc)
	dst = base.AppendInt(dst, "  position ", m.PhysicalOffset)
	dst = base.AppendInt(dst, "  size ", m.StoreSize)
	dst = append(append(dst, "\n  id "...), m.MsgID()...)
	dst = appendClock(append(dst, "  born "...), m.BornTimestamp, loc)
	dst = m.BornHost.AppendTo(append(dst, " on "...))
	if m.SysFlag != 0 {
		dst = fmt.Appendf(dst, "  sysFlag %#x", int64(m.SysFlag))
	}
	if m.Flag != 0 {
		dst = base.AppendInt(dst, "  flag ", m.Flag)
	}
	if m.ReconsumeTimes != 0 {
		dst = append(dst, "  reconsumed "+base.Plural(m.ReconsumeTimes, "time")...)
	}
	if m.PreparedTransactionOffset != 0 {
		dst = base.AppendInt(dst, "  prepared at ", m.PreparedTransactionOffset)
	}
	dst = appendPropertyLines(append(dst, '\n'), propertiesOf(m))
	dst = append(dst, "  body ("...)
	shown := viewBody(m.Body, m.SysFlag, raw)
	if shown.compression != "" && !shown.raw {
		dst = append(dst, base.Plural(len(shown.body), "byte")+", stored as "...)
	}
	dst = append(dst, base.Plural(len(m.Body), "byte")...)
	if shown.compression != "" {
		dst = append(dst, " compressed with "+shown.compression...)
	}
	return append(appendBody(append(dst, "): "...), shown.body), '\n')
}

// appendPropertyLines appends a line for each property, sorted by name. Of a doubled name it has the pair that counts.
func appendPropertyLines(dst []byte, p message.Properties) []byte {
	type pair struct{ name, value string }
	all := make([]pair, 0, 16)
	for name, value := range p.All() {
		all = append(all, pair{name, value})
	}
	slices.SortStableFunc(all, func(a, b pair) int { return strings.Compare(a.name, b.name) })
	for i, one := range all {
		if i+1 == len(all) || all[i+1].name != one.name {
			dst = appendPrintable(append(dst, "  "...), one.name)
			dst = append(appendPrintable(append(dst, ": "...), one.value), '\n')
		}
	}
	return dst
}

// appendBody appends text as it is, and anything else in hexadecimal.
func appendBody(dst, body []byte) []byte {
	more := ""
	text := utf8.Valid(body)
	if len(body) > maxTextBody {
		body, more = body[:maxTextBody], cutNote
		for text && !utf8.Valid(body) { // not through the middle of a character
			body = body[:len(body)-1]
		}
	}
	if !text {
		return append(hex.AppendEncode(dst, body), more...)
	}
	return append(appendPrintable(dst, body), more...)
}

// Clock writes a time in ms for people; none is "-".
func Clock(ms int64, loc *time.Location) string { return string(appendClock(nil, ms, loc)) }

func appendClock(dst []byte, ms int64, loc *time.Location) []byte {
	if ms <= 0 {
		return append(dst, '-')
	}
	return time.UnixMilli(ms).In(loc).AppendFormat(dst, "2006-01-02 15:04:05.000")
}

// appendPrintable appends Printable(s).
func appendPrintable[T string | []byte](dst []byte, s T) []byte {
	start := len(dst)
	dst = append(dst, s...)
	if text := dst[start:]; hasHidden(text) {
		return append(dst[:start], Printable(string(text))...)
	}
	return dst
}

// hasHidden reports whether a character of text is hidden.
func hasHidden(text []byte) bool {
	for i := plainTo(text, 0); i < len(text); i = plainTo(text, i) {
		r, size := utf8.DecodeRune(text[i:])
		if hidden(r) {
			return true
		}
		i += size
	}
	return bytes.IndexByte(text, 0x7f) >= 0 // plainTo skips DEL
}

// Printable makes control characters and bytes that are no UTF-8 visible, so
// that what is stored cannot steer the terminal or pretend to be a line.
func Printable(s string) string {
	if !hasHidden([]byte(s)) {
		return s
	}
	var b strings.Builder
	mayJoin := false // the character before is shown, and is not ASCII
	for i, r := range s {
		isShown := !hidden(r) || mayJoin && joins(r)
		mayJoin = isShown && r >= utf8.RuneSelf
		switch _, size := utf8.DecodeRuneInString(s[i:]); {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case !isShown:
			q := strconv.QuoteRune(r)
			b.WriteString(q[1 : len(q)-1])
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// hidden reports whether a terminal shows r as something else than a sign. Bad
// UTF-8 counts, and a genuine U+FFFD is not told apart from it here.
func hidden(r rune) bool { return !unicode.IsPrint(r) && r != fullWidthSpace || r == utf8.RuneError }

const fullWidthSpace = '\u3000'

// joins reports whether r is an invisible part of the sign before it: a joiner, which emoji and
// Persian need, or a tag of a region's flag.
func joins(r rune) bool { return unicode.Is(unicode.Join_Control, r) || r >= 0xE0020 && r <= 0xE007F }
