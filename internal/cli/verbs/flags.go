package verbs

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/gantrymq/gantry/internal/human"
)

// value is a flag's value with its parser.
type value[T any] struct {
	v     *T
	kind  string
	parse func(string) (T, error)
}

func (v *value[T]) Type() string { return v.kind }

func (v *value[T]) Set(s string) (err error) {
	*v.v, err = v.parse(s)
	return err
}

// String returns "" for a zero value, so the help shows no default for it.
func (v *value[T]) String() string {
	if reflect.ValueOf(*v.v).IsZero() {
		return ""
	}
	if d, ok := any(*v.v).(time.Duration); ok {
		return human.Duration(d)
	}
	return fmt.Sprint(*v.v)
}

// Flag declares a flag with a parser of its own. short may be "", and kind names the value in the help.
func Flag[T any](set *pflag.FlagSet, long, short, kind string, initial T, usage string, parse func(string) (T, error)) *T {
	set.VarP(&value[T]{&initial, kind, parse}, long, short, usage)
	return &initial
}

// ParseName is the parser of a flag for a name. An empty one is rejected: it is mostly an unset
// shell variable, and would widen the verb to everything.
func ParseName(s string) (string, error) {
	if s = strings.TrimSpace(s); s == "" {
		return "", errors.New("it is empty")
	}
	return s, nil
}
