package settings

import "github.com/gantrymq/gantry/remoting"

// These functions are for the tests of package broker that hold the rows against real servers.
// In this package, such tests would make go test compile the whole broker a second time.

// DeclareMaxWidgets adds the row that the package comment shows, until remove is called.
// Nothing else may use the settings meanwhile.
func DeclareMaxWidgets() (row *BrokerSetting[int], remove func()) {
	before := table[Broker]
	return ofBroker("maxWidgets", number[int](1, 100), 8, live, "Most widgets of a topic."), func() { table[Broker] = before }
}

// ValuesOf returns the snapshot that a broker takes of config, a *broker.Config.
func ValuesOf(config any) *Values {
	return Binding[any](func(c *any) []Field { return bindings[Broker](*c) }).Values(&config)
}

// Defaults returns the defaults that the reference page gives for the stored settings of owner.
func Defaults(owner Owner) (defaults remoting.Fields) {
	for _, r := range table[owner] {
		if r.stored() {
			defaults.Set(r.name, r.show(r.fallback))
		}
	}
	return defaults
}
