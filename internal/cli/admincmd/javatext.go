package admincmd

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/jsonscan"
	"github.com/gantrymq/gantry/internal/msgtext"
	"github.com/gantrymq/gantry/remoting"
)

// This file renders values as Java does where mqadmin prints them whole.

func javaMap[K cmp.Ordered](m map[K]string) string {
	var entries []string
	for k, v := range sorted(m) {
		entries = append(entries, fmt.Sprintf("%v=%s", k, v))
	}
	return "{" + strings.Join(entries, ", ") + "}"
}

func javaDouble(f float64) string {
	if f == math.Trunc(f) {
		return strconv.FormatFloat(f, 'f', 1, 64)
	}
	return strconv.FormatFloat(f, 'f', -1, 64)
}

func orNull(s string) string { return cmp.Or(s, "null") }

// versionName returns the name of a protocol version. From 4.0.0 on, each release has
// two numbers: its snapshot's and its own.
func versionName(v int32) string {
	const first, last = 212, 611 // V4_0_0_SNAPSHOT, V5_9_9
	switch {
	case v > last:
		return "HIGHER_VERSION"
	case v < first:
		return fmt.Sprintf("V3(%d)", v)
	}
	n := 400 + (v-first)/2
	name := fmt.Sprintf("V%d_%d_%d", n/100, n/10%10, n%10)
	if v%2 == 0 {
		name += "_SNAPSHOT"
	}
	return name
}

// prettyJSON indents JSON as fastjson does: tabs, no blank after a colon, a line
// inside empty brackets, and integer keys without quotes.
func prettyJSON(compact []byte) verbatim {
	var b strings.Builder
	depth := 0
	newLine := func() string { return "\n" + strings.Repeat("\t", max(depth, 0)) }
	for i := 0; i < len(compact); i++ {
		switch c := string(compact[i : i+1]); c {
		case "{", "[":
			depth++
			b.WriteString(c + newLine())
		case "}", "]":
			depth--
			b.WriteString(newLine() + c)
		case ",":
			b.WriteString(c + newLine())
		case `"`:
			end, err := jsonscan.StringEnd(compact, i)
			if err != nil {
				return verbatim(msgtext.Printable(string(compact)))
			}
			text := compact[i:end]
			if _, isInt := jsonscan.ParseInt(text[1:len(text)-1], 64); isInt && bytes.HasPrefix(compact[end:], []byte(":")) {
				text = text[1 : len(text)-1]
			}
			b.WriteString(msgtext.Printable(string(text)))
			i = end - 1
		default:
			b.WriteString(msgtext.Printable(strings.TrimSpace(c)))
		}
	}
	return verbatim(b.String())
}

func topicText(t remoting.TopicConfig) string {
	perm := []byte("RWX")
	for i := range perm {
		if t.Perm&(remoting.PermRead>>i) == 0 {
			perm[i] = '-'
		}
	}
	return fmt.Sprintf("TopicConfig [topicName=%s, readQueueNums=%d, writeQueueNums=%d, perm=%s, topicFilterType=%s, topicSysFlag=%d, order=%t, attributes=%s]",
		t.TopicName, t.ReadQueueNums, t.WriteQueueNums, perm, t.TopicFilterType, t.TopicSysFlag, t.Order, javaMap(t.Attributes))
}
