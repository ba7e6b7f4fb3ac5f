package settings

import (
	"math"
	"slices"
	"time"
)

// Owner is the part of a server that a setting belongs to.
type Owner string

// The owners, and the types that hold their settings.
const (
	Store      Owner = "store"          // store.Options
	Broker     Owner = "broker"         // broker.Config
	NameServer Owner = "name server"    // namesrv.Options
	Controller Owner = "controller"     // controller.Options
	Access     Owner = "access control" // access.Config, the field Access of a server's options
	TLS        Owner = "TLS"            // TLSOptions
	Proxy      Owner = "proxy"          // ProxyOptions
)

// owners lists the owners in the order in which their rows are searched.
var owners = []Owner{Store, Broker, NameServer, Controller, Access, TLS, Proxy}

// mode says when a setting can be given a value.
type mode string

const (
	live    mode = "at run time"
	atStart mode = "at the start"
	// A fixed setting has one supported value. Any other asks for a feature
	// that is not built, and is rejected rather than ignored.
	fixed mode = "never"
	// A shownOnly setting is reported to tools and ignored in a file.
	shownOnly mode = "only shown"
)

const maxInt = math.MaxInt32 // most numbers are ints in Java

// A row is a setting without its Go type.
type row struct {
	owner   Owner
	name    string
	mode    mode
	meaning string // Markdown, for the reference page
	traits

	// parse, show and fallback are the kind and the default of a setting that is stored
	// in the owner's options. For any other setting they are nil: the caller takes
	// its value from the Source and shows it by Target.Other.
	parse    func(text string) (any, error)
	show     func(value any) string
	fallback any

	// A setting without a choice has this value, for this reason.
	value, reason string

	index int // in table[owner]
}

// stored reports whether the owner's options hold the setting.
func (r *row) stored() bool { return r.parse != nil }

// table has the rows of each owner in the order of their declaration.
var table = map[Owner][]*row{}

func register(r *row) *row {
	r.index = len(table[r.owner])
	table[r.owner] = append(table[r.owner], r)
	return r
}

// findRow returns the first row for which match is true, or nil.
func findRow(match func(*row) bool) *row {
	for _, owner := range owners {
		if i := slices.IndexFunc(table[owner], match); i >= 0 {
			return table[owner][i]
		}
	}
	return nil
}

// rowOf returns the first row with a name, or nil.
func rowOf(name string) *row { return findRow(func(r *row) bool { return r.name == name }) }

// ChangesAtRunTime reports whether a running server may take another value of a setting.
func ChangesAtRunTime(name string) bool {
	return findRow(func(r *row) bool { return r.name == name && r.mode == live }) != nil
}

// Plain returns a size or a duration that has a unit as the plain number that RocketMQ reads: "3d" is
// "72" for fileReservedTime. It returns any other text as it is, and the server then judges it.
func Plain(name, text string) string {
	r := findRow(func(r *row) bool { return r.name == name && r.plain != nil })
	if r == nil {
		return text
	}
	plain, err := r.plain(text)
	if err != nil {
		return text
	}
	return plain
}

// IsSecret reports whether the value of a setting is never shown.
func IsSecret(name string) bool {
	return findRow(func(r *row) bool { return r.name == name && r.secret }) != nil
}

// A Setting is a row whose values have the type T.
type Setting[T any] struct {
	row      *row
	fallback T
}

// Default returns the value that the setting has unless it is set.
func (s *Setting[T]) Default() T { return s.fallback }

// declare adds a setting that is stored in the options of its owner.
func declare[T any](owner Owner, name string, k kind[T], fallback T, m mode, meaning string) *Setting[T] {
	s := newSetting(owner, name, k, fallback, m, meaning)
	register(s.row)
	return s
}

func newSetting[T any](owner Owner, name string, k kind[T], fallback T, m mode, meaning string) *Setting[T] {
	return &Setting[T]{fallback: fallback, row: &row{
		owner: owner, name: name, mode: m, meaning: meaning, traits: k.traits, fallback: fallback,
		parse: func(text string) (any, error) { return k.parse(text) },
		show:  func(value any) string { return k.show(value.(T)) },
	}}
}

// external returns the row of a setting that the program reads or shows itself.
func external[T any](owner Owner, name string, k kind[T], m mode, meaning string) *row {
	return &row{owner: owner, name: name, mode: m, meaning: meaning, traits: k.traits}
}

// only returns the row of a fixed setting. The reason is the error for any other
// value, and the meaning on the reference page.
func only(owner Owner, name, value, reason string) *row {
	return &row{owner: owner, name: name, mode: fixed, value: value, reason: reason}
}

// onlyMillis is only for a duration in ms.
func onlyMillis(owner Owner, name, value, reason string) *row {
	r := only(owner, name, value, reason)
	r.plain = inUnitsOf(time.Millisecond)
	return r
}
