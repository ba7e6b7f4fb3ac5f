package verbs

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/cli/columns"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

// Print writes to the standard output, also with --json. After an error nothing more is written.
func (s *Session) Print(p []byte) {
	if s.Err == nil {
		_, s.Err = s.Out.Write(p)
	}
}

// Text prints what only the text form has, such as a heading. Control characters in
// string arguments are made visible: they come from servers and their users.
func (s *Session) Text(format string, args ...any) {
	s.Verbatim(string(AppendText(nil, format, args...)))
}

// AppendText appends what Text prints.
func AppendText(dst []byte, format string, args ...any) []byte {
	shown := slices.Clone(args)
	for i, arg := range shown {
		if text, ok := arg.(string); ok {
			shown[i] = msgtext.Printable(text)
		}
	}
	return fmt.Appendf(dst, format, shown...)
}

// Verbatim is Text for lines that are printable already.
func (s *Session) Verbatim(lines string) {
	if !*s.JSON {
		s.Print([]byte(lines))
	}
}

// Wrapped is Text for a line that may be longer than a table.
func (s *Session) Wrapped(format string, args ...any) {
	s.Verbatim(columns.Wrap(msgtext.Printable(fmt.Sprintf(format, args...))))
}

// Object prints what only the JSON form has. It prints nothing for nil.
func (s *Session) Object(v any) {
	if !*s.JSON || s.Err != nil || v == nil {
		return
	}
	enc := json.NewEncoder(s.Out)
	enc.SetEscapeHTML(false)
	s.Err = enc.Encode(v)
}

// Row prints one result: v with --json, else the text.
func (s *Session) Row(v any, format string, args ...any) {
	s.Object(v)
	s.Text(format, args...)
}

// Report prints the row of a change unless err says that it failed, and returns err.
func (s *Session) Report(err error, v any, format string, args ...any) error {
	if err == nil {
		s.Row(v, format, args...)
	}
	return err
}

// Message prints a message in a form, as the commands outside of "gantry admin" do.
func (s *Session) Message(m *message.Ext, form Form) {
	if *s.JSON {
		s.Object(MessageJSON(m))
	} else {
		s.Verbatim(string(form.Append(nil, m, s.Now().Location(), s.IsTerminal)))
	}
}

// MessageJSON returns a message for Row and Object.
func MessageJSON(m *message.Ext) json.RawMessage { return msgtext.AppendJSON(nil, m, false) }

// Clock formats a time in ms, or returns "" if there is none.
func (s *Session) Clock(ms int64, layout string) string {
	if ms <= 0 {
		return ""
	}
	return time.UnixMilli(ms).In(s.Now().Location()).Format(layout)
}

// AtLeast marks a count to which a broker has not contributed.
func AtLeast(n int64, incomplete bool) string {
	if incomplete {
		return fmt.Sprint(n, "+ (incomplete)")
	}
	return fmt.Sprint(n)
}

// Age says how long the oldest of some messages has waited.
func Age(messages, millis int64) string {
	if messages == 0 {
		return "-"
	}
	return (time.Duration(millis) * time.Millisecond).Round(time.Second).String()
}

// A Table collects rows, and prints them in columns as wide as their cells.
type Table struct {
	s    *Session
	Rows [][]string // with the headings
	// OneLineEach keeps each row on one line however wide it is, for a table in which people grep for an id.
	OneLineEach bool
}

// Table begins a table. Without headings it is a list of names and values.
func (s *Session) Table(headings ...string) *Table {
	t := &Table{s: s}
	if len(headings) > 0 {
		t.Rows = append(t.Rows, headings)
	}
	return t
}

// Row adds a line; with --json it prints v instead, unless that is nil.
func (t *Table) Row(v any, cells ...any) {
	t.s.Object(v)
	t.Rows = append(t.Rows, Cells(cells...))
}

// Cells returns values as a row for package columns.
func Cells(values ...any) []string {
	texts := make([]string, len(values))
	for i, v := range values {
		texts[i] = msgtext.Printable(fmt.Sprint(v))
	}
	return texts
}

// Print prints the text form.
func (t *Table) Print() {
	if t.s.FitTables && !t.OneLineEach {
		t.s.Verbatim(columns.Fit(t.Rows))
		return
	}
	t.s.Verbatim(columns.Align(t.Rows))
}
