//go:build interop

package differ

import (
	"encoding/binary"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A variation changes one thing in a request. It does nothing to a request without that thing.
type variation struct {
	path, how string
	apply     func(*request)
}

func (v variation) String() string { return v.path + ": " + v.how }

// A change is a variation that can be made at each place for which fits is true.
type change struct {
	how   string
	fits  func(place) bool
	apply func(place)
}

func (c change) at(path string) variation {
	return variation{path, c.how, func(r *request) {
		for p := range r.places() {
			if p.path == path {
				c.apply(p)
				return
			}
		}
	}}
}

func anywhere(place) bool    { return true }
func isMember(p place) bool  { return p.parent.kind == object }
func isExt(p place) bool     { return strings.HasPrefix(p.path, "ext.") }
func isInJSON(p place) bool  { return isMember(p) && !isExt(p) }
func isInteger(p place) bool { return p.isInteger() }
func isBoolean(p place) bool { return p.isBoolean() }
func isScalar(p place) bool  { return p.kind == literal || p.kind == text }
func isList(p place) bool    { return p.kind == list }
func isWords(p place) bool   { return p.kind == text && !p.isInteger() && !p.isBoolean() }

// isQuantity leaves out sets of bits. With all of them set, Java writes a record that it cannot read.
func isQuantity(p place) bool {
	return p.isInteger() && !slices.Contains([]string{"ext.f", "ext.sysFlag", "ext.perm", "ext.topicSysFlag", "header.flag"}, p.path)
}

// enums has the constants of each enum, in the order of their ordinals, as far as they were recorded.
var enums = map[string][]string{
	"language":     {"JAVA"},
	"consumeType":  {"CONSUME_ACTIVELY", "CONSUME_PASSIVELY", "CONSUME_POP"},
	"messageModel": {"BROADCASTING", "CLUSTERING"},
	"mode":         {"PULL", "POP"},
	"consumeFromWhere": {
		"CONSUME_FROM_LAST_OFFSET", "CONSUME_FROM_LAST_OFFSET_AND_FROM_MIN_WHEN_BOOT_FIRST", "CONSUME_FROM_MIN_OFFSET",
		"CONSUME_FROM_MAX_OFFSET", "CONSUME_FROM_FIRST_OFFSET", "CONSUME_FROM_TIMESTAMP",
	},
	"boundaryType":    {"LOWER", "UPPER"},
	"topicFilterType": {"SINGLE_TAG", "MULTI_TAG"},
	"expressionType":  {"TAG", "SQL92"},
	"expType":         {"TAG", "SQL92"},
	"indexType":       {"K", "U"},
	"strategyName":    {"AVG"},
}

func isEnum(p place) bool { return slices.Contains(enums[p.name], p.text) }

func ordinal(p place) string { return strconv.Itoa(slices.Index(enums[p.name], p.text)) }

func bit(p place) string { return map[bool]string{false: "0", true: "1"}[p.text == "true"] }

func becomes(k kind, content string) func(place) { return func(p place) { p.set(k, content) } }

// rewritten keeps the type of the value.
func rewritten(f func(string) string) func(place) { return func(p place) { p.text = f(p.text) } }

func formatted(k kind, format string) func(place) {
	return func(p place) { p.set(k, fmt.Sprintf(format, p.text)) }
}

// asSignedText leaves a negative number its own sign, since with two it would be no number.
func asSignedText(p place) { p.set(text, strings.Replace("+"+p.text, "+-", "-", 1)) }

func respelled(f func(string) string) func(place) { return func(p place) { p.spelling = f(p.name) } }

var wordStart = regexp.MustCompile(`([a-z])([A-Z])`)

func capital(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

func snake(s string) string { return strings.ToLower(wordStart.ReplaceAllString(s, "${1}_$2")) }

// other returns a copy of a scalar with another value of the same type.
func other(p place) *value {
	c := p.clone()
	switch n, _ := strconv.ParseInt(p.text, 10, 64); {
	case p.isInteger():
		c.text = fmt.Sprint(n ^ 4) // in a header's flag, this bit means nothing
	case p.isBoolean():
		c.text = fmt.Sprint(p.text != "true")
	case isEnum(p) && len(enums[p.name]) > 1:
		c.text = enums[p.name][1-min(slices.Index(enums[p.name], p.text), 1)]
	default:
		c.text = "Other"
	}
	return c
}

const (
	// repeated is never combined: another variation would change one of the two values.
	repeated = "in two spellings"
	// contradicted is the variation that Gantry must reject.
	contradicted = "in two spellings with different values"
	// These two are never combined: the other value would come last, and count.
	overridden = "twice, first with another value"
	reversed   = "members in reverse"
)

var changes = []change{
	{"missing", anywhere, place.remove},
	{"null", anywhere, becomes(literal, "null")},
	{"empty", anywhere, becomes(text, "")},
	{"the word null", func(p place) bool { return !isWords(p) }, becomes(text, "null")},

	{"name with a capital", isMember, respelled(capital)},
	{"name in capitals", isInJSON, respelled(strings.ToUpper)},
	{"name in snake case", isInJSON, respelled(snake)},
	{"name after an underscore", isInJSON, respelled(func(s string) string { return "_" + s })},
	{"name after is", func(p place) bool { return isInJSON(p) && p.isBoolean() }, respelled(func(s string) string { return "is" + capital(s) })},
	{"twice", anywhere, func(p place) { p.insert(1, p.clone()) }},
	{overridden, func(p place) bool { return isMember(p) && isScalar(p) }, func(p place) { p.insert(0, other(p)) }},
	{repeated, isInJSON, func(p place) {
		c := p.clone()
		c.spelling = capital(p.name)
		p.insert(1, c)
	}},
	{contradicted, func(p place) bool { return isInJSON(p) && isScalar(p) }, func(p place) {
		c := other(p)
		c.spelling = capital(p.name)
		p.insert(1, c)
	}},

	{"quoted or unquoted", func(p place) bool { return p.isInteger() || p.isBoolean() }, func(p place) { p.kind = literal + text - p.kind }},
	{"with .0", isInteger, formatted(literal, "%s.0")},
	{"with an exponent", isInteger, formatted(literal, "%sE0")},
	{"as a text with .0", isInteger, formatted(text, "%s.0")},
	{"as a text with a plus", isInteger, asSignedText},
	{"as a text with a space", isInteger, formatted(text, " %s")},
	{"zero", isInteger, rewritten(func(string) string { return "0" })},
	{"minus one", isQuantity, rewritten(func(string) string { return "-1" })},
	{"a word", func(p place) bool { return p.isInteger() || p.isBoolean() }, becomes(text, "undefined")},
	{"as 0 or 1", isBoolean, func(p place) { p.set(literal, bit(p)) }},
	{"as the text 0 or 1", isBoolean, func(p place) { p.set(text, bit(p)) }},
	{"as in Python", isBoolean, func(p place) { p.set(text, capital(p.text)) }},
	{"a number", func(p place) bool { return isWords(p) && !isEnum(p) && !isExt(p) }, becomes(literal, "42")},

	{"in lower case", isEnum, rewritten(strings.ToLower)},
	{"in camel case", isEnum, rewritten(func(s string) (camel string) {
		for word := range strings.SplitSeq(strings.ToLower(s), "_") {
			camel += capital(word)
		}
		return camel
	})},
	{"as its ordinal", isEnum, func(p place) { p.set(literal, ordinal(p)) }},
	{"as the text of its ordinal", isEnum, func(p place) { p.set(text, ordinal(p)) }},
	{"an unknown name", isEnum, becomes(text, "UNHEARD_OF")},
	{"an unknown ordinal", isEnum, becomes(literal, "99")},

	{"an empty list", func(p place) bool { return !isScalar(p) }, becomes(list, "")},
	{"an empty object", func(p place) bool { return !isScalar(p) }, becomes(object, "")},
	{"its item alone", func(p place) bool { return isList(p) && len(p.items) > 0 }, func(p place) {
		if len(p.items) > 0 {
			p.kind, p.text, p.items = p.items[0].kind, p.items[0].text, p.items[0].items
		}
	}},
	{"with a null item", isList, func(p place) { p.items = append(p.items, &value{text: "null"}) }},
	{"with an unknown member", func(p place) bool { return p.kind == object }, func(p place) {
		p.items = append(p.items, newMember("unheardOf", text, "x"))
	}},
}

var syntaxes = map[string]syntax{
	"indented":                {space: "\r\n\t "},
	"before a line break":     {after: "\n"},
	"before a zero byte":      {after: "\x00"},
	"after a byte order mark": {before: "\ufeff"},
	"with comments":           {space: "/* c */"},
	"single quotes":           {singleQuotes: true},
	"names without quotes":    {bareNames: true},
	"spare commas":            {spareComma: true},
	"raw control characters":  {rawControls: true},
	reversed:                  {reversed: true},
}

var inBinary = variation{"encoding", "binary", func(r *request) { r.binary = true }}

// variationsOf returns all that can be done to r. The members of the header are read by the same
// code for all requests, so they are varied only if withHeader is true.
func variationsOf(r *request, withHeader bool) (all []variation) {
	hasBinary := r.code <= 1<<15-1
	if hasBinary {
		all = append(all, inBinary)
	}
	for p := range r.places() {
		if strings.HasPrefix(p.path, "header.") && !withHeader && p.name != "extFields" {
			continue
		}
		for _, c := range changes {
			if c.fits(p) {
				all = append(all, c.at(p.path))
			}
		}
		if hasBinary && (isExt(p) || p.name == "language") {
			empty := change{apply: becomes(text, "")}.at(p.path)
			all = append(all, variation{p.path, "empty in a binary header", func(r *request) { empty.apply(r); r.binary = true }})
		}
	}
	// These are 3.0.0, 3.2.6, 3.5.8, 4.0.0, 4.2.0, 4.9.3 and one that is still to come.
	for _, version := range []string{"1", "78", "139", "213", "252", "399", "9000"} {
		all = append(all, change{version, nil, becomes(literal, version)}.at("header.version"))
	}
	for _, language := range []string{"CPP", "DOTNET", "ERLANG", "RUST"} {
		all = append(all, change{language, nil, becomes(text, language)}.at("header.language"))
	}
	for _, how := range slices.Sorted(maps.Keys(syntaxes)) {
		if withHeader {
			all = append(all, variation{"header", how, func(r *request) { r.headerSyntax = syntaxes[how] }})
		}
		if r.body != nil {
			all = append(all, variation{"body", how, func(r *request) { r.bodySyntax = syntaxes[how] }})
		}
	}
	if r.body != nil || len(r.raw) > 0 {
		all = append(all, variation{"body", "missing", func(r *request) { r.body, r.raw = nil, nil }})
	} else {
		all = append(all, variation{"body", "an empty object", func(r *request) { r.raw = []byte("{}") }})
	}
	if r.field("properties", "i") != nil {
		all = append(all, propertyVariations(r)...)
	}
	if r.code == remoting.ReqSendBatchMessage {
		all = append(all, batchVariations()...)
	}
	return all
}

// propertyEdits change the properties of a message as a whole.
var propertyEdits = map[string]func(string) string{
	"without the last separator":  func(p string) string { return strings.TrimSuffix(p, "\x02") },
	"with a separator too many":   func(p string) string { return "\x02" + p + "\x02" },
	"with a name alone":           func(p string) string { return "alone\x02" + p },
	"with an empty value":         func(p string) string { return "nothing\x01\x02" + p },
	"with an empty name":          func(p string) string { return "\x01x\x02" + p },
	"with a name twice":           func(p string) string { return "n\x011\x02n\x012\x02" + p },
	"with a separator in a value": func(p string) string { return "n\x011\x012\x02" + p },
	"in Chinese":                  func(p string) string { return "名\x01值😀\x02" + p },
	"in Latin-1":                  func(p string) string { return "n\x01caf\xe9 au lait\x02" + p },
}

func propertyVariations(r *request) (all []variation) {
	add := func(path, how string, edit func(string) string) {
		all = append(all, variation{path, how, func(r *request) {
			if v := r.field("properties", "i"); v != nil && v.kind == text {
				v.text = edit(v.text)
			}
		}})
	}
	for _, how := range slices.Sorted(maps.Keys(propertyEdits)) {
		add("properties", how, propertyEdits[how])
	}
	if familyName(r) != "SEND_MESSAGE_V2" && r.code != remoting.ReqSendBatchMessage {
		return all // the other sends read single properties by the same code
	}
	// Some clients write every property that they know, also those that the application has not set.
	names := []string{message.PropDelay, message.PropTags, message.PropKeys, message.PropWait, message.PropTransactionPrepared, message.PropTimerDeliverMS}
	for name := range message.Properties(r.get("properties", "i")).All() {
		names = append(names, name)
	}
	for _, name := range names {
		without := func(p string) string { return string(message.Properties(p).Delete(name)) }
		add("properties."+name, "missing", without)
		for _, content := range []string{"", "0", "-1", "false", "null"} {
			add("properties."+name, fmt.Sprintf("%q", content), func(p string) string { return name + "\x01" + content + "\x02" + without(p) })
		}
	}
	return all
}

func batchVariations() (all []variation) {
	be := binary.BigEndian
	// add encodes the items anew, after edit has changed each of them and before patch changes its bytes.
	add := func(path, how string, edit func(*message.BatchItem), patch func([]byte)) {
		all = append(all, variation{path, how, func(r *request) {
			var body []byte
			for item, err := range message.SplitBatch(r.raw) {
				if err != nil {
					return
				}
				edit(&item)
				encoded, _ := message.AppendBatchItem(nil, item) // it is small
				patch(encoded)
				body = append(body, encoded...)
			}
			r.raw = body
		}})
	}
	for how, size := range map[string]func(int) int{
		"without its own bytes": func(n int) int { return n - 4 }, "too large": func(n int) int { return n + 4 },
		"zero": func(int) int { return 0 }, "minus one": func(int) int { return -1 },
	} {
		add("batch.size", how, func(*message.BatchItem) {}, func(b []byte) { be.PutUint32(b, uint32(size(len(b)))) })
	}
	add("batch.magic", "set", func(*message.BatchItem) {}, func(b []byte) { be.PutUint64(b[4:], 0xDAA320A7_12345678) })
	add("batch.body", "empty", func(item *message.BatchItem) { item.Body = nil }, func([]byte) {})
	add("batch.properties", "missing", func(item *message.BatchItem) { item.Properties = "" }, func([]byte) {})
	items := maps.Clone(propertyEdits)
	items["with a delay"] = func(p string) string { return message.PropDelay + "\x012\x02" + p }
	items["with an empty delay"] = func(p string) string { return message.PropDelay + "\x01\x02" + p }
	for how, edit := range items {
		add("batch.properties", how, func(item *message.BatchItem) { item.Properties = message.Properties(edit(string(item.Properties))) }, func([]byte) {})
	}
	for how, edit := range map[string]func([]byte) []byte{
		"ten times as many items": func(b []byte) []byte { return slices.Repeat(b, 10) },
		"before a zero byte":      func(b []byte) []byte { return append(b, 0) },
		"without its last byte":   func(b []byte) []byte { return b[:max(len(b)-1, 0)] },
	} {
		all = append(all, variation{"batch", how, func(r *request) { r.raw = edit(r.raw) }})
	}
	slices.SortFunc(all, func(a, b variation) int { return strings.Compare(a.String(), b.String()) })
	return all
}
