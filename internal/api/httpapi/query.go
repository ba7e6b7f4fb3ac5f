package httpapi

import (
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/human"
)

// repeatable are the parameters that a request may have several times.
var repeatable = []string{"key", "property", "header", "receipt"}

// parseQuery rejects a parameter that is not known, because a misspelt delay or filter would silently have no effect.
func parseQuery(raw string, known []string) (url.Values, error) {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return nil, bad("query", "%v; write special characters as %%XX", err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		switch values := query[name]; {
		case len(known) == 0:
			return nil, bad("query", "there is no parameter %.100q here, nor any other", name)
		case slices.Equal(known, []string{"cluster"}) && name != "cluster":
			return nil, bad("query", `there is no parameter %.100q here; properties go into the body of a PUT, as in {"queues": 4}`, name)
		case !slices.Contains(known, name):
			return nil, bad("query", "there is no parameter %.100q here, only %s", name, strings.Join(known, ", "))
		case len(values) > 1 && !slices.Contains(repeatable, name):
			return nil, bad(name, "give it only once")
		case slices.ContainsFunc(values, func(v string) bool { return !utf8.ValidString(v) }):
			return nil, bad(name, "it is not UTF-8")
		}
	}
	return query, nil
}

func parseDuration(name, text string) (time.Duration, error) {
	d, err := human.ParseDuration(text)
	if err != nil {
		return 0, bad(name, "%.100q is not a duration; write 500ms, 30s, 5m, 2h or 1d", text)
	}
	return d, nil
}

// duration returns the value of a parameter, or otherwise if it is absent.
func (r *request) duration(name string, otherwise time.Duration) (time.Duration, error) {
	if !r.query.Has(name) {
		return otherwise, nil
	}
	return parseDuration(name, r.query.Get(name))
}

// checkInvisibleTime checks for how long a parameter asks to hide messages.
func checkInvisibleTime(name string, d, least, most time.Duration) error {
	if d < least || d > most {
		return badAs(gateway.IllegalInvisibleTime, name, "write a duration from %s to %s", human.Duration(least), human.Duration(most))
	}
	return nil
}

// deliveryTime returns the time that a delay or a date asks for, or zero for at once.
func deliveryTime(delay, date string) (time.Time, error) {
	switch {
	case delay != "" && date != "":
		return time.Time{}, bad("delay", "give either delay or deliverAt")
	case delay != "":
		d, err := parseDuration("delay", delay)
		if d == 0 {
			return time.Time{}, err
		}
		return time.Now().Add(d), nil
	case date == "":
		return time.Time{}, nil
	}
	at, err := time.Parse(time.RFC3339, date)
	if err != nil {
		return at, bad("deliverAt", "%.100q is not a time such as 2030-01-31T08:00:00Z; in a URL, write + as %%2B", date)
	}
	return at, nil
}

// labels returns what the parameters and the headers of a send say about its messages.
func (r *request) labels() (l *gateway.Labels, err error) {
	query, in := r.query, r.in
	l = &gateway.Labels{Tag: query.Get("tag"), Keys: query["key"], Group: query.Get("messageGroup"), Properties: make(map[string]string)}
	for _, property := range query["property"] {
		name, value, ok := strings.Cut(property, "=")
		if _, isTwice := l.Properties[name]; !ok || isTwice {
			return nil, bad("property", "%.100q: write property=NAME=VALUE, once for each name", property)
		}
		l.Properties[name] = value
	}
	if err := keepHeaders(l.Properties, query["header"], in); err != nil {
		return nil, err
	}
	keepTraceContext(l.Properties, in)
	if query.Has(groupHeaderParam) {
		if query.Has("messageGroup") {
			return nil, bad(groupHeaderParam, "give either messageGroup or messageGroupHeader")
		}
		if l.Group, err = r.namedHeader(groupHeaderParam, "it is handled as if the URL did not have that parameter"); err != nil {
			return nil, err
		}
	}
	return l, setDelay(l, query.Get("delay"), query.Get("deliverAt"))
}

// setDelay makes labels ask for a delay or a date. Both may be "".
func setDelay(l *gateway.Labels, delay, date string) (err error) {
	l.DeliverAt, err = deliveryTime(delay, date)
	l.HasZeroDelay = delay != "" && l.DeliverAt.IsZero()
	return err
}
