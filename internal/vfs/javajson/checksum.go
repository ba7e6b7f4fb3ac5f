package javajson

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
)

// A file's checksum is a member of its top object, with 16 hexadecimal digits:
//
//	{"gantryChecksum":"5f0c3a9d17b2e846","offsetTable":{…}}
//
// RocketMQ ignores the member, and drops it when it saves the file. The checksum covers names and values
// and not their spelling, so an editor may change spaces, line ends, escapes and the order of members.
//
// A new topic or group can be written into its file in place, and that write cannot change the file's checksum too.
// Such an entry has a checksum of its own, and the file's leaves it out. docs/internals/format/config.md has the hash.

// ChecksumMember is the name of the member.
const ChecksumMember = "gantryChecksum"

// ChecksumSize is the number of bytes that AddChecksum puts before the members of an object without spaces.
const ChecksumSize = len(`"` + ChecksumMember + `":"0123456789abcdef",`)

// ErrChecksum says that a file is well-formed, but is not what was saved.
var ErrChecksum = errors.New("its content does not match its checksum (if you have edited the file, delete its member \"" + ChecksumMember + "\")")

// AddChecksum returns a JSON object with a new checksum. It returns any other data unchanged.
func AddChecksum(data []byte) []byte {
	h, sum, err := hashFile(data)
	if err != nil || data[jsonscan.SkipSpace(data, 0)] != '{' {
		return data
	}
	if len(h.checksums) > 0 {
		return AddChecksum(h.withoutChecksums())
	}
	return insertChecksum(data, sum)
}

// AddEntryChecksum is AddChecksum for the well-formed object that is the entry of a topic or group.
func AddEntryChecksum(name string, entry []byte) []byte {
	_, sum, _ := hashFile(entry)
	return insertChecksum(entry, hashMember([]byte(name), sum))
}

// insertChecksum makes the checksum the first member of an object, with the indentation of the next.
func insertChecksum(object []byte, sum uint64) []byte {
	afterBrace := jsonscan.SkipSpace(object, 0) + 1
	first := jsonscan.SkipSpace(object, afterBrace)
	member := fmt.Appendf(nil, `"%s":"%s"`, ChecksumMember, formatSum(sum))
	if object[first] != '}' {
		member = append(append(member, ','), object[afterBrace:first]...)
	}
	return slices.Concat(object[:first], member, object[first:])
}

// Verify compares the content of a file with its checksum, and returns the content as UTF-8 without the checksum.
// A file that has none, because RocketMQ or a person has saved it, passes whatever it holds.
func Verify(data []byte) (content []byte, hasChecksum bool, err error) {
	data = Text(data)
	if !bytes.Contains(data, []byte(ChecksumMember)) {
		return data, false, nil
	}
	h, _, err := hashFile(data)
	if err != nil {
		return nil, false, err
	}
	if h.fileHasChecksum && h.hasMismatch {
		return nil, true, ErrChecksum
	}
	return h.withoutChecksums(), h.fileHasChecksum, nil
}

// A hasher reads a file once. It hashes the values, and compares the checksums that it meets.
type hasher struct {
	data     []byte
	unquoted []byte // the last string that had escapes

	checksums       []extent // in the order of the file, each with one of its commas
	fileHasChecksum bool
	hasMismatch     bool
}

type extent struct{ from, to int }

// A level says whether an object may have a checksum. Elsewhere a user may have chosen that name for a member.
type level int

const (
	levelFile  level = iota
	levelTable       // of topics or groups
	levelEntry       // of such a table
	levelOther
)

// below returns the level of a member's value.
func (l level) below(name []byte) level {
	switch {
	case l == levelFile && (string(name) == "topicConfigTable" || string(name) == "subscriptionGroupTable"):
		return levelTable
	case l == levelTable:
		return levelEntry
	}
	return levelOther
}

// A hashed is a value that has been read.
type hashed struct {
	sum    uint64
	end    int
	stated []byte // the checksum of an object, in its quotes; nil if it has none
}

func hashFile(data []byte) (*hasher, uint64, error) {
	h := &hasher{data: data}
	v, err := h.value(jsonscan.SkipSpace(data, 0), 0, levelFile)
	if err != nil {
		return nil, 0, err
	}
	if v.stated != nil {
		h.fileHasChecksum = true
		h.compare(v.stated, v.sum)
	}
	return h, v.sum, jsonscan.AtEnd(data, v.end)
}

func (h *hasher) compare(stated []byte, sum uint64) {
	if string(stated) != `"`+formatSum(sum)+`"` {
		h.hasMismatch = true
	}
}

func (h *hasher) value(at, depth int, l level) (hashed, error) {
	if depth >= jsonscan.MaxDepth {
		return hashed{}, jsonscan.Errorf(at, jsonscan.TooDeep)
	}
	switch {
	case h.isAt(at, '{'):
		return h.object(at, depth, l)
	case h.isAt(at, '['):
		return h.list(at, depth)
	}
	text, end, err := h.scalar(at)
	kind := byte('0')
	if h.isAt(at, '"') {
		kind = '"'
	}
	return hashed{sum: hashBytes(hashByte(fnvBasis, kind), text), end: end}, err
}

func (h *hasher) isAt(at int, c byte) bool { return at < len(h.data) && h.data[at] == c }

// scalar returns the text of a string, a number or a word. It is valid until the next call.
func (h *hasher) scalar(at int) (text []byte, end int, err error) {
	if end, err = jsonscan.ValueEnd(h.data, at, 0); err != nil {
		return nil, 0, err
	}
	text = h.data[at:end]
	if text[0] != '"' {
		return text, end, nil
	}
	if bytes.IndexByte(text, '\\') < 0 {
		return text[1 : len(text)-1], end, nil
	}
	h.unquoted, err = jsonscan.Unquote(h.unquoted[:0], text)
	return h.unquoted, end, err
}

func (h *hasher) list(at, depth int) (hashed, error) {
	sum := hashByte(fnvBasis, '[')
	if at = jsonscan.SkipSpace(h.data, at+1); h.isAt(at, ']') {
		return hashed{sum: sum, end: at + 1}, nil
	}
	for more := true; more; {
		element, err := h.value(at, depth+1, levelOther)
		if err != nil {
			return hashed{}, err
		}
		sum = hashNumber(sum, element.sum)
		if more, at, err = jsonscan.Separator(h.data, element.end, ']'); err != nil {
			return hashed{}, err
		}
	}
	return hashed{sum: sum, end: at}, nil
}

// object adds up the hashes of the members, so that their order does not count.
func (h *hasher) object(at, depth int, l level) (hashed, error) {
	v := hashed{sum: hashByte(fnvBasis, '{')}
	if at = jsonscan.SkipSpace(h.data, at+1); h.isAt(at, '}') {
		v.end = at + 1
		return v, nil
	}
	previousEnd := at
	for more := true; more; {
		nameAt := at
		name, nameEnd, err := h.scalar(nameAt)
		if err != nil {
			return hashed{}, err
		}
		colon := jsonscan.SkipSpace(h.data, nameEnd)
		if !h.isAt(colon, ':') {
			return hashed{}, jsonscan.Errorf(colon, "no colon after a name")
		}
		valueAt, nameSum := jsonscan.SkipSpace(h.data, colon+1), hashBytes(fnvBasis, name)
		mayHaveChecksum := l == levelFile || l == levelEntry
		isChecksum := mayHaveChecksum && v.stated == nil && string(name) == ChecksumMember && h.isAt(valueAt, '"')
		member, err := h.value(valueAt, depth+1, l.below(name))
		if err != nil {
			return hashed{}, err
		}
		if more, at, err = jsonscan.Separator(h.data, member.end, '}'); err != nil {
			return hashed{}, err
		}
		switch sum := hashNumber(nameSum, member.sum); {
		case isChecksum && more:
			v.stated, h.checksums = h.data[valueAt:member.end], append(h.checksums, extent{nameAt, at})
		case isChecksum:
			v.stated, h.checksums = h.data[valueAt:member.end], append(h.checksums, extent{previousEnd, member.end})
		case member.stated != nil:
			h.compare(member.stated, sum)
		default:
			v.sum += sum
		}
		previousEnd = member.end
	}
	v.end = at
	return v, nil
}

func (h *hasher) withoutChecksums() []byte {
	content, copied := make([]byte, 0, len(h.data)), 0
	for _, c := range h.checksums {
		content, copied = append(content, h.data[copied:c.from]...), c.to
	}
	return append(content, h.data[copied:]...)
}

// The hash is FNV-1a of 64 bits. Package hash/fnv would allocate a state for each of a large file's values.
const (
	fnvBasis = 14695981039346656037
	fnvPrime = 1099511628211
)

func hashByte(sum uint64, c byte) uint64 { return (sum ^ uint64(c)) * fnvPrime }

func hashBytes(sum uint64, b []byte) uint64 {
	for _, c := range b {
		sum = hashByte(sum, c)
	}
	return sum
}

// hashNumber adds the eight bytes of n, the lowest first.
func hashNumber(sum, n uint64) uint64 {
	for shift := 0; shift < 64; shift += 8 {
		sum = hashByte(sum, byte(n>>shift))
	}
	return sum
}

func hashMember(name []byte, value uint64) uint64 {
	return hashNumber(hashBytes(fnvBasis, name), value)
}

func formatSum(sum uint64) string { return fmt.Sprintf("%016x", sum) }
