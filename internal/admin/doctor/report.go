package doctor

import (
	"cmp"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/base"
)

// A Cause names a diagnosis. Scripts and alerts compare it.
type Cause string

// A Severity says how urgent a finding is.
type Severity string

const (
	// Critical means that messages are being lost, held up or rejected, or soon will be.
	Critical Severity = "critical"
	Warning  Severity = "warning"
	// Note is a state that is a fault in one cluster and meant in another, without evidence of a mistake.
	Note Severity = "note"
)

// A Finding is one cause at one place.
type Finding struct {
	Cause    Cause    `json:"cause"`
	Severity Severity `json:"severity"`
	// What it concerns. Group is a group of consumers.
	Broker string `json:"brokerName,omitempty"`
	Topic  string `json:"topic,omitempty"`
	Group  string `json:"group,omitempty"`
	// Machine is the host of the one process of "gantry serve --cluster" that it concerns.
	Machine string `json:"machine,omitempty"`
	// Explains has the causes that follow from this one, and so have no finding of their own.
	Explains []Cause `json:"explains,omitempty"`

	Summary  Text   `json:"summary"`
	Evidence []Text `json:"evidence"`
	Harm     Text   `json:"harm"`
	Remedy   Text   `json:"remedy"`
	// Commands carry out the Remedy, or confirm one that only the application can. They are quoted
	// for a POSIX shell.
	Commands []string `json:"commands"`
	// Actions are the parts of the Remedy that the console can carry out, the gentlest first.
	Actions []Action `json:"actions,omitempty"`
	// Due is when the harm is expected to begin, in ms since 1970; 0: no such time is known.
	Due int64 `json:"dueTimestamp,omitempty"`

	others []string // topics besides Topic of which it tells
	// A finding about a server concerns only the topics that it affects, and the groups whose clients it names.
	affects func(topic string) bool
	groups  []string
	// among has the groups of a finding that sums up many. Such a finding concerns nothing else.
	among  map[string]bool
	losses []base.Incident // see Losses
	rank   rank

	// The rest is for mergeByMachine.
	at              []string // the addresses or hosts of the servers that it is about
	isRoot          bool     // it is a trouble of those machines, which explains their symptoms
	isIndirect      bool     // it may also follow from the trouble of another machine
	offersPromotion bool     // its fix is for the loss of a whole site, so it stays a finding of its own
}

// A rank orders the findings of one severity, so that those about servers and running groups come first.
type rank int

const (
	ofUnused rank = 1 + iota
	ofManyUnused
)

// Reveals returns the topics whose names, messages or state the finding tells of.
func (f Finding) Reveals() []string {
	return only(append([]string{f.Topic}, f.others...), func(topic string) bool { return topic != "" })
}

// Unchecked says why some causes could not be ruled out.
type Unchecked struct {
	Causes []Cause `json:"unchecked"`
	Broker string  `json:"brokerName,omitempty"`
	Reason Text    `json:"reason"`
	// Failed is true if a server rejected or did not respond, and false if it has no way to tell.
	Failed bool `json:"failed"`
}

// A Report is the result of an examination.
type Report struct {
	Findings  []Finding // the critical ones first
	Notes     []Finding // of the severity Note; they are no alarms
	Unchecked []Unchecked
	// Elsewhere has the causes of the findings that Narrow has left out.
	Elsewhere []Cause
	// LagGaps are the brokers that make the lag of a group, or of all, incomplete.
	LagGaps lags.Gaps

	// What was examined. Groups has the topics of each.
	Brokers int
	Topics  []string
	Groups  map[string][]string

	At           time.Time
	Took, Waited time.Duration // Waited is the idle part of Took
}

// Touches reports whether a finding concerns a group or a topic; one of them is "". A finding about a
// whole group, or about its retries, concerns the group's topics, and one about a topic concerns its
// groups. A finding about a server concerns the topics that it affects, and their groups.
func (r *Report) Touches(f Finding, group, topic string) bool {
	if f.among != nil {
		return f.among[group]
	}
	tellsOf := func(topic string) bool {
		return f.Topic == topic || slices.Contains(f.others, topic) || f.affects != nil && f.affects(topic)
	}
	if group == "" {
		return topic != "" && (tellsOf(topic) || (f.Topic == "" || admin.IsOfGroup(f.Topic)) && slices.Contains(r.Groups[f.Group], topic))
	}
	topics, known := r.Groups[group]
	switch {
	case f.Group == group || slices.Contains(f.groups, group):
		return true
	case f.Group != "":
		return false
	}
	// A group that has no topics yet may be on the very broker that is away, or be the client that is rejected.
	return slices.ContainsFunc(topics, tellsOf) || (!known || len(topics) == 0) && f.Topic == "" && f.affects != nil && (f.Cause == VanishedBroker || f.affects(""))
}

// Narrow keeps only what concerns this group and this topic; "" stands for all. It fails for a name
// that is unknown, which would otherwise look healthy.
func (r *Report) Narrow(group, topic string) error {
	concerns := func(f Finding) bool {
		return (group == "" || r.Touches(f, group, "")) && (topic == "" || r.Touches(f, "", topic))
	}
	for _, f := range only(r.Findings, func(f Finding) bool { return !concerns(f) }) {
		if !slices.Contains(r.Elsewhere, f.Cause) {
			r.Elsewhere = append(r.Elsewhere, f.Cause)
		}
	}
	r.Findings, r.Notes = only(r.Findings, concerns), only(r.Notes, concerns)
	_, known := r.Groups[group]
	switch {
	case len(r.Findings)+len(r.Notes) > 0 || slices.ContainsFunc(r.Unchecked, func(u Unchecked) bool { return u.Failed }):
	case group != "" && !known:
		return admin.NotFoundf("group %q does not exist", group)
	case topic != "" && !slices.Contains(r.Topics, topic):
		return admin.NotFoundf("topic %q does not exist", topic)
	}
	return nil
}

// maxLines bounds the evidence and the commands of a finding.
const maxLines = 8

// housekeeping are the faults of a server that neither hold up nor lose messages. Any other finding
// about a server affects all topics of its broker, or of the cluster, unless it says which.
var housekeeping = []Cause{OpenPorts, AsyncFlush, BackupBehind, BackupDamaged, BackupHeld, LogHeld, StandbyBehind, StandbyLearners, SiteMajority, SiteMissing}

// found returns the findings and the notes so far.
func (e *exam) found() []Finding {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.report.Findings
}

// add reports a finding of the running diagnosis.
func (e *exam) add(f Finding) {
	f.Cause = e.cause
	if f.at == nil {
		f.at = e.subject
	}
	isDistant := f.Cause == CertificateExpires && f.Severity != Critical
	if f.affects == nil && f.Topic+f.Group == "" && !slices.Contains(housekeeping, f.Cause) && !isDistant {
		topics := e.leader(f.Broker).topics // nil if it has not told them
		f.affects = func(topic string) bool { return topics == nil || topics[topic].TopicName != "" }
	}
	if more := len(f.Evidence) - maxLines; more > 1 {
		f.Evidence = append(f.Evidence[:maxLines:maxLines], textf("%d more lines are left out.", more))
	}
	if more := len(f.Commands) - maxLines; more > 0 {
		f.Evidence = append(f.Evidence, textf("%d more commands are left out. The next examination has them, when you have run these.", more))
	}
	f.Commands = slices.Clone(f.Commands[:min(len(f.Commands), maxLines)])
	f.Actions = f.Actions[:min(len(f.Actions), maxLines)]
	e.mu.Lock()
	defer e.mu.Unlock()
	e.report.Findings = append(e.report.Findings, f)
}

// cannotTell records that a broker, or the cluster if broker is "", has no way to tell about causes.
func (e *exam) cannotTell(broker string, reason Text, causes ...Cause) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.report.Unchecked = append(e.report.Unchecked, Unchecked{Causes: causes, Broker: broker, Reason: reason})
}

// failed reports whether there is an error, and records that it has kept causes from being checked.
func (e *exam) failed(err error, broker string, causes ...Cause) bool {
	if err == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.report.Unchecked = append(e.report.Unchecked, Unchecked{causes, broker, textf("A request has failed: %s", err.Error()), true})
	return true
}

// finish drops the skipped causes, and sorts the rest.
func (r *Report) finish(skip []Cause) {
	wanted, order := func(c Cause) bool { return !slices.Contains(skip, c) }, Causes()
	r.Findings = only(r.Findings, func(f Finding) bool { return wanted(f.Cause) })
	slices.SortStableFunc(r.Findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.Severity, b.Severity), cmp.Compare(a.rank, b.rank), cmp.Compare(slices.Index(order, a.Cause), slices.Index(order, b.Cause)),
			cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Broker, b.Broker))
	})
	r.Notes = only(r.Findings, func(f Finding) bool { return f.Severity == Note })
	r.Findings = only(r.Findings, func(f Finding) bool { return f.Severity != Note })
	var merged []Unchecked
	for _, u := range r.Unchecked {
		i := slices.IndexFunc(merged, func(o Unchecked) bool { return o.Broker == u.Broker && o.Reason.String() == u.Reason.String() })
		if i < 0 {
			i, merged = len(merged), append(merged, u)
		}
		both := slices.Concat(merged[i].Causes, u.Causes)
		merged[i].Causes = only(order, func(c Cause) bool { return wanted(c) && slices.Contains(both, c) })
	}
	r.Unchecked = only(merged, func(u Unchecked) bool { return len(u.Causes) > 0 })
	slices.SortStableFunc(r.Unchecked, func(a, b Unchecked) int { return cmp.Compare(a.Broker, b.Broker) })
}
