package admincmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/remoting"
)

// A session is one run of a verb.
type session struct {
	*admin.Admin
	env  Env
	args []string
	err  error // of the first write that failed
}

// An object is a result as --json prints it.
type object = map[string]any

// verbatim is text of our own that text prints with its line ends and tabs.
type verbatim string

// text prints what only the text form has, such as a heading. Control characters in
// string arguments are made visible: they come from servers and their users.
func (s *session) text(format string, args ...any) {
	if !*s.env.JSON {
		s.write(appendText(nil, format, args...))
	}
}

func appendText(dst []byte, format string, args ...any) []byte {
	shown := slices.Clone(args)
	for i, arg := range shown {
		if text, ok := arg.(string); ok {
			shown[i] = msgtext.Printable(text)
		}
	}
	return fmt.Appendf(dst, format, shown...)
}

// object prints what only the JSON form has.
func (s *session) object(v any) {
	if !*s.env.JSON || s.err != nil {
		return
	}
	enc := json.NewEncoder(s.env.Out)
	enc.SetEscapeHTML(false)
	s.err = enc.Encode(v)
}

// row prints one result: v with --json, else the text.
func (s *session) row(v any, format string, args ...any) {
	s.object(v)
	s.text(format, args...)
}

// report prints the row of a change unless err says that it failed, and returns err.
func (s *session) report(err error, v any, format string, args ...any) error {
	if err == nil {
		s.row(v, format, args...)
	}
	return err
}

func (s *session) write(p []byte) {
	if s.err == nil {
		_, s.err = s.env.Out.Write(p)
	}
}

// wire returns a body for row and object, with the field names of the protocol.
func wire(b remoting.Body) json.RawMessage { return remoting.EncodeBody(b) }

// mqadmin's layouts of times.
const (
	toSecond = "2006-01-02 15:04:05"
	toMilli  = "2006-01-02 15:04:05,000"
)

// clock formats a time in ms, or returns "" if there is none.
func (s *session) clock(ms int64, layout string) string {
	if ms <= 0 {
		return ""
	}
	return time.UnixMilli(ms).In(s.env.Now().Location()).Format(layout)
}

// repeat calls show once or, with an interval, until ctx ends. After the first round
// errors are only noted: a watched cluster may come back.
func (s *session) repeat(ctx context.Context, interval time.Duration, show func() error) error {
	err := show()
	if interval == 0 || admin.Failed(err) {
		return err
	}
	for s.err == nil && ctx.Err() == nil {
		if err != nil {
			s.env.Note("%v", err)
		}
		if base.Sleep(ctx, interval) {
			err = show()
		}
	}
	return nil
}

// sorted yields the entries of a map in the order of their keys.
func sorted[M ~map[K]V, K cmp.Ordered, V any](m M) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, k := range base.SortedKeys(m) {
			if !yield(k, m[k]) {
				return
			}
		}
	}
}
