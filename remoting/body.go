package remoting

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/base/malformed"
)

// A Body is the JSON body of one kind of command as a struct. As with Header,
// one method names the members for both directions.
//
// What is written is compact, members in the order of their names, and keys that are
// message queues as bare objects. Keys that are integers stand in quotes, except in
// the result of EncodeBodyWithBareIDs.
//
// What is read may be as loose as Java's fastjson allows: names in any case and with
// '_' or '-', integer keys without quotes, one type of scalar for another, enums in any
// case or by ordinal, an item for its list, and the syntax of JavaScript. Unknown members are skipped;
// those that are missing or null have the default of their type. Two spellings of one
// name with different values are an error. The keys of maps are exact.
type Body interface {
	members(o *object)
}

// AppendBody appends b as JSON.
func AppendBody(dst []byte, b Body) []byte {
	o := object{out: &dst}
	o.write(b)
	return dst
}

// EncodeBody returns b as JSON.
func EncodeBody(b Body) []byte { return AppendBody(nil, b) }

// EncodeBodyWithBareIDs is EncodeBody with integer keys that have no quotes, as in
// {0:"10.0.0.1:10911"}. RocketMQ's servers respond so, and some clients read no other form.
func EncodeBodyWithBareIDs(b Body) (data []byte) {
	o := object{out: &data, bareIDs: true}
	o.write(b)
	return data
}

var errNoBody = errors.New("the body is empty")

// DecodeBody fills b, which must be new, from JSON. It rejects more than
// MaxNesting levels, MaxMembers members of an object, and elements that would
// take more than MaxExpansion times the memory of the JSON. The error says in
// which member it was.
func DecodeBody(data []byte, b Body) error {
	err := decodeBody(data, b, false)
	if _, badSyntax := errors.AsType[*jsonscan.Error](err); badSyntax {
		// The second reading overwrites whatever the first one has filled in.
		if standard := jsonscan.Standardize(data); standard != nil {
			return decodeBody(standard, b, false)
		}
	}
	return err
}

// DecodeStoredBody is DecodeBody for the content of a file, where a loose form is a sign of
// corruption. Names are exact, numbers are integers, and the syntax is that of RocketMQ's writer.
func DecodeStoredBody(data []byte, b Body) error { return decodeBody(data, b, true) }

func decodeBody(data []byte, b Body, exact bool) error {
	if jsonscan.SkipSpace(data, 0) == len(data) {
		return errNoBody
	}
	v, err := jsonscan.Value(data)
	if err != nil {
		return fmt.Errorf("body: %w", scanError{err})
	}
	r := bodyReader{left: MaxExpansion*len(data) + freeExpansion, exact: exact}
	if err := r.object(v, b); err != nil {
		return fmt.Errorf("body: %w", scanError{err})
	}
	return nil
}

// A JSONError says where JSON text is malformed.
type JSONError struct {
	Offset int // in bytes, within the header or the value that was read
	Reason string
}

func (e *JSONError) Error() string { return (*jsonscan.Error)(e).Error() }

// scanError lets errors.As find an error of the scanner as a *JSONError.
type scanError struct{ error }

func (e scanError) Unwrap() error { return e.error }

func (e scanError) As(target any) bool {
	public, wanted := target.(**JSONError)
	cause, found := errors.AsType[*jsonscan.Error](e.error)
	if wanted && found {
		*public = (*JSONError)(cause)
	}
	return wanted && found
}

// RawJSON is JSON that is passed on as it came. It is kept as part of the body
// that was decoded.
type RawJSON []byte

// An object reads or writes the members of one JSON object.
type object struct {
	// Writing.
	out     *[]byte // nil: reading
	any     bool    // a member has been written
	bareIDs bool    // see EncodeBodyWithBareIDs

	// Reading.
	found  []member
	reader *bodyReader
	err    error
	// otherNames has a second name for some members (upstream: alternateNames).
	otherNames map[string]string
}

type member struct{ name, value []byte } // name without quotes

// A bodyReader is what the objects of one body share while it is read.
type bodyReader struct {
	exact bool     // see DecodeStoredBody
	left  int      // bytes that elements may still take
	stack []member // members of the objects that are being read
}

func (o *object) write(b Body) {
	outer := o.any
	o.any = false
	*o.out = append(*o.out, '{')
	b.members(o)
	*o.out = append(*o.out, '}')
	o.any = outer
}

// object fills b from the object v, whose syntax has been checked.
func (r *bodyReader) object(v []byte, b Body) error {
	if d, ok := b.(withDefaults); ok {
		d.setDefaults()
	}
	base := len(r.stack)
	defer func() { r.stack = r.stack[:base] }()
	err := jsonscan.Members(v, func(name, value []byte) error {
		if len(r.stack) == base+MaxMembers {
			return fmt.Errorf("more than %d members", MaxMembers)
		}
		r.stack = append(r.stack, member{plainName(name), value})
		return nil
	})
	if err != nil {
		return err
	}
	o := object{reader: r, found: r.stack[base:len(r.stack):len(r.stack)]}
	b.members(&o)
	return o.err
}

// take counts the memory of an element, apart from its text, against the bound of a
// body: short JSON must not cause large allocations.
func (r *bodyReader) take(size int) error {
	if r.left -= size; r.left < 0 {
		return fmt.Errorf("elements take more than %d times the body", MaxExpansion)
	}
	return nil
}

// Approximate sizes of elements in memory.
const (
	textSize  = 16
	int32Size = 4
	int64Size = 8
	entrySize = 16 // of a map, besides key and value
)

func sizeOf[T any]() int { return int(reflect.TypeFor[T]().Size()) }

// withDefaults is a Body whose missing members are not zero.
type withDefaults interface{ setDefaults() }

// plainName returns what a member name stands for.
func plainName(name []byte) []byte {
	if name[0] != '"' {
		return name
	}
	if slices.Contains(name, '\\') {
		if plain, err := jsonscan.Unquote(nil, name); err == nil {
			return plain
		}
	}
	return name[1 : len(name)-1]
}

func (o *object) fail(name string, err error) {
	if o.err == nil && err != nil {
		o.err = malformed.Within(name, fmt.Errorf("%s: %w", name, err))
	}
}

// key writes the name of a member.
func (o *object) key(name string) {
	if o.any {
		*o.out = append(*o.out, ',')
	}
	o.any = true
	*o.out = jsonscan.AppendQuoted(*o.out, name)
	*o.out = append(*o.out, ':')
}

// str is a text that is always written.
func (o *object) str(name string, p *string) {
	if o.out != nil {
		o.key(name)
		*o.out = jsonscan.AppendQuoted(*o.out, *p)
	} else if v := o.get(name); v != nil {
		s, err := jsonscan.Text(v)
		o.fail(name, err)
		*p = s
	}
}

// optStr is a text that is written unless it is empty.
func (o *object) optStr(name string, p *string) {
	if o.out == nil || *p != "" {
		o.str(name, p)
	}
}

func (o *object) i32(name string, p *int32) {
	if o.out != nil {
		o.key(name)
		*o.out = strconv.AppendInt(*o.out, int64(*p), 10)
	} else if v := o.nonBlank(name); v != nil {
		n, err := o.reader.integer(v, 32)
		o.fail(name, err)
		*p = int32(n)
	}
}

func (o *object) i64(name string, p *int64) {
	if o.out != nil {
		o.key(name)
		*o.out = strconv.AppendInt(*o.out, *p, 10)
	} else if v := o.nonBlank(name); v != nil {
		n, err := o.reader.integer(v, 64)
		o.fail(name, err)
		*p = n
	}
}

func (o *object) boolean(name string, p *bool) {
	if o.out != nil {
		o.key(name)
		*o.out = strconv.AppendBool(*o.out, *p)
	} else if v := o.unlessBlank(o.find(name, true)); v != nil {
		b, err := o.reader.boolean(v)
		o.fail(name, err)
		*p = b
	}
}

func (o *object) f64(name string, p *float64) {
	if o.out != nil {
		o.key(name)
		*o.out = appendDouble(*o.out, *p)
	} else if v := o.nonBlank(name); v != nil {
		if v[0] == '"' {
			v = v[1 : len(v)-1]
		}
		f, err := strconv.ParseFloat(string(v), 64)
		o.fail(name, err)
		*p = f
	}
}

// appendDouble appends f as Java prints a double, at least where exponents are
// not needed: with a point. JSON has no NaN and no infinity; they become 0.
func appendDouble(dst []byte, f float64) []byte {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		f = 0
	}
	start := len(dst)
	dst = strconv.AppendFloat(dst, f, 'g', -1, 64)
	for _, c := range dst[start:] {
		if c == '.' || c == 'e' {
			return dst
		}
	}
	return append(dst, '.', '0')
}

// raw is JSON that is passed on; written unless it is nil.
func (o *object) raw(name string, p *RawJSON) {
	if o.out == nil {
		if v := o.get(name); v != nil {
			*p = v
		}
	} else if *p != nil {
		o.key(name)
		*o.out = append(*o.out, *p...)
	}
}

// obj is an object that is always written.
func (o *object) obj(name string, b Body) {
	if o.out != nil {
		o.key(name)
		o.write(b)
		return
	}
	if v := o.nested(name); v != nil {
		o.fail(name, o.reader.object(v, b))
	}
}

// pointerTo constrains P to a pointer to T that is a Body.
type pointerTo[T any] interface {
	*T
	Body
}

// optObj is an object that is written unless p is nil.
func optObj[T any, P pointerTo[T]](o *object, name string, p *P) {
	if o.out == nil {
		if v := o.nested(name); v != nil {
			*p = new(T)
			o.fail(name, o.reader.object(v, *p))
		}
	} else if *p != nil {
		o.obj(name, *p)
	}
}

// enum is one of names, read by name or ordinal; -1 is none of them and is not
// written.
func enum[E ~int8](o *object, name string, p *E, names []string) {
	if o.out != nil {
		if i := int(*p); i >= 0 && i < len(names) {
			o.key(name)
			*o.out = jsonscan.AppendQuoted(*o.out, names[i])
		}
		return
	}
	if v := o.get(name); v != nil {
		*p = E(jsonscan.EnumIndex(v, names))
	}
}

// enumText is a text that is one of names, read by name or ordinal. Any other text is kept, so
// that the operation can reject it by name.
func (o *object) enumText(name string, p *string, names ...string) {
	o.str(name, p)
	if o.out != nil || o.reader.exact {
		return
	}
	if v := o.get(name); v != nil {
		if i := jsonscan.EnumIndex(v, names); i >= 0 {
			*p = names[i]
		}
	}
}

// language is a Language by name or ordinal.
func (o *object) language(name string, p *Language) {
	if o.out != nil {
		o.key(name)
		*o.out = jsonscan.AppendQuoted(*o.out, p.String())
		return
	}
	*p = LanguageUnknown
	if v := o.get(name); v != nil {
		*p = languageOf(int64(jsonscan.EnumIndex(v, languageNames[:])))
	}
}
