package catalog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// Wanted has the values that a user asks for. All else stays as it is. The zero value asks for nothing.
type Wanted[T Config] struct {
	stored     map[string]string // by the Word of a property
	attributes metadata.WantedAttributes
	places     map[string]bool // of both
}

// Set asks for the value of a property with this text.
func (w *Wanted[T]) Set(p *Property[T], text string) error {
	stored, err := p.Parse(text)
	if err == nil {
		err = w.claim(p.place())
	}
	if err == nil {
		w.stored[p.Word] = stored
	}
	return err
}

// SetAttribute asks for the stored form of an attribute, or with nil for its removal.
func (w *Wanted[T]) SetAttribute(name string, value *string) error {
	err := w.claim(name)
	if err == nil {
		w.attributes[name] = value
	}
	return err
}

// claim rejects a second value for one place, since either could be the one that is meant.
func (w *Wanted[T]) claim(place string) error {
	if w.places == nil {
		w.stored, w.attributes, w.places = make(map[string]string), make(metadata.WantedAttributes), make(map[string]bool)
	}
	if w.places[place] {
		return phrase.Errorf("%s is given twice; give one value", place)
	}
	w.places[place] = true
	return nil
}

// Has reports whether w asks for a value of the property with this Word.
func (w Wanted[T]) Has(word string) bool {
	_, ok := w.stored[word]
	return ok
}

// Apply is an Edit.
func (w Wanted[T]) Apply(c Copy[T]) (request T, err error) {
	k, d := KindOf[T](), draft[T]{config: c.Config, exists: c.Exists, attributes: make(metadata.WantedAttributes), wanted: w.stored}
	maps.Copy(d.attributes, w.attributes)
	for _, p := range k.Properties {
		switch stored, ok := w.stored[p.Word]; {
		case !ok:
		case p.put != nil:
			p.put(&d, stored)
		case p.field != nil:
			if _, err := fmt.Sscan(stored, p.field(&d.config)); err != nil {
				return request, fmt.Errorf("%s: %w", p.Word, err)
			}
		default:
			d.setAttribute(p.Attribute, stored)
		}
	}
	if d.err != nil {
		return request, d.err
	}
	*k.attributes(&d.config), err = k.changes(d.attributes, attributesOf(c.Config), c.Exists)
	return d.config, err
}

// Creating returns w for a name of which brokers have these copies. A copy that is missing also gets the initial
// values of the properties that w does not name, unless an existing copy has another value.
func (w Wanted[T]) Creating(copies []Copy[T]) Edit[T] {
	forNew := w
	forNew.stored = make(map[string]string)
	maps.Copy(forNew.stored, w.stored)
	for _, p := range KindOf[T]().Properties {
		if p.initial == nil || w.places[p.place()] {
			continue
		}
		stored := p.initial(w)
		if stored != "" && !slices.ContainsFunc(copies, func(c Copy[T]) bool { return c.Exists && p.Stored(c.Config) != stored }) {
			forNew.stored[p.Word] = stored
		}
	}
	return func(c Copy[T]) (T, error) {
		if c.Exists {
			return w.Apply(c)
		}
		return forNew.Apply(c)
	}
}

// Initial returns what a topic or group has if an administrator creates it and names nothing.
func (k planner[T]) Initial(name string) T {
	steps, err := k.Steps([]Copy[T]{{Config: k.Defaults(name)}}, Wanted[T]{}.Creating(nil))
	base.Assert(err == nil, "the initial values are invalid: %v", err)
	return steps[0].After
}

// Like returns the Edit that gives a new topic or group the portable settings of model, and then those of w.
func (w Wanted[T]) Like(model T) Edit[T] {
	k, all := KindOf[T](), make(metadata.WantedAttributes)
	for name, value := range attributesOf(k.Portable(model)) {
		all[name] = &value
	}
	maps.Copy(all, w.attributes)
	w.attributes, *k.attributes(&model) = all, nil
	return func(c Copy[T]) (T, error) { return w.Apply(Copy[T]{Broker: c.Broker, Config: model}) }
}

// A draft is a configuration while properties change it. config keeps its present attributes.
type draft[T Config] struct {
	exists     bool // on its broker
	config     T
	attributes metadata.WantedAttributes
	wanted     map[string]string // see Wanted.stored
	err        error             // says that two wanted values contradict each other
}

// setAttribute removes the attribute if stored is "".
func (d *draft[T]) setAttribute(name, stored string) {
	d.attributes[name] = &stored
	if stored == "" {
		d.attributes[name] = nil
	}
}
