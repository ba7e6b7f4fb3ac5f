// Package statefile has the table of the files in a store's directory config, which hold the state
// outside the log, and the one way to load and save them. The broker and the tools decide by a
// file's Row what they do with it.
package statefile

import (
	"path"
	"path/filepath"
	"strings"
)

// Dir is the directory of the files, below that of the store.
const Dir = "config"

// A Row describes one file.
type Row struct {
	Name    string // a * stands for a time
	Opaque  bool   // it is no JSON
	MaxSize int64  // of what Bytes and Read accept; 0 means 1 MiB
	Secret  bool   // only its owner may read the file, also in a repaired store
	// Checksum says that File.Save adds one; see javajson.AddChecksum. It is for every JSON file that decides
	// about messages or access to them, unless the file has a checksum of its own.
	Checksum bool
	By       Author
	Method   Method // empty if File.Save does not write the file

	Slave       Slave
	Compared    Compared
	Backup      Backup
	Spread      bool // a spread gives a new broker what it lacks of it
	Reconverted bool // a conversion does not copy it, because it names positions in the old log

	Damage Damage
	// Text is the fix for corruption that Stops a broker, and otherwise the effect that is logged.
	// BakText is logged if the .bak stands in. Both may be empty where the general words are enough.
	Text, BakText string
}

// An Author is who changes a file.
type Author string

const (
	Administrators Author = "administrators"
	Clients        Author = "clients"
	Everybody      Author = "administrators and clients"
	Broker         Author = "the broker"
	Store          Author = "the store"
	Restore        Author = "a restore"
	Java           Author = "only RocketMQ"
)

// A Method is how a file is replaced.
type Method string

const (
	Rotated Method = "the old one becomes the `.bak`" // see javajson.Save
	Atomic  Method = "by one rename"
	Doubled Method = "by one rename, then the `.bak` likewise"
)

// Slave says how a slave gets the content of a file.
type Slave string

const (
	Copied      Slave = "copies it" // package roles has a kind for it
	AtJoining   Slave = "copies it when it joins"
	Rebuilt     Slave = "rebuilds it from the log"
	FromClients Slave = "gets it from clients"
	Own         Slave = "has its own"
)

// Compared says what the comparison of brokers in admin/compare does with a file.
type Compared string

const (
	// Named is for what clients expect of every broker. The comparison names what only some have of it.
	Named Compared = "names what only some brokers have"
	// Local is for a file about one broker's own messages, clients or replicas.
	Local Compared = "leaves it out"
)

// Backup says what a backup does with a file. It also takes the files that have no row.
type Backup string

const (
	Taken Backup = "takes it"
	// A Definition may be newer than the log. A newer table of offsets or removals would skip messages.
	Definition Backup = "takes it; a later one may replace a lost one"
	// Left is for a file that is derived anew, or belongs to one member of a replica group.
	Left Backup = "leaves it"
)

// Damage says what follows if a file exists, and neither it nor a .bak can be used.
type Damage string

const (
	Stops    Damage = "the broker does not start"
	Alarms   Damage = "an error is logged"
	Warns    Damage = "a warning is logged"
	Returned Damage = "its reader decides" // the reader gets an error, also if the .bak stands in
	Unread   Damage = "none; the content is not read"
)

// All has every row.
var All []*Row

func add(r Row) *Row {
	All = append(All, &r)
	return &r
}

// Of returns the row of a file by its name in Dir. Without one, the result has no Name.
func Of(name string) Row {
	for _, r := range All {
		if matches, _ := path.Match(r.Name, name); matches {
			return *r
		}
	}
	return Row{Opaque: path.Ext(name) != ".json"}
}

// IsSecret reports whether a slash-separated path below a store has passwords or rights. Besides
// the files of the rows, that is true of their leftovers and of RocketMQ's databases of the same names.
func IsSecret(rel string) bool {
	for _, r := range All {
		if r.Secret && strings.HasPrefix(rel, strings.TrimSuffix(r.Rel(), ".json")) {
			return true
		}
	}
	return false
}

// Rel returns the slash-separated path of the file below a store.
func (r *Row) Rel() string { return Dir + "/" + r.Name }

// PathIn returns the path of the file in the store whose directory is dir.
func (r *Row) PathIn(dir string) string { return filepath.Join(dir, Dir, r.Name) }
