package settings

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// A kind converts between the text of a setting and its field.
type kind struct {
	// parse stores text in v. After an error v is unchanged.
	parse func(v reflect.Value, text string) error
	show  func(v reflect.Value) string
	// also, if not nil, sets further fields of the owner after parse.
	also func(owner reflect.Value, text string)

	checkedOnly bool // the text is parsed, but another setting decides the field
	untrimmed   bool // Java does not remove blanks behind the value
	isPath      bool // ~ and ${…} are replaced
	verbatim    bool // the text is not examined for variables and traps, nor quoted in a message

	// A setting without a choice has this value, for this reason.
	value, reason string
}

func only(value, reason string) kind { return kind{value: value, reason: reason} }

func checkedOnly(k kind) kind {
	k.checkedOnly = true
	return k
}

func (k kind) with(also func(owner reflect.Value, text string)) kind {
	k.also = also
	return k
}

var text = kind{
	parse: func(v reflect.Value, s string) error { v.SetString(s); return nil },
	show:  reflect.Value.String,
}

var verbatim = kind{parse: text.parse, show: text.show, verbatim: true}

// secret is a text with a password. Only whether it is set is shown.
var secret = kind{
	parse: text.parse,
	show: func(v reflect.Value) string {
		if v.String() == "" {
			return ""
		}
		return "******"
	},
	verbatim: true,
}

// label is a short, printable text.
var label = kind{
	parse: func(v reflect.Value, s string) error {
		const limit = 255
		if s == "" || len(s) > limit || !printable(s) {
			return fmt.Errorf("must be 1 to %d bytes without control characters", limit)
		}
		return text.parse(v, s)
	},
	show: text.show,
}

// upperCase is a word in any case. Its owner validates it.
var upperCase = kind{show: text.show, parse: func(v reflect.Value, s string) error { return text.parse(v, strings.ToUpper(s)) }}

// portOrNone takes a negative number for 0, as RocketMQ does.
var portOrNone = decimal(-maxInt, math.MaxUint16, func(v reflect.Value, n int64) { v.SetInt(max(n, 0)) }, showInt)

func printable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

// either is for a bool whose two values have names.
func either(off, on string) kind {
	return kind{
		parse: func(v reflect.Value, s string) error {
			if s != off && s != on {
				return errors.New("must be " + off + " or " + on)
			}
			v.SetBool(s == on)
			return nil
		},
		show: func(v reflect.Value) string {
			if v.Bool() {
				return on
			}
			return off
		},
	}
}

// oneOf is for an enumeration whose constants count up from 0 like names.
func oneOf(names ...string) kind {
	return kind{
		parse: func(v reflect.Value, s string) error {
			i := slices.Index(names, s)
			if i < 0 {
				return errors.New("must be " + strings.Join(names, " or "))
			}
			v.SetInt(int64(i))
			return nil
		},
		show: func(v reflect.Value) string {
			if i := v.Int(); i >= 0 && i < int64(len(names)) {
				return names[i]
			}
			return showInt(v)
		},
	}
}

var (
	boolean = truth(true)
	negated = truth(false) // the field has the opposite sense, so that its zero value is the default

	// Upstream locks the files that it has warmed up.
	warmAndLock = boolean.with(func(store reflect.Value, _ string) {
		store.FieldByName("LockMemory").Set(store.FieldByName("WarmUpFiles"))
	})
)

// truth refuses the words that Java silently takes for false, such as "yes".
func truth(sense bool) kind {
	return kind{
		untrimmed: true,
		parse: func(v reflect.Value, s string) error {
			on := strings.EqualFold(s, "true")
			if !on && !strings.EqualFold(s, "false") {
				return errors.New("must be true or false")
			}
			v.SetBool(on == sense)
			return nil
		},
		show: func(v reflect.Value) string { return strconv.FormatBool(v.Bool() == sense) },
	}
}

// decimal is a whole number within limits, which set stores.
func decimal(least, most int64, set func(reflect.Value, int64), show func(reflect.Value) string) kind {
	return kind{untrimmed: true, show: show, parse: func(v reflect.Value, s string) error {
		n, err := strconv.ParseInt(s, 10, 64)
		switch {
		case errors.Is(err, strconv.ErrSyntax):
			return errors.New("is no number")
		case err != nil, n < least, n > most:
			return fmt.Errorf("must be between %d and %d", least, most)
		}
		set(v, n)
		return nil
	}}
}

func number(least, most int64) kind { return decimal(least, most, reflect.Value.SetInt, showInt) }

func showInt(v reflect.Value) string { return strconv.FormatInt(v.Int(), 10) }

var percent = decimal(1, 100,
	func(v reflect.Value, n int64) { v.SetFloat(float64(n)) },
	func(v reflect.Value) string { return strconv.FormatFloat(v.Float(), 'f', -1, 64) })

// leastPages takes 0 to mean that every flush is a thorough one.
var leastPages = decimal(0, maxInt, func(v reflect.Value, n int64) { v.SetInt(max(n, 1)) }, showInt).
	with(func(store reflect.Value, s string) {
		if s == "0" {
			store.FieldByName("FlushThoroughInterval").SetInt(int64(time.Millisecond))
		}
	})

// duration counts units. It stores 0 as one unit, because a zero field means the
// default.
func duration(unit time.Duration, least, most int64) kind {
	return decimal(least, most, func(v reflect.Value, n int64) { v.SetInt(max(n, 1) * int64(unit)) }, showDuration(unit))
}

func millis(least int64) kind { return duration(time.Millisecond, least, maxInt) }

// hours is the time of retention. It stores 0 as 1 ns, and a number too large for
// a time.Duration as negative, which means for ever.
var hours = decimal(0, maxInt, func(v reflect.Value, n int64) {
	if n > math.MaxInt64/int64(time.Hour) {
		v.SetInt(-1)
	} else {
		v.SetInt(max(n*int64(time.Hour), 1))
	}
}, showDuration(time.Hour))

// showDuration rounds up, and shows "never" as Java's largest int.
func showDuration(unit time.Duration) func(reflect.Value) string {
	return func(v reflect.Value) string {
		switch d := time.Duration(v.Int()); {
		case d < 0:
			return strconv.Itoa(maxInt)
		case d <= time.Nanosecond:
			return "0"
		default:
			return strconv.FormatInt(int64((d-1)/unit)+1, 10)
		}
	}
}

func size(least int64) kind {
	return kind{untrimmed: true, show: showInt, parse: func(v reflect.Value, s string) error {
		n, err := parseSize(s)
		if err != nil {
			return err
		}
		if n < least || n > maxInt {
			return fmt.Errorf("must be between %d and %d bytes", least, maxInt)
		}
		v.SetInt(n)
		return nil
	}}
}

// parseSize reads a number of bytes: 4096, 64KiB, 64MiB, 1GB.
func parseSize(s string) (int64, error) {
	units := []struct {
		suffix string
		factor int64
	}{
		{"KIB", 1 << 10}, {"MIB", 1 << 20}, {"GIB", 1 << 30}, {"TIB", 1 << 40},
		{"KB", 1e3}, {"MB", 1e6}, {"GB", 1e9}, {"TB", 1e12}, {"B", 1}, {"", 1},
	}
	text := strings.ToUpper(strings.TrimSpace(s))
	for _, u := range units {
		num, ok := strings.CutSuffix(text, u.suffix)
		if !ok {
			continue
		}
		n, err := strconv.ParseUint(strings.TrimSpace(num), 10, 63)
		if err != nil || int64(n) > (1<<62)/u.factor {
			break
		}
		return int64(n) * u.factor, nil
	}
	return 0, fmt.Errorf("%q is no size: give bytes, or 64MiB, 1GB", s)
}

var (
	path  = kind{isPath: true}
	paths = kind{isPath: true, show: showList(","), parse: func(v reflect.Value, s string) error {
		dirs := splitList(s, ",")
		for i, dir := range dirs {
			dirs[i] = filepath.Clean(dir)
		}
		v.Set(reflect.ValueOf(dirs))
		return nil
	}}
	addresses = kind{show: showList(";"), parse: func(v reflect.Value, s string) error {
		addrs, err := ParseAddresses(s)
		if err == nil {
			v.Set(reflect.ValueOf(addrs))
		}
		return err
	}}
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

func showList(separator string) func(reflect.Value) string {
	return func(v reflect.Value) string { return strings.Join(v.Interface().([]string), separator) }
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

// NameServerListen is the default address of a name server.
const NameServerListen = ":9876"

// listenHost and listenPort are the two halves of a name server's address.
var (
	listenHost = kind{
		parse: func(v reflect.Value, host string) error {
			_, port := splitListen(v)
			return text.parse(v, net.JoinHostPort(host, port))
		},
		show: func(v reflect.Value) string {
			host, _ := splitListen(v)
			return cmp.Or(host, "0.0.0.0")
		},
	}
	listenPort = decimal(0, math.MaxUint16,
		func(v reflect.Value, port int64) {
			host, _ := splitListen(v)
			v.SetString(net.JoinHostPort(host, strconv.FormatInt(port, 10)))
		},
		func(v reflect.Value) string {
			_, port := splitListen(v)
			return port
		})
)

func splitListen(v reflect.Value) (host, port string) {
	host, port, _ = net.SplitHostPort(cmp.Or(v.String(), NameServerListen)) // the name server validates its address
	return host, port
}
