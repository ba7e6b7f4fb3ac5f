package msgtext

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// CSV reads messages from a table as export, a spreadsheet or a person saved
// it. One goroutine calls Next; Parse may run on any.
//
// It does not use encoding/csv, which cannot bound a record, tell quoted cells
// from bare ones, or take a quote in a bare cell without also taking a quoted
// cell that is broken.
type CSV struct {
	// Notes tell which lines and columns are not imported.
	Notes []string

	lines     *Lines
	separator byte
	header    []byte
	columns   []column
	buf       []byte
}

// Next returns the next record as it stands in the file, valid until the next
// call. It passes over rows without data. Errors are those of Lines.Next.
func (c *CSV) Next() ([]byte, error) {
	c.buf = c.buf[:0]
	first, start, quoted, tooLong := 0, int64(0), false, false
	for {
		line, err := c.lines.next()
		if err == io.EOF && quoted {
			err = fmt.Errorf("a quote in line %d is not closed: %w", first, io.ErrUnexpectedEOF)
		}
		if err != nil {
			return nil, err
		}
		if !quoted {
			if first, start = c.lines.Number(), c.lines.Bytes(); c.isDecoration(line) {
				continue
			}
		}
		if c.lines.isEndless(first, c.lines.Bytes()-start) {
			return nil, fmt.Errorf("the quote in line %d: %w", first, ErrEndless)
		}
		if tooLong = tooLong || len(c.buf)+len(line) > c.lines.limit; !tooLong {
			c.buf = append(c.buf, line...)
		}
		if quoted = c.endsQuoted(line, quoted); quoted {
			continue
		}
		if tooLong {
			return nil, ErrLineTooLong
		}
		return c.buf, nil
	}
}

// isDecoration reports whether a line is an empty row, a rule, or the header
// once more, as in files that were joined.
func (c *CSV) isDecoration(line []byte) bool {
	line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\ufeff")))
	rule := bytes.Contains(line, []byte("---")) || bytes.Contains(line, []byte("==="))
	return len(bytes.TrimLeft(line, separators+" ")) == 0 ||
		rule && len(bytes.TrimLeft(line, separators+" -=+:")) == 0 ||
		bytes.Equal(line, c.header)
}

// cell is the text of a cell, without its quotes.
type cell struct {
	text   string
	quoted bool
}

// openQuote returns what follows the quote that the cell at the start of s
// begins with. Elsewhere in a cell a quote is an ordinary character.
func openQuote(s []byte) (rest []byte, ok bool) {
	return bytes.CutPrefix(bytes.TrimLeft(s, " "), []byte{'"'})
}

// closeQuote cuts s at the first quote that is not doubled.
func closeQuote(s []byte) (inside, rest []byte, ok bool) {
	for at := 0; ; at += 2 {
		i := bytes.IndexByte(s[at:], '"')
		if i < 0 {
			return s, nil, false
		}
		if at += i; at+1 == len(s) || s[at+1] != '"' {
			return s[:at], s[at+1:], true
		}
	}
}

// endsQuoted reports whether a line ends inside a quoted cell, given whether it
// begins inside one.
func (c *CSV) endsQuoted(line []byte, quoted bool) bool {
	for more := true; more; quoted = false {
		if !quoted {
			line, quoted = openQuote(line)
		}
		if quoted {
			if _, line, more = closeQuote(line); !more {
				return true
			}
		}
		_, line, more = bytes.Cut(line, []byte{c.separator})
	}
	return false
}

// maxCells is the width of the widest spreadsheet.
const maxCells = 1 << 14

// splitCells splits a record.
func splitCells(record []byte, separator byte) ([]cell, error) {
	record = bytes.TrimRight(record, "\r\n")
	cells := make([]cell, 0, len(csvColumns))
	for more := true; more; {
		if len(cells) == maxCells {
			return nil, fmt.Errorf("more than %d cells", maxCells)
		}
		var bare []byte
		rest, quoted := openQuote(record)
		if !quoted {
			bare, record, more = bytes.Cut(record, []byte{separator})
			cells = append(cells, cell{text: string(bare)})
			continue
		}
		inside, rest, closed := closeQuote(rest)
		bare, record, more = bytes.Cut(rest, []byte{separator})
		if !closed || len(bytes.TrimSpace(bare)) > 0 {
			return nil, fmt.Errorf("cell %d begins with a quote and does not end with it: double each quote inside a quoted cell", len(cells)+1)
		}
		cells = append(cells, cell{strings.ReplaceAll(strings.ReplaceAll(string(inside), `""`, `"`), "\r\n", "\n"), true})
	}
	return cells, nil
}

// Parse converts a record; see FromJSON.
func (c *CSV) Parse(record []byte) (m message.Ext, err error) { return c.parse(record, 0) }

// parse is Parse with the queue id for a row that has none.
func (c *CSV) parse(record []byte, queueID int32) (m message.Ext, err error) {
	if !utf8.Valid(record) {
		return m, errNoUTF8
	}
	cells, err := splitCells(record, c.separator)
	if err != nil {
		return m, err
	}
	n := min(len(cells), len(c.columns))
	if slices.ContainsFunc(c.columns[n:], func(c column) bool { return c.name != "" }) {
		return m, fmt.Errorf("%s in %s", base.Plural(len(cells), "cell"), base.Plural(len(c.columns), "column"))
	}
	if slices.ContainsFunc(cells[n:], func(c cell) bool { return strings.TrimSpace(c.text) != "" }) {
		return m, fmt.Errorf("%d cells in %s: put quotes around a cell that contains %q", len(cells), base.Plural(len(c.columns), "column"), c.separator)
	}
	j := Message{QueueID: queueID}
	for i, col := range c.columns[:n] {
		switch text := col.text(cells[i]); {
		case text == "":
		case col.name == "json":
			return fromJSON([]byte(text), queueID, nil)
		default:
			if err := j.setCell(col.name, text); err != nil {
				return m, fmt.Errorf("%s: %w", col.name, err)
			}
		}
	}
	if j.Body == nil && j.BodyBase64 == nil {
		j.Body = new("")
	}
	if j.Body != nil && j.BodyBase64 != nil {
		exact, err := base64.StdEncoding.DecodeString(*j.BodyBase64)
		if err == nil && !isInertOf(*j.Body, string(exact)) {
			return m, errors.New("body and bodyBase64 differ: empty the cell that does not count")
		}
		j.Body = nil
	}
	if j.Body == nil {
		return j.message(nil)
	}
	return j.message([]byte(*j.Body))
}

// setCell sets the field of a column. Offsets, sizes and ids that the store
// gives anew are not read.
func (j *Message) setCell(name, text string) (err error) {
	switch name {
	case "topic":
		j.Topic = fromInertTopic(text)
	case "body":
		j.Body = new(text)
	case "bodyBase64":
		j.BodyBase64 = new(strings.TrimPrefix(text, "'"))
	case "tags":
		j.Tags = text
	case "keys":
		j.Keys = text
	case "bornHost":
		j.BornHost = text
	case "storeHost":
		j.StoreHost = text
	case "propertiesBase64":
		j.PropertiesBase64 = strings.TrimPrefix(text, "'")
	case "bodyCompression":
		j.BodyCompression = text
	case "properties":
		return json.Unmarshal([]byte(text), &j.Properties)
	case "bodyRaw":
		j.BodyRaw, err = strconv.ParseBool(text)
	case "queueId":
		return setNumber(&j.QueueID, text)
	case "queueOffset":
		_ = setNumber(&j.QueueOffset, text) // the store gives it anew, so no row is rejected for it
	case "commitLogOffset":
		return setNumber(&j.CommitLogOffset, text)
	case "sysFlag":
		return setNumber(&j.SysFlag, text)
	case "flag":
		return setNumber(&j.Flag, text)
	case "bornTimestamp":
		return setNumber(&j.BornTimestamp, text)
	case "storeTimestamp":
		return setNumber(&j.StoreTimestamp, text)
	case "reconsumeTimes":
		return setNumber(&j.ReconsumeTimes, text)
	case "preparedTransactionOffset":
		return setNumber(&j.PreparedTransactionOffset, text)
	}
	return err
}

// setNumber reads a whole number, also as 3.0 or 3,00. It rejects 3.000, which
// may be three thousand.
func setNumber[T int32 | int64](to *T, text string) error {
	digits := strings.TrimSpace(text)
	if i := strings.IndexAny(digits, ".,"); i >= 0 && (digits[i+1:] == "0" || digits[i+1:] == "00") {
		digits = digits[:i]
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	if errors.Is(err, strconv.ErrSyntax) && strings.Contains(strings.ToUpper(text), "E+") {
		return fmt.Errorf("%q was rounded by a spreadsheet: open the original file with this column as text", text)
	}
	if *to = T(n); err != nil || int64(*to) != n {
		return fmt.Errorf("%q is not a number that fits: write a whole number in digits only", text)
	}
	return nil
}
