package machines

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/machinewire"
)

// A Kind is one cause for which a machine does not work as it should.
type Kind int

const (
	Down        Kind = iota // none of its ports responds to anybody
	Stopping                // it has been told to stop
	OneWithTLS              // it differs from the others in whether it uses TLS
	Certificate             // others reject its certificate
	Distrust                // it rejects a certificate that others accept
	Password                // its servers and the others' reject each other's user or password
	List                    // it was given another list of machines
	ClosedPort              // it responds, but somebody cannot reach one of its ports
	CutOff                  // it responds, but cannot reach machines that the others reach
	CannotStore             // its store takes no messages, as on a full disk
	FullWitness             // it is a witness with a full disk, so its controller cannot vote
	Waits                   // it has not been ready yet
)

// A Trouble is one cause. It has several Hosts if all machines have the same fault, or if nothing tells which
// of some machines that disagree is the odd one.
type Trouble struct {
	Kind      Kind
	Hosts     []string
	Sightings []Sighting // the failures that show it
	Detail    string     // what the machine says, for CannotStore and Waits
	// MayBeMeant says that a port for clients is closed on all machines, as it is where no client uses it.
	MayBeMeant bool
}

// Impairs reports whether the trouble keeps the machine's servers from working with the others.
func (t Trouble) Impairs() bool {
	if t.Kind == ClosedPort {
		return t.Has(func(s Sighting) bool { return !s.Kind.IsForClients() })
	}
	return t.Kind != Waits
}

// Has reports whether one of the sightings is as wanted.
func (t Trouble) Has(wanted func(Sighting) bool) bool {
	return slices.ContainsFunc(t.Sightings, wanted)
}

// IsSilent reports whether connections to a machine that is Down get no response at all, and not a rejection.
func (t Trouble) IsSilent() bool {
	return t.Has(hasFault(machinewire.Silent))
}

// Ports names the ports of the sightings, as in "9878 (controller)".
func (t Trouble) Ports() string {
	return strings.Join(distinct(t.Sightings, func(s Sighting) string {
		_, port, _ := net.SplitHostPort(s.Addr) // it has been dialled
		return fmt.Sprintf("%s (%s)", port, s.Kind)
	}), ", ")
}

// String describes the trouble in a few words, for the row of one of its machines.
func (t Trouble) String() string {
	switch t.Kind {
	case Down:
		if t.IsSilent() {
			return "it does not respond"
		}
		return "it is not running"
	case Stopping:
		return "it is stopping"
	case OneWithTLS:
		return "it and other machines disagree on whether to use TLS"
	case Certificate:
		return "its certificate is rejected"
	case Distrust:
		return "it does not trust the certificate of another machine"
	case Password:
		return "it and other machines reject each other's password"
	case List:
		return "it and other machines have different lists in --cluster"
	case ClosedPort:
		return "port " + t.Ports() + " is closed"
	case CutOff:
		return "it cannot reach other machines"
	case CannotStore:
		return "it cannot store messages: " + t.Detail
	case FullWitness:
		return "its disk is full"
	}
	return "it waits for " + t.Detail
}

func hasFault(faults ...machinewire.Fault) func(Sighting) bool {
	return func(s Sighting) bool { return slices.Contains(faults, s.Fault) }
}

func isOfMachines(s Sighting) bool { return s.From != Here }

// distinct returns the sorted words of sightings, each once.
func distinct(sightings []Sighting, word func(Sighting) string) (words []string) {
	for _, s := range sightings {
		words = append(words, word(s))
	}
	slices.Sort(words)
	return slices.Compact(words)
}

// judge finds the troubles.
func (s *Survey) judge() {
	s.addDisagreement(List, append(only(s.sightings(), hasFault(machinewire.OtherList)), s.compareLists()...))
	s.dropMistypedMachines()
	s.findDown()
	s.addDisagreement(OneWithTLS, only(s.sightings(), hasFault(machinewire.OneWithoutTLS)))
	s.findCertificates()
	s.addDisagreement(Password, only(s.sightings(), s.isOfWrongPassword))
	s.findClosedPorts()
	for _, m := range only(s.Machines, func(m *Machine) bool { return m.Told != nil && !m.Told.IsStopping }) {
		if m.Told.CannotStore != "" {
			s.Troubles = append(s.Troubles, Trouble{Kind: CannotStore, Hosts: []string{m.Host}, Detail: m.Told.CannotStore})
		}
		if m.Told.IsFullWitness {
			s.Troubles = append(s.Troubles, Trouble{Kind: FullWitness, Hosts: []string{m.Host}})
		}
		if m.Told.WaitsFor != "" {
			s.Troubles = append(s.Troubles, Trouble{Kind: Waits, Hosts: []string{m.Host}, Detail: m.Told.WaitsFor})
		}
	}
	slices.SortStableFunc(s.Troubles, func(a, b Trouble) int { return cmp.Compare(a.Kind, b.Kind) })
}

// sightings returns those of all machines but the ones that are down or stopping, at which anything may fail.
func (s *Survey) sightings() (all []Sighting) {
	for _, m := range s.Machines {
		all = append(all, m.Sightings...)
	}
	return only(all, func(x Sighting) bool { return !s.eitherHas(x, Down, Stopping) })
}

// eitherHas reports whether one of the two sides of a sighting has a trouble of these kinds.
func (s *Survey) eitherHas(x Sighting, kinds ...Kind) bool {
	return slices.ContainsFunc(slices.Concat(s.TroublesOf(x.From), s.TroublesOf(x.To)), func(t Trouble) bool { return slices.Contains(kinds, t.Kind) })
}

// compareLists returns a failure for each two machines of a forming cluster that have different lists. One that is
// not in its own list waits to join, so it sends no request that the others could reject.
func (s *Survey) compareLists() (failures []Sighting) {
	forming := only(s.Machines, func(m *Machine) bool { return m.Told != nil && s.IsForming() })
	for i, a := range forming {
		for _, b := range only(forming[:i], func(b *Machine) bool { return !slices.Equal(a.Told.List, b.Told.List) }) {
			failures = append(failures, Sighting{a.Host, b.Host, machinewire.Link{Fault: machinewire.OtherList}})
		}
	}
	return failures
}

// dropMistypedMachines forgets a host that is only in the list that the other machines reject.
func (s *Survey) dropMistypedMachines() {
	i := slices.IndexFunc(s.Troubles, func(t Trouble) bool { return t.Kind == List && len(t.Hosts) == 1 })
	s.Machines = slices.DeleteFunc(s.Machines, func(m *Machine) bool {
		return i >= 0 && m.Told == nil && slices.Equal(m.namedBy, s.Troubles[i].Hosts)
	})
}

func (s *Survey) findDown() {
	// The kernel of a hung process still accepts connections, so only the response to a request is a sign of life.
	isSignOfLife := func(x Sighting) bool {
		isRequest := x.Kind == machinewire.NameServer || x.Kind == machinewire.Controller || x.Kind == machinewire.Broker && x.From == Here
		return isRequest && !x.Fault.IsUnreached()
	}
	for _, m := range s.Machines {
		switch {
		case m.Told != nil && m.Told.IsStopping:
			s.Troubles = append(s.Troubles, Trouble{Kind: Stopping, Hosts: []string{m.Host}})
		case m.Told == nil && !slices.ContainsFunc(m.Sightings, isSignOfLife):
			s.Troubles = append(s.Troubles, Trouble{Kind: Down, Hosts: []string{m.Host}, Sightings: only(m.Sightings, func(x Sighting) bool { return x.Fault != "" })})
		}
	}
}

// isOfWrongPassword reports whether a machine rejects another's servers. A new machine does not know their
// user until it has copied the users from a master, but two new machines will never get that far.
func (s *Survey) isOfWrongPassword(x Sighting) bool {
	return x.Fault == machinewire.Password || x.Fault == machinewire.NoUsersYet && s.IsForming()
}

// addDisagreement adds the trouble for failures between machines that are set up differently. Each side
// then rejects the other, so the odd one is the machine that takes part in all failures.
func (s *Survey) addDisagreement(kind Kind, failures []Sighting) {
	failures = only(failures, isOfMachines)
	if len(failures) == 0 {
		return
	}
	t := Trouble{Kind: kind, Hosts: partiesOf(failures), Sightings: failures}
	if odd := oddOne(failures); odd != "" {
		t.Hosts = []string{odd}
	}
	s.Troubles = append(s.Troubles, t)
}

func partiesOf(failures []Sighting) (hosts []string) {
	for _, x := range failures {
		hosts = append(hosts, x.From, x.To)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// oddOne returns the only machine that takes part in all failures, or "".
func oddOne(failures []Sighting) string {
	inAll := only(partiesOf(failures), func(host string) bool {
		return !slices.ContainsFunc(failures, func(x Sighting) bool { return x.From != host && x.To != host })
	})
	if len(inAll) != 1 {
		return ""
	}
	return inAll[0]
}

// findCertificates blames the owner of a rejected certificate, unless the certificate only has an unknown CA
// and other machines accept it. Then the CA is missing on the machine that rejects it.
func (s *Survey) findCertificates() {
	all := s.sightings()
	ownerOf := func(x Sighting) string {
		if x.Fault == machinewire.NotTrusting {
			return x.From
		}
		return x.To
	}
	failures := only(all, hasFault(machinewire.Untrusted, machinewire.BadCertificate, machinewire.NotTrusting))
	isAccepted := func(owner string) bool {
		return slices.ContainsFunc(all, func(x Sighting) bool {
			return x.To == owner && isOfMachines(x) && x.Kind == machinewire.Controller && x.Fault == ""
		})
	}
	blamed := func(x Sighting) string {
		owner := ownerOf(x)
		switch {
		case x.Fault == machinewire.Untrusted && isOfMachines(x) && isAccepted(owner):
			return x.From
		case x.Fault == machinewire.NotTrusting && (owner == Here || isAccepted(owner)):
			return x.To
		}
		return owner
	}
	var found []Trouble
	for _, host := range distinct(failures, blamed) {
		t := Trouble{Kind: Distrust, Hosts: []string{host}, Sightings: only(failures, func(x Sighting) bool { return blamed(x) == host })}
		if t.Has(func(x Sighting) bool { return ownerOf(x) == host }) {
			t.Kind = Certificate
		}
		found = append(found, t)
	}
	s.addJoined(found, func(a, b Trouble) bool { return a.Kind == b.Kind })
}

// addJoined adds troubles of single machines. If all running machines have the same, they become one trouble.
func (s *Survey) addJoined(found []Trouble, areSame func(a, b Trouble) bool) {
	running := only(s.Machines, func(m *Machine) bool { return !s.eitherHas(Sighting{To: m.Host}, Down, Stopping) })
	if len(found) < max(len(running), 2) || slices.ContainsFunc(found, func(t Trouble) bool { return !areSame(t, found[0]) }) {
		s.Troubles = append(s.Troubles, found...)
		return
	}
	all := Trouble{Kind: found[0].Kind}
	for _, t := range found {
		all.Hosts, all.Sightings = append(all.Hosts, t.Hosts...), append(all.Sightings, t.Sightings...)
	}
	s.Troubles = append(s.Troubles, all)
}

// findClosedPorts reports the ports that do not respond, of machines that do.
func (s *Survey) findClosedPorts() {
	failures := only(s.sightings(), func(x Sighting) bool {
		// A handshake that fails may end as a reset connection.
		return x.Fault.IsUnreached() && !s.eitherHas(x, OneWithTLS, Certificate, Distrust) && (isOfMachines(x) || s.isReachableHere(x))
	})
	for _, m := range only(s.Machines, func(m *Machine) bool { return m.Told != nil }) {
		for _, port := range only(m.Told.Ports, func(p machinewire.Port) bool { return p.IsTaken }) {
			failures = append(failures, Sighting{m.Host, m.Host, machinewire.Link{Port: port, Fault: machinewire.Closed}})
		}
	}
	failures = s.findUnusedPorts(failures)
	// A machine that reaches nobody would otherwise make the ports of all others look closed.
	amongMachines := only(failures, func(x Sighting) bool { return isOfMachines(x) && !x.Kind.IsForClients() })
	odd := oddOne(amongMachines)
	if slices.ContainsFunc(amongMachines, func(x Sighting) bool { return x.From == odd }) {
		isOfOdd := func(x Sighting) bool { return x.From == odd || x.To == odd }
		s.Troubles = append(s.Troubles, Trouble{Kind: CutOff, Hosts: []string{odd}, Sightings: only(failures, isOfOdd)})
		failures = slices.DeleteFunc(failures, isOfOdd)
	}
	var found []Trouble
	for _, host := range distinct(failures, func(x Sighting) string { return x.To }) {
		found = append(found, Trouble{Kind: ClosedPort, Hosts: []string{host}, Sightings: only(failures, func(x Sighting) bool { return x.To == host })})
	}
	s.addJoined(found, func(a, b Trouble) bool { return a.Ports() == b.Ports() })
}

// findUnusedPorts takes the ports for clients that are closed on every machine out of failures, and returns the rest.
func (s *Survey) findUnusedPorts(failures []Sighting) []Sighting {
	isUnused := func(x Sighting) bool {
		tried := only(s.sightings(), func(other Sighting) bool { return other.Kind == x.Kind })
		closed := only(failures, func(other Sighting) bool { return other.Kind == x.Kind && !other.IsTaken })
		hosts := distinct(closed, func(x Sighting) string { return x.To })
		return x.Kind.IsForClients() && !x.IsTaken && len(hosts) > 1 && slices.Equal(hosts, distinct(tried, func(x Sighting) string { return x.To }))
	}
	if unused := only(failures, isUnused); len(unused) > 0 {
		hosts := distinct(unused, func(x Sighting) string { return x.To })
		s.Troubles = append(s.Troubles, Trouble{Kind: ClosedPort, Hosts: hosts, Sightings: unused, MayBeMeant: true})
	}
	return only(failures, func(x Sighting) bool { return !isUnused(x) })
}

// isReachableHere reports whether a port that has failed this program should have worked. It need not if
// the machine's host means something only inside the cluster, as the name of a container does. And a broker
// that is advertised under another host may have been given a wrong one.
func (s *Survey) isReachableHere(x Sighting) bool {
	m := s.Machine(x.To)
	hasOwnHost := func(x Sighting) bool { return HostIn(x.Addr) == m.Host }
	switch {
	case x.Fault == machinewire.Unresolved:
		return false
	case !hasOwnHost(x):
		return x.Kind == machinewire.NameServer // the user has given it
	}
	return m.Told == nil || slices.ContainsFunc(m.Sightings, func(x Sighting) bool { return x.From == Here && hasOwnHost(x) && x.Fault == "" })
}
