package settings

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/base/memlimit"
	"github.com/gantrymq/gantry/internal/human"
)

// A kind converts between the text of a setting and a value of type T, and
// enforces the bounds.
type kind[T any] struct {
	parse func(text string) (T, error)
	show  func(T) string
	traits
}

// traits are the part of a kind that does not depend on its type.
type traits struct {
	bounds        string // the accepted values, for the reference page
	untrimmed     bool   // Java does not remove spaces after the value
	isPath        bool   // ~ and ${…} are replaced
	verbatim      bool   // the text is not examined for variables and traps, nor quoted in a message
	secret        bool   // the value is never shown
	literal       bool   // ${…} is accepted as part of the value
	zeroIsDefault bool   // Values has the default where the options have zero

	// plain converts a size or a duration with a unit to the number that RocketMQ reads. It is nil for other settings.
	plain func(text string) (string, error)
}

// orDefault makes a zero in the broker's options stand for the default.
func (k kind[T]) orDefault() kind[T] {
	k.zeroIsDefault = true
	return k
}

// in names the unit of a number on the reference page.
func (k kind[T]) in(unit string) kind[T] {
	k.bounds += " " + unit
	return k
}

// withUnits lets the number k also be written with a unit, which plain converts.
func (k kind[T]) withUnits(plain func(string) (string, error)) kind[T] {
	parseNumber := k.parse
	k.plain = plain
	k.parse = func(s string) (value T, err error) {
		if s, err = plain(s); err != nil {
			return value, err
		}
		return parseNumber(s)
	}
	return k
}

var wholeNumber = regexp.MustCompile(`^[-+]?[0-9]+$`)

// inBytes is traits.plain for a size.
func inBytes(s string) (string, error) {
	if wholeNumber.MatchString(s) {
		return s, nil
	}
	n, err := human.ParseSize(s)
	return showInt(n), err
}

// inUnitsOf returns traits.plain for a duration that RocketMQ counts in unit.
func inUnitsOf(unit time.Duration) func(string) (string, error) {
	return func(s string) (string, error) {
		if wholeNumber.MatchString(s) {
			return s, nil
		}
		d, err := human.ParseDuration(s)
		if err == nil && d%unit != 0 {
			err = fmt.Errorf("must be a multiple of %s", human.Duration(unit))
		}
		return showInt(d / unit), err
	}
}

// convert returns a kind that accepts the texts of k, and holds their values as U.
func convert[T, U any](k kind[T], to func(T) U, show func(U) string) kind[U] {
	return kind[U]{traits: k.traits, show: show, parse: func(s string) (U, error) {
		value, err := k.parse(s)
		return to(value), err
	}}
}

func asIs(s string) string { return s }

// textWith is any text, shown by show.
func textWith(t traits, show func(string) string) kind[string] {
	return kind[string]{traits: t, show: show, parse: func(s string) (string, error) { return s, nil }}
}

var (
	text     = textWith(traits{bounds: "text"}, asIs)
	verbatim = textWith(traits{bounds: "text", verbatim: true}, asIs)
	path     = textWith(traits{bounds: "path", isPath: true}, asIs)

	// identifier is a name that works with any text. A broker that has run under a
	// name like ${HOSTNAME} must be able to keep it.
	identifier = textWith(traits{bounds: "text", literal: true}, asIs)

	// secret is a text with a password. Only whether it is set is shown.
	secret = textWith(traits{bounds: "text", verbatim: true, secret: true}, func(s string) string {
		if s == "" {
			return ""
		}
		return "******"
	})

	// role is a broker's role in any case. The broker validates it.
	role = convert(textWith(traits{bounds: "ASYNC_MASTER or SYNC_MASTER or SLAVE"}, asIs), strings.ToUpper, asIs)

	// listenHost and listenPort are the two halves of an address.
	listenHost = textWith(text.traits, func(host string) string { return cmp.Or(host, "0.0.0.0") })
	listenPort = convert(number[int](0, math.MaxUint16), strconv.Itoa, asIs)
)

const maxLabel = 255

// label is a short, printable text.
var label = kind[string]{
	traits: traits{bounds: fmt.Sprintf("text of 1 to %d bytes", maxLabel)},
	show:   asIs,
	parse: func(s string) (string, error) {
		if s == "" || len(s) > maxLabel || !printable(s) {
			return "", fmt.Errorf("must be 1 to %d bytes without control characters", maxLabel)
		}
		return s, nil
	},
}

func printable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

// oneOf is for an enumeration whose constants count up from 0 like names.
func oneOf[T ~int](names ...string) kind[T] {
	choices := strings.Join(names, " or ")
	return kind[T]{
		traits: traits{bounds: choices},
		parse: func(s string) (T, error) {
			i := slices.Index(names, s)
			if i < 0 {
				return 0, errors.New("must be " + choices)
			}
			return T(i), nil
		},
		show: func(i T) string {
			if i >= 0 && int(i) < len(names) {
				return names[i]
			}
			return showInt(i)
		},
	}
}

// either is for a bool whose two values have names.
func either(off, on string) kind[bool] {
	return convert(oneOf[int](off, on), func(i int) bool { return i == 1 }, func(value bool) string {
		if value {
			return on
		}
		return off
	})
}

// boolean rejects the words that Java silently takes for false, such as "yes".
var boolean = kind[bool]{
	traits: traits{bounds: "true or false", untrimmed: true},
	show:   strconv.FormatBool,
	parse: func(s string) (bool, error) {
		on := strings.EqualFold(s, "true")
		if !on && !strings.EqualFold(s, "false") {
			return false, errors.New("must be true or false")
		}
		return on, nil
	},
}

// A Switch is a boolean that may be left open. At most one of its fields is set.
type Switch struct{ On, Off bool }

// explicit is for a setting whose absence means neither true nor false.
var explicit = kind[Switch]{
	traits: boolean.traits,
	parse: func(s string) (Switch, error) {
		if s == "" {
			return Switch{}, nil
		}
		on, err := boolean.parse(s)
		return Switch{On: on, Off: !on}, err
	},
	show: func(s Switch) string {
		if s == (Switch{}) {
			return ""
		}
		return boolean.show(s.On)
	},
}

type integer interface{ ~int | ~int32 | ~int64 }

func showInt[T integer](n T) string { return strconv.FormatInt(int64(n), 10) }

var errNoNumber = errors.New("is no number")

// number is a decimal integer from least to most.
func number[T integer](least, most T) kind[T] {
	return kind[T]{
		traits: traits{bounds: fmt.Sprintf("%d to %d", least, most), untrimmed: true},
		show:   showInt[T],
		parse: func(s string) (T, error) {
			n, err := strconv.ParseInt(s, 10, 64)
			switch {
			case errors.Is(err, strconv.ErrSyntax):
				return 0, errNoNumber
			case err != nil, n < int64(least), n > int64(most):
				return 0, fmt.Errorf("must be between %d and %d", least, most)
			}
			return T(n), nil
		},
	}
}

// portOrNone takes a negative number for 0, as RocketMQ does.
var portOrNone = convert(number[int](-maxInt, math.MaxUint16), func(n int) int { return max(n, 0) }, strconv.Itoa)

var percent = convert(number[int](1, 100).in("%"),
	func(n int) float64 { return float64(n) },
	func(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) })

// count is a duration that is held as its number of units.
func count[T integer](unit time.Duration, least, most T) kind[T] {
	symbol := strings.TrimPrefix(human.Duration(unit), "1")
	return number(least, most).in(symbol).withUnits(inUnitsOf(unit))
}

// duration counts units. It holds 0 as one unit, because a zero field means the
// default.
func duration(unit time.Duration, least, most int64) kind[time.Duration] {
	return convert(count(unit, least, most), func(n int64) time.Duration { return time.Duration(max(n, 1)) * unit }, showDuration(unit))
}

func millis(least int64) kind[time.Duration] { return duration(time.Millisecond, least, maxInt) }

// hours is the time of retention. It holds 0 as 1 ns, and a number too large for
// a time.Duration as negative, which means for ever.
var hours = convert(count[int64](time.Hour, 0, maxInt), func(n int64) time.Duration {
	if n > math.MaxInt64/int64(time.Hour) {
		return -1
	}
	return max(time.Duration(n)*time.Hour, 1)
}, showDuration(time.Hour))

// showDuration rounds up, and shows "never" as Java's largest int.
func showDuration(unit time.Duration) func(time.Duration) string {
	return func(d time.Duration) string {
		switch {
		case d < 0:
			return strconv.Itoa(maxInt)
		case d <= time.Nanosecond:
			return "0"
		}
		return showInt((d-1)/unit + 1)
	}
}

// size is a number of bytes that fits into Java's int.
func size[T integer](least T) kind[T] { return sizeWithin(least, maxInt) }

func sizeWithin[T integer](least, most T) kind[T] {
	return number(least, most).in("bytes").withUnits(inBytes)
}

// memorySize is the memory of a process, or 0.
var memorySize = func() kind[int64] {
	k := sizeWithin[int64](0, math.MaxInt64)
	parse := k.parse
	k.parse = func(s string) (int64, error) {
		n, err := parse(s)
		if err == nil && n != 0 && n < memlimit.Least {
			err = fmt.Errorf("must be 0, or at least %s", human.Size(memlimit.Least))
		}
		return n, err
	}
	return k
}()

var (
	paths = kind[[]string]{
		traits: traits{bounds: "`PATH,PATH`", isPath: true},
		show:   func(dirs []string) string { return strings.Join(dirs, ",") },
		parse: func(s string) ([]string, error) {
			dirs := splitList(s, ",")
			for i, dir := range dirs {
				dirs[i] = filepath.Clean(dir)
			}
			return dirs, nil
		},
	}
	addresses = kind[[]string]{
		traits: traits{bounds: "`HOST:PORT;HOST:PORT`"},
		show:   func(addrs []string) string { return strings.Join(addrs, ";") },
		parse:  ParseAddresses,
	}
)

// splitList returns the trimmed items of s that are not empty.
func splitList(s, separator string) (items []string) {
	for item := range strings.SplitSeq(s, separator) {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// ParseAddresses splits "host:port;host:port".
func ParseAddresses(s string) ([]string, error) {
	addrs := splitList(s, ";")
	for _, a := range addrs {
		if host, port, err := net.SplitHostPort(a); err != nil || host == "" || port == "" {
			return nil, fmt.Errorf("%q is not HOST:PORT", a)
		}
	}
	return addrs, nil
}
