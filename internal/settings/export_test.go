package settings

import (
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

// DeclareMaxWidgets adds, until the test ends, the row that the package comment shows.
// The test must not be parallel.
func DeclareMaxWidgets(t *testing.T) BrokerSetting[int] {
	before := table[Broker]
	t.Cleanup(func() { table[Broker] = before })
	return ofBroker("maxWidgets", number[int](1, 100), 8, live, "Most widgets of a topic.")
}

// ValuesOf returns the snapshot that a broker takes of config, a *broker.Config.
func ValuesOf(config any) *Values {
	return Binding[any](func(c *any) []Field { return bindings[Broker](*c) }).Values(&config)
}

var ReferencePage = referencePage

// Defaults returns the defaults that the reference page gives for the stored settings of owner.
func Defaults(owner Owner) (defaults remoting.Fields) {
	for _, r := range table[owner] {
		if r.stored() {
			defaults.Set(r.name, r.show(r.fallback))
		}
	}
	return defaults
}
