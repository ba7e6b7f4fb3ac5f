// Package phrase keeps an English text as its format and arguments, so that the console
// can show it in another language. Logs, JSON and the command line get the English.
//
// A format must be a string literal: a test of the console finds the calls of this
// package below internal/admin and fails for a format that has no translation.
package phrase

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
)

// A Phrase is a text for people. The zero value is the empty text.
type Phrase struct {
	format   string
	singular string // replaces format in English, unless it is ""
	args     []any
}

// Of returns the phrase with a format of package fmt. Arguments that are phrases, or
// errors from Errorf, are translated with it.
func Of(format string, args ...any) Phrase { return Phrase{format: format, args: args} }

// Verbatim returns a phrase that is the same in all languages, such as a name.
func Verbatim(text string) Phrase { return Phrase{args: []any{text}} }

// Count returns a phrase such as "1 message" or "2,000 messages". Both formats have one
// %s for the number. Only the plural needs a translation.
func Count(n int64, singular, plural string) Phrase {
	p := Phrase{format: plural, args: []any{humanize.Comma(n)}}
	if n == 1 {
		p.singular = singular
	}
	return p
}

// With returns p with a further argument, for a format whose last value is known later.
func (p Phrase) With(arg any) Phrase {
	p.args = append(slices.Clip(p.args), arg)
	return p
}

// IsZero reports whether p is the zero value.
func (p Phrase) IsZero() bool { return p.format == "" && len(p.args) == 0 }

// Args returns the arguments of p, which must not be changed.
func (p Phrase) Args() []any { return p.args }

// String returns p in English.
func (p Phrase) String() string { return p.In(nil) }

// MarshalText returns p in English.
func (p Phrase) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText makes p a verbatim text.
func (p *Phrase) UnmarshalText(text []byte) error {
	*p = Verbatim(string(text))
	return nil
}

// In returns p with each format replaced by its translation; nil means English.
func (p Phrase) In(translate func(format string) string) string {
	format := p.format
	switch {
	case format == "":
		return fmt.Sprint(p.args...)
	case translate != nil:
		format = translate(format)
	case p.singular != "":
		format = p.singular
	}
	args := slices.Clone(p.args)
	for i, arg := range args {
		switch arg := arg.(type) {
		case Phrase:
			args[i] = arg.In(translate)
		case *Error:
			args[i] = arg.Phrase.In(translate)
		}
	}
	return fmt.Sprintf(strings.ReplaceAll(format, "%w", "%v"), args...)
}

// An Error is an error whose text is a phrase.
type Error struct {
	Phrase  Phrase
	english error
}

// Errorf is fmt.Errorf for a text that can be translated. The result is an *Error.
func Errorf(format string, args ...any) error {
	return &Error{Phrase{format: format, args: args}, fmt.Errorf(format, args...)}
}

func (e *Error) Error() string { return e.english.Error() }
func (e *Error) Unwrap() error { return e.english }
