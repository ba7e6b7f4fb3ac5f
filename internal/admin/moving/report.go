// Package moving tells whether Gantry can replace a Java broker: what the broker
// uses, what of that Gantry does not serve, and the steps of the move.
//
// [Directory] reads a store and its settings, and [Cluster] asks running brokers.
// Both feed the same rules. The package has no list of what is supported: it asks
// the code that would reject a setting, an attribute or a directory. Nothing is changed.
package moving

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A Verdict is the answer in one word. The values appear in JSON output.
type Verdict string

// The verdicts.
const (
	Yes          Verdict = "yes"          // Gantry starts on the directory and settings as they are
	AfterChanges Verdict = "afterChanges" // the steps begin with a conversion, a repair or an edit
	No           Verdict = "no"           // something in use would have to be given up
	Unknown      Verdict = "unknown"      // a broker could not be asked
)

var bestFirst = []Verdict{Yes, AfterChanges, No, Unknown}

func worse(a, b Verdict) Verdict {
	return bestFirst[max(slices.Index(bestFirst, a), slices.Index(bestFirst, b))]
}

// A Kind says what a finding means for the move. The values appear in JSON output.
type Kind string

// The kinds.
const (
	InUse      Kind = "inUse"      // Gantry serves it
	Change     Kind = "change"     // Gantry serves it after a change
	Unserved   Kind = "unserved"   // Gantry does not serve it
	Note       Kind = "note"       // it does not change the verdict
	Unanswered Kind = "unanswered" // a broker rejected a question, or was silent
)

var verdictOf = map[Kind]Verdict{Change: AfterChanges, Unserved: No, Unanswered: Unknown}

// A Finding is one fact about a broker.
type Finding struct {
	Kind    Kind     `json:"type"`
	Feature string   `json:"feature"` // a name for scripts, or that of a setting or attribute
	Detail  string   `json:"detail"`
	Names   []string `json:"names,omitempty"` // of the topics or groups concerned, sorted
}

// A Step is one thing that the operator does.
type Step struct {
	Text    string   `json:"detail"`
	Remove  []string `json:"removeSettings,omitempty"` // names
	Set     []string `json:"setSettings,omitempty"`    // name=value
	Command string   `json:"command,omitempty"`        // for a POSIX shell
}

// A Report is about one directory, or about the running brokers of one name.
type Report struct {
	Subject  string // the directory, or the brokers' name
	Findings []Finding
	Steps    []Step // of a takeover
	WayBack  string
	Live     LiveMove // empty for a directory
}

// Judge returns the worst verdict that a finding of the reports calls for.
func Judge(reports ...Report) Verdict {
	verdict := Yes
	for _, r := range reports {
		for _, f := range r.Findings {
			verdict = worse(verdict, cmp.Or(verdictOf[f.Kind], Yes))
		}
	}
	return verdict
}

// A survey collects a report, and the facts on which its steps depend.
type survey struct {
	Report
	dir, configFile string            // as the steps name them; configFile may be ""
	settings        map[string]string // of the master, if there are several brokers
	remote          bool              // the directory was not read
	stopped         bool              // no process holds the directory

	dledger, rocksDB bool
	replicated       bool
	damaged          bool
	compacted        []string // compaction topics
	keptLonger       []string // other topics that Gantry archives
	accept           []string // what the conversion has to be told to leave behind
	remove, set      []string // edits of the settings
}

// add adds a finding, unless another member of the replica group has given the same.
func (s *survey) add(kind Kind, feature, detail string, names ...string) {
	if !slices.ContainsFunc(s.Findings, func(f Finding) bool { return f.Feature == feature && f.Detail == detail }) {
		s.Findings = append(s.Findings, Finding{kind, feature, detail, slices.Sorted(slices.Values(names))})
	}
}

func (s *survey) addf(kind Kind, feature, format string, args ...any) {
	s.add(kind, feature, fmt.Sprintf(format, args...))
}

func (s *survey) has(feature string) bool {
	return slices.ContainsFunc(s.Findings, func(f Finding) bool { return f.Feature == feature })
}

func (s *survey) converts() bool { return s.dledger || s.rocksDB }

func isTrue(value string) bool { return strings.EqualFold(value, "true") }
