package settings

import "reflect"

// Values is a snapshot of a broker's settings. It never changes, so a change of
// a setting gives a new pointer. The zero Values has the defaults.
type Values struct {
	byIndex []any // nil or missing: the default
}

// A BrokerSetting is a setting that Values holds.
type BrokerSetting[T any] struct{ Setting[T] }

// ofBroker declares a setting of the broker.
func ofBroker[T any](name string, k kind[T], fallback T, m mode, meaning string) *BrokerSetting[T] {
	return &BrokerSetting[T]{*declare(Broker, name, k, fallback, m, meaning)}
}

// Of returns the value of s in v. It does not allocate.
func (s *BrokerSetting[T]) Of(v *Values) T {
	if i := s.row.index; i < len(v.byIndex) {
		if value, ok := v.byIndex[i].(T); ok {
			return value
		}
	}
	return s.fallback
}

// From takes s from src, for a setting that also applies to a process without a broker.
func (s *BrokerSetting[T]) From(src *Source) (T, error) {
	text, ok := src.Take(s.row.name)
	if !ok {
		return s.fallback, nil
	}
	v, err := new(Values).WithText(s.row.name, text)
	return s.Of(v), err
}

// With returns a copy of v in which s has the given value.
func (s *BrokerSetting[T]) With(v *Values, value T) *Values { return new(v.with(s.row, value)) }

// WithText is With for a name and a value as a broker.conf has them. It returns
// ErrUnknown unless Values holds the setting.
func (v *Values) WithText(name, text string) (*Values, error) {
	next := *v
	f, ok := find(WithRest(&next, nil), name)
	if !ok {
		return nil, ErrUnknown
	}
	return &next, f.set(text)
}

func (v Values) with(r *row, value any) Values {
	next := Values{make([]any, len(table[Broker]))}
	copy(next.byIndex, v.byIndex)
	next.put(r, value)
	return next
}

// put changes v, which must not be shared yet.
func (v Values) put(r *row, value any) {
	if r.zeroIsDefault && reflect.ValueOf(value).IsZero() {
		value = nil
	}
	v.byIndex[r.index] = value
}

func (v Values) get(r *row) any {
	if r.index < len(v.byIndex) && v.byIndex[r.index] != nil {
		return v.byIndex[r.index]
	}
	return r.fallback
}
