package msgtext

import (
	"bytes"
	"fmt"
	"io"
	"regexp"

	"github.com/gantrymq/gantry/message"
)

// Records are the messages of an input as they stand in it.
type Records struct {
	// Lines tells the position. In a JSON array its Number counts objects.
	*Lines
	// Unit is what Number counts: "line" or "object".
	Unit string
	// Notes tell what of the input is not imported.
	Notes []string
	// Next returns the next record, as Lines.Next returns a line.
	Next func() ([]byte, error)
	// DefaultQueue is the queue id of a record that names none.
	DefaultQueue int32

	parse   func(record []byte, queueID int32) (message.Ext, error)
	unknown unknownFields
}

// UnknownFields returns the fields of JSON that Parse has skipped so far, or some of them if they are many.
func (r *Records) UnknownFields() []string { return r.unknown.sorted() }

// Parse converts a record. It may run on several goroutines.
func (r *Records) Parse(record []byte) (message.Ext, error) {
	if r.isUTF16 && bytes.Contains(record, []byte("\ufffd")) {
		return message.Ext{}, errNoUTF8
	}
	return r.parse(record, r.DefaultQueue)
}

// The formats of export and import.
const (
	FormatJSON = "ndjson"
	FormatCSV  = "csv"
)

// spreadJSON matches the beginning of an array of objects, or of an indented object.
var spreadJSON = regexp.MustCompile(`^\s*(\[\s*[{\]]|\{\s*[\r\n]\s*")`)

// NewRecords reads records of at most limit bytes. Without a format, input with
// a header near its beginning is CSV, and any other is JSON.
func NewRecords(src io.Reader, format string, limit int) (*Records, error) {
	lines := NewLines(src, limit)
	r := &Records{Lines: lines, Unit: "line", Next: lines.Next}
	r.parse = func(record []byte, queueID int32) (message.Ext, error) { return fromJSON(record, queueID, &r.unknown) }
	head, err := lines.head()
	switch {
	case err != nil:
		return nil, err
	case format != FormatCSV && spreadJSON.Match(head):
		r.Unit, r.Next = "object", (&jsonObjects{Lines: lines}).next
	case format == FormatCSV || format == "" && hasHeader(head):
		c, err := NewCSV(lines)
		if err != nil {
			return nil, err
		}
		r.Notes, r.Next, r.parse = c.Notes, c.Next, c.parse
	}
	return r, nil
}

// hasHeader reports whether a CSV header comes before the first line of JSON.
func hasHeader(text []byte) bool {
	for line := range bytes.FieldsFuncSeq(text, func(r rune) bool { return r == '\r' || r == '\n' }) {
		if bytes.ContainsRune(line, '{') {
			break
		}
		if cells, _ := splitHeader(line); cells != nil {
			return true
		}
	}
	return false
}

// jsonObjects cuts JSON into its objects, whatever its lines are. Unlike a
// json.Decoder it bounds the memory for one, and continues behind a bad one.
type jsonObjects struct {
	*Lines
	inArray bool
}

func (o *jsonObjects) next() ([]byte, error) {
	o.n++
	o.buf = o.buf[:0]
	depth, inString, escaped := 0, false, false
	for done, start := false, o.bytes; !done; {
		if o.isEndless(o.n, o.bytes-start) {
			return nil, ErrEndless
		}
		b, err := o.r.ReadByte()
		if err == io.EOF && (o.inArray || len(o.buf) > 0) {
			err = fmt.Errorf("the JSON is cut off: %w", io.ErrUnexpectedEOF)
		}
		if err != nil {
			return nil, err
		}
		o.bytes++
		switch {
		case inString:
			inString, escaped = escaped || b != '"', !escaped && b == '\\'
		case b == '"':
			inString = true
		case depth == 0 && b == '[' && !o.inArray:
			o.inArray = true
			continue
		case depth == 0 && (b == ',' || b == ']' || b <= ' '):
			o.inArray, done = o.inArray && b != ']', len(o.buf) > 0
			continue
		case b == '{' || b == '[':
			depth++
		case b == '}' || b == ']':
			depth--
			done = depth <= 0
		}
		if len(o.buf) <= o.limit {
			o.buf = append(o.buf, b)
		}
	}
	if len(o.buf) > o.limit {
		return nil, ErrLineTooLong
	}
	return o.buf, nil
}
