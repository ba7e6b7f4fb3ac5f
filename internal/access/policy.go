package access

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// The types here are those of acls.json, with RocketMQ's names and numbers.

// How a resource matches names.
const (
	anyName = iota + 1
	literal
	prefixed
)

// Types of policies, in the order in which they are asked, and decisions.
const (
	customPolicy, defaultPolicy = 1, 2
	allow, deny                 = 1, 2
)

// An enum has the names of numbers that begin at 1.
type enum []string

var (
	kindNames     = enum{1: "Any", "Cluster", "Namespace", "Topic", "Group"}
	actionNames   = enum{1: "All", "Any", "Pub", "Sub", "Create", "Update", "Delete", "Get", "List"}
	policyNames   = enum{1: "Custom", "Default"}
	decisionNames = enum{1: "Allow", "Deny"}
)

// number returns 0 for an unknown name.
func (e enum) number(name string) int {
	return max(0, slices.IndexFunc(e, func(s string) bool { return strings.EqualFold(s, strings.TrimSpace(name)) }))
}

func (e enum) has(number int) bool { return number > 0 && number < len(e) }

// A sentence is an error in RocketMQ's words.
type sentence string

func (s sentence) Error() string { return string(s) }

type entry struct {
	Actions     []int `json:"actions"`
	Decision    int   `json:"decision"`
	Environment struct {
		SourceIPs []string `json:"sourceIps"`
	} `json:"environment,omitzero"`
	Resource resource `json:"resource"`

	// Set by compile.
	actions  Action
	networks []netip.Prefix
}

// compile validates an entry and prepares it for matching.
func (e *entry) compile() error {
	if err := e.Resource.validate(); err != nil {
		return err
	}
	for _, a := range e.Actions {
		if !actionNames.has(a) {
			return sentence("The actions has an unknown name. Known are All, Pub, Sub, Create, Update, Delete, Get and List.")
		}
		e.actions |= 1 << a
	}
	switch {
	case e.actions == 0:
		return sentence("The actions is empty.")
	case e.actions&anyAction != 0:
		return sentence("The actions can not be Any.")
	case !decisionNames.has(e.Decision):
		return sentence("The decision is null or illegal.")
	}
	for _, text := range e.Environment.SourceIPs {
		network, _ := netip.ParsePrefix(text) // invalid for a single address
		if addr, err := netip.ParseAddr(text); err == nil {
			network = netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen())
		}
		if !network.IsValid() {
			return sentence("The source ip is invalid.")
		}
		e.networks = append(e.networks, network)
	}
	return nil
}

func (e *entry) matches(n Need, from netip.Addr) bool {
	n.explicit = n.explicit && e.Decision == allow // a wildcard that denies covers every name
	return e.actions&(allActions|n.actions) != 0 && e.Resource.matches(n) && e.appliesFrom(from)
}

// appliesFrom reports whether the entry holds for a client at an address. A client whose address
// is unknown may be anywhere, so every entry that denies holds for it, and none that needs an address allows.
func (e *entry) appliesFrom(from netip.Addr) bool {
	return len(e.networks) == 0 || !from.IsValid() && e.Decision != allow ||
		slices.ContainsFunc(e.networks, func(p netip.Prefix) bool { return p.Contains(from) })
}

// beats reports whether e is more precise than other, or denies what that allows.
func (e *entry) beats(other *entry) bool {
	return cmp.Or(e.Resource.precision()-other.Resource.precision(), e.Decision-other.Decision) > 0
}

// coversCluster reports whether an entry concerns the administration of the cluster.
func coversCluster(e entry) bool { return e.Resource.Kind == anyKind || e.Resource.Kind == clusterKind }

// policies are the entries of a user by type of policy. Snapshots share the slices.
type policies [defaultPolicy + 1][]entry

func (p *policies) refusal(who *principal, n Need, from netip.Addr) string {
	why := "no matched policies"
	if e := p.deciding(n, from); e != nil && e.Decision == allow {
		return ""
	} else if e != nil {
		why = "the decision is deny"
	}
	source := from.String()
	if !from.IsValid() {
		source = "an unknown address"
	}
	return fmt.Sprintf("User:%s has no permission to access %s:%s from %s, %s.", who.name, kindNames[n.kind], n.shownName(), source, why)
}

func (p *policies) denies(n Need, from netip.Addr) bool {
	e := p.deciding(n, from)
	return e != nil && e.Decision != allow
}

func (p *policies) deniesSomeTopic(from netip.Addr) bool {
	return slices.ContainsFunc(p.entries(), func(e entry) bool {
		isAboutTopics := e.Resource.Kind == topicKind || e.Resource.Kind == anyKind
		return e.Decision != allow && isAboutTopics && e.actions&(allActions|Sub) != 0 && e.appliesFrom(from)
	})
}

func (p *policies) names(n Need, from netip.Addr) bool {
	e := p.deciding(n, from)
	return e != nil && e.Resource.Pattern == literal
}

// deciding returns the best match of the first policy that has one, or nil.
func (p *policies) deciding(n Need, from netip.Addr) (best *entry) {
	for _, entries := range p {
		for i := range entries {
			if e := &entries[i]; e.matches(n, from) && (best == nil || e.beats(best)) {
				best = e
			}
		}
		if best != nil {
			break
		}
	}
	return best
}

var errPolicyType = sentence("The policy type must be Custom or Default.")

// add validates entries and appends them to a policy. Java stores a user's first policies as
// they were sent, so a resource may have several entries. All count: a lost Deny would grant rights.
func (p *policies) add(typ int, entries ...entry) error {
	if !policyNames.has(typ) {
		return errPolicyType
	}
	next := slices.Clone(p[typ])
	for _, e := range entries {
		if err := e.compile(); err != nil {
			return err
		}
		next = append(next, e)
	}
	p[typ] = next
	return nil
}

// put is add, except that each entry replaces the earlier ones for its resource.
func (p *policies) put(typ int, entries ...entry) error {
	if err := p.add(typ, entries...); err != nil {
		return err
	}
	all, newest := p[typ], make(map[resource]entry)
	for _, e := range all[len(all)-len(entries):] {
		newest[e.Resource] = e
	}
	placed := make(map[resource]bool)
	p[typ] = nil
	for _, e := range all {
		if replacement, ok := newest[e.Resource]; !ok {
			p[typ] = append(p[typ], e)
		} else if !placed[e.Resource] {
			p[typ], placed[e.Resource] = append(p[typ], replacement), true
		}
	}
	return nil
}

func (p *policies) entries() []entry { return slices.Concat(p[:]...) }
