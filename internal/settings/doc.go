// Package settings declares what a broker.conf may say, under RocketMQ's names.
// Each setting is one row in a rows_*.go file: name, type and bounds, default,
// when it may change, and meaning. docs/reference/settings.md is generated from
// the rows by "go test ./internal/settings -update".
//
// A [Source] reads settings from a file and the command line. A [Target] sets,
// shows and changes them in the options of a store or server. A [Keeper] makes
// changes survive a restart. The parts of a broker read them from [Values].
//
// # Adding a setting
//
// A setting of the broker needs a row in rows_broker.go,
//
//	MaxWidgets = ofBroker("maxWidgets", number[int](1, 100), 8, live, "Most widgets of a topic.")
//
// and its use:
//
//	limit := settings.MaxWidgets.Of(env.Settings())
//
// A setting of a broker or its store is also named in compared.go, which says whether brokers must agree on it.
//
// A setting of the store needs a field of store.Options, where the store also
// gives its default, and a row in rows_store.go that points at the field. A
// setting of another owner needs a row, a field of the owner's options, and an
// entry in the list that the owner passes to [Bind].
package settings
