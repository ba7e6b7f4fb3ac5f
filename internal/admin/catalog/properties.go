// Package catalog has the topics and groups of a cluster: their properties, the copies that the brokers
// have of them, and the plans that change them.
//
// A property is one row of [TopicKind] or [GroupKind]. Every change goes through [Operations.Plan], which finds its
// harms. [Holdings] are all that one broker has, and an [Extension] brings topics to further brokers.
package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// A Config is the configuration of a topic or of a group.
type Config interface {
	remoting.TopicConfig | remoting.GroupConfig
}

// A Property is one thing that an administrator chooses for a topic or group. The flag of create and
// update, the key of apply and of its export, the field of the console's form, the line of describe
// and the row of the reference all come from it.
//
// A value has two forms. Its text is what users type and read, such as "7d". Its stored form is
// what RocketMQ has in the attribute or field, such as "168"; "" stands for no attribute.
type Property[T Config] struct {
	Word  string // the name for users
	Short string // the flag's letter, if it has one
	// Attribute is the attribute that holds the value. A property without one has field, or get and put.
	Attribute string
	// OldName is a second name, mostly RocketMQ's, that files and the console's scripts rely on.
	OldName     string
	Label, Help phrase.Phrase
	Value
	// Risk tells the reference when harm finds something.
	Risk            string
	NoFlag, NoField bool // the commands, or the console's form, leave it out

	listed listing
	unit   string // what a rate counts; the rates of brokers add up

	field    func(*T) any                     // returns a pointer to a number, boolean or string
	get      func(*T) string                  // returns the stored form, instead of Attribute or field
	put      func(d *draft[T], stored string) // sets it likewise
	describe func(*T) string                  // replaces the text in the output of the commands
	// initial returns the stored form that a new topic or group gets unless the user names the property, or "" for that of Defaults.
	initial func(Wanted[T]) string
	// harm records what a change of the property would cost. It is called for every change on every broker.
	harm func(*weighing[T])
}

// plainField returns the property of a rare field of RocketMQ's, which only apply sets.
func plainField[T Config](name string, v Value, field func(*T) any) *Property[T] {
	return &Property[T]{Word: name, Value: v, NoFlag: true, NoField: true, Help: phrase.Of("RocketMQ's field of this name"), field: field}
}

// A listing says when the commands print a property.
type listing int

const (
	listedIfSet         listing = iota // unless it has its default; JSON always has it
	listedAlways                       // also with its default
	listedAsAttribute                  // by its Attribute and stored form, if the attribute exists
	listedWithAttribute                // by its Word, if its Attribute exists; another property shows its other values
	listedNever                        // another property shows it
)

// A Kind is topics or groups, with the table of their properties.
type Kind[T Config] struct {
	Operations[T]

	Noun       string
	Properties []*Property[T]
	Valid      func(name string) error
	Defaults   func(name string) T

	// Names returns the names that are not the brokers' own, and Copies what each broker has of one.
	Names  func(context.Context, *admin.Admin) ([]string, error)
	Copies func(ctx context.Context, a *admin.Admin, name string) ([]Copy[T], error)
	// TableAt returns all that the broker at addr has, and configAt one of them.
	TableAt  func(a *admin.Admin, ctx context.Context, addr string) (map[string]T, error)
	configAt func(a *admin.Admin, ctx context.Context, addr, name string) (T, bool, error)
	// Write sends the request of a step, and does not read it back. If the step has to wait for a lead
	// time, finish is not nil, and completes it. That time runs from Write, so the waits of several steps overlap.
	Write func(context.Context, *admin.Admin, Revision[T]) (finish func() error, err error)
	// writeList sends the requests of several steps as one, and afterList does the rest of Write for one of them.
	writeList func(a *admin.Admin, ctx context.Context, addr string, requests []T) error
	afterList func(context.Context, *admin.Admin, Revision[T]) error

	name       func(*T) string
	attributes func(*T) *map[string]string
	changes    func(w metadata.WantedAttributes, current map[string]string, exists bool) (map[string]string, error)
	// Portable returns a configuration without what must not be sent to another broker.
	Portable func(T) T

	harm   func(*weighing[T])                                  // of the attributes that have no property
	review func(context.Context, *admin.Admin, *Plan[T]) error // of all brokers together; it may be nil
}

// KindOf returns TopicKind or GroupKind.
func KindOf[T Config]() *Kind[T] {
	if k, ok := any(TopicKind).(*Kind[T]); ok {
		return k
	}
	return any(GroupKind).(*Kind[T])
}

// Property returns the first property with this Word or OldName, or nil.
func (k *Kind[T]) Property(name string) *Property[T] {
	i := slices.IndexFunc(k.Properties, func(p *Property[T]) bool { return name != "" && (p.Word == name || p.OldName == name) })
	if i < 0 {
		return nil
	}
	return k.Properties[i]
}

// AttributesOf returns a copy of the attributes, without those for whose property omit is true. It
// also omits archive.id, which a broker sets by itself at any time.
func (k *Kind[T]) AttributesOf(config T, omit func(*Property[T]) bool) map[string]string {
	attributes := maps.Clone(*k.attributes(&config))
	delete(attributes, metadata.AttrArchiveID)
	for _, p := range k.Properties {
		if omit(p) {
			delete(attributes, p.Attribute)
		}
	}
	return attributes
}

// Stored returns the stored form of the value that a configuration has.
func (p *Property[T]) Stored(config T) string {
	switch {
	case p.get != nil:
		return p.get(&config)
	case p.field != nil:
		return fmt.Sprint(reflect.ValueOf(p.field(&config)).Elem())
	}
	return attributesOf(config)[p.Attribute]
}

// Text returns the value that a configuration has, as a user would type it.
func (p *Property[T]) Text(config T) string { return p.Show(p.Stored(config)) }

// Default returns the text of the value in Kind.Defaults.
func (p *Property[T]) Default() string { return p.Text(KindOf[T]().Defaults("")) }

// Initial returns the text of the value that a topic or group has if an administrator creates it and names nothing.
func (p *Property[T]) Initial() string { return p.Text(KindOf[T]().Initial("")) }

// attributesOf returns the attributes of a configuration, which must not be changed.
func attributesOf[T Config](config T) map[string]string {
	if t, ok := any(config).(remoting.TopicConfig); ok {
		return t.Attributes
	}
	return any(config).(remoting.GroupConfig).Attributes
}

// place names where the value is stored. Two properties with the same place exclude each other.
func (p *Property[T]) place() string { return cmp.Or(p.Attribute, p.OldName, p.Word) }

// isShownByAnother reports whether another property says all about the value that a configuration has.
func (p *Property[T]) isShownByAnother(config T) bool {
	return p.listed == listedNever || p.listed == listedWithAttribute && attributesOf(config)[p.Attribute] == ""
}

// IsRate reports whether the property is a limit per second. The rates of brokers add up.
func (p *Property[T]) IsRate() bool { return p.unit != "" }

// MayLose reports whether a broker that lacks the property's value may lose or reorder messages.
func (p *Property[T]) MayLose() bool { return !slices.Contains(losesNothing, p.Word) }

// losesNothing has the properties that only decide how fast, how often or from which replica a group gets its
// messages, or which requests are rejected. Any other property, and an unknown attribute, may keep or order messages.
var losesNothing = []string{
	"retries", "retry-delays", "retry-policy", "paused", "rate", "send-rate", "send-bytes", "broadcast", "consumeFromMinEnable",
	"consumeTimeoutMinute", "brokerId", "whichBrokerWhenConsumeSlowly", "notifyConsumerIdsChangedEnable", "groupSysFlag",
}
