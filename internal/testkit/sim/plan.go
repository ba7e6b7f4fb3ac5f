package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// A Plan says what a run does. Its text has a line for each field, and one for each step:
//
//	seed 7
//	shape pair
//	with archive users
//	set slaveTimeout=2000
//	work pulls timers
//	killed slave 3fa1
//	heal
//
// A # begins a comment.
type Plan struct {
	Seed      uint64 // decides what the plan leaves open: delays, and the order of goroutines
	Shape     Shape
	Traits    []Trait         // "with"
	Known     []Known         // "known": the kinds of known faults that are switched on
	Breaks    []model.Promise // "breaks": the promises of which a known fault breaks one
	Proofs    []Proof         // "reaches": what shows that a scenario has come to its case
	Settings  []string
	Workloads []string
	Steps     []Step
}

// A Step is a fault, or something that happens between faults.
type Step struct {
	Fault  string
	Target Target // "" for a fault that has none
	Seed   uint32 // decides its details, so that they stay when other steps are dropped
}

// A Shape is the servers of a cluster, besides its two name servers.
type Shape string

// The shapes.
const (
	OneBroker    Shape = "one-broker"
	Pair         Shape = "pair"          // a master and a slave, without controllers
	TwoBrokers   Shape = "two-brokers"   // under one controller
	ThreeBrokers Shape = "three-brokers" // under three controllers
	TwoGroups    Shape = "two-groups"    // of two brokers, under one controller
	TwoSites     Shape = "two-sites"     // with two brokers and a controller each; the third controller is in a witness site
	TwoPlaces    Shape = "two-places"    // the same, but the third controller is in the site that begins as the standby

	// ThreeMachines each run name server, controller and broker in one process, as with --cluster.
	ThreeMachines Shape = "three-machines"
)

// A size counts the brokers of one group in one site.
type size struct{ groups, brokers, controllers int }

var sizes = map[Shape]size{OneBroker: {1, 1, 0}, Pair: {1, 2, 0}, TwoBrokers: {1, 2, 1}, ThreeBrokers: {1, 3, 3}, TwoGroups: {2, 2, 1}, TwoSites: {1, 2, 3}, TwoPlaces: {1, 2, 3}, ThreeMachines: {1, 3, 3}}

// A Trait is a choice of the operator that changes what is promised or checked.
type Trait string

// The traits.
const (
	Users        Trait = "users"         // access control is on
	WithProxy    Trait = "proxy"         // gRPC clients also use a separate proxy
	Archive      Trait = "archive"       // topics outlive the log, in an archive on the share
	LocalArchive Trait = "local-archive" // or on the disk of a standalone broker
	Backup       Trait = "backup"        // the master backs up all the time
	AsyncFlush   Trait = "async-flush"   // the brokers have ASYNC_FLUSH in place of the default
	Async        Trait = "async"         // a send waits for no slave
	ByAge        Trait = "by-age"        // the log expires by the clock, and not on the test's request
	// ExpireAll lets all of the log expire before the last checks. They then see that disks shrink and that
	// the archive is whole, but no longer see the log that was written under faults.
	ExpireAll Trait = "expire-all"
	Learner   Trait = "learner" // each group has one more member, with asyncLearner
	Far       Trait = "far"     // the link between the sites is always slow
	// WasStandalone begins with a standalone broker under load, which becomes the first of three machines.
	WasStandalone Trait = "was-standalone"
	// TightQuota lets each server run as if stuck consumers had filled its memory quota. Only a VirtualWorld has it.
	TightQuota Trait = "tight-quota"
)

var traits = []Trait{Users, WithProxy, Archive, LocalArchive, Backup, AsyncFlush, Async, ByAge, ExpireAll, Learner, Far, WasStandalone, TightQuota}

func (p *Plan) has(t Trait) bool    { return slices.Contains(p.Traits, t) }
func (p *Plan) tries(k Known) bool  { return k == "" || slices.Contains(p.Known, k) }
func (p *Plan) works(w string) bool { return slices.Contains(p.Workloads, w) }
func (p *Plan) archives() bool      { return p.has(Archive) || p.has(LocalArchive) }
func (p *Plan) isLone() bool        { return p.Shape == OneBroker }
func (p *Plan) isControlled() bool  { return sizes[p.Shape].controllers > 0 }

// syncs reports whether the brokers run under SYNC_FLUSH, so that no power loss may take an acknowledged message.
func (p *Plan) syncs() bool { return !p.has(AsyncFlush) }

// isRedundant reports whether every acknowledged message has two copies.
func (p *Plan) isRedundant() bool { return !p.isLone() && !p.has(Async) }

func (s Step) String() string {
	if s.Target == "" {
		return fmt.Sprintf("%s %x", s.Fault, s.Seed)
	}
	return fmt.Sprintf("%s %s %x", s.Fault, s.Target, s.Seed)
}

func (p *Plan) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "seed %d\nshape %s\n", p.Seed, p.Shape)
	writeList(&text, "with", p.Traits)
	writeList(&text, "known", p.Known)
	writeList(&text, "breaks", p.Breaks)
	writeList(&text, "set", p.Settings)
	writeList(&text, "work", p.Workloads)
	for _, proof := range p.Proofs {
		fmt.Fprintln(&text, "reaches", proof)
	}
	for _, s := range p.Steps {
		fmt.Fprintln(&text, s)
	}
	return text.String()
}

func writeList[T ~string](text *strings.Builder, name string, list []T) {
	if len(list) > 0 {
		fmt.Fprintln(text, name, strings.Join(namesOf(list, func(word T) string { return string(word) }), " "))
	}
}

// ParsePlan reads the text of a plan.
func ParsePlan(text string) (*Plan, error) {
	p := new(Plan)
	for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		line, _, _ = strings.Cut(line, "#")
		if words := strings.Fields(line); len(words) > 0 {
			if err := p.parseLine(words[0], words[1:]); err != nil {
				return nil, fmt.Errorf("line %d: %w", i+1, err)
			}
		}
	}
	if p.Shape == "" {
		return nil, fmt.Errorf("the plan has no line such as %q", "shape "+Pair)
	}
	return p, nil
}

// parseLine adds to the lists of earlier lines.
func (p *Plan) parseLine(name string, words []string) (err error) {
	switch name {
	case "seed":
		if p.Seed, err = strconv.ParseUint(strings.Join(words, " "), 10, 64); err != nil {
			return errors.New("seed takes one decimal number")
		}
	case "shape":
		if p.Shape != "" {
			return errors.New("the plan has a shape already")
		}
		p.Shape, err = oneOf(strings.Join(words, " "), []Shape{OneBroker, Pair, TwoBrokers, ThreeBrokers, TwoGroups, TwoSites, TwoPlaces, ThreeMachines})
	case "with":
		p.Traits, err = addWords(p.Traits, words, traits)
	case "known":
		p.Known, err = AddKnown(p.Known, words)
	case "breaks":
		p.Breaks, err = addWords(p.Breaks, words, promises)
	case "reaches":
		var proof Proof
		proof, err = parseProof(words)
		p.Proofs = append(p.Proofs, proof)
	case "set":
		p.Settings = append(p.Settings, words...)
	case "work":
		p.Workloads, err = addWords(p.Workloads, words, namesOf(workloads, func(w workload) string { return w.name }))
	default:
		var s Step
		s, err = parseStep(name, words)
		p.Steps = append(p.Steps, s)
	}
	return err
}

// parseStep lets the seed be left out.
func parseStep(name string, words []string) (s Step, err error) {
	if s.Fault, err = oneOf(name, namesOf(faults, func(f fault) string { return f.name })); err != nil {
		return s, fmt.Errorf("%w, nor of seed, shape, with, known, breaks, reaches, set and work", err)
	}
	takes := "no target"
	if targets := faultNamed(name).targets; len(targets) > 0 {
		words, takes = append(words, ""), "one target"
		if s.Target, err = oneOf(words[0], targets); err != nil {
			return s, fmt.Errorf("the target of %s: %w", name, err)
		}
		words = words[1:]
	}
	seed, err := strconv.ParseUint(cmp.Or(strings.TrimSpace(strings.Join(words, " ")), "0"), 16, 32)
	if err != nil {
		return s, fmt.Errorf("%s takes %s, and then at most a hexadecimal seed", name, takes)
	}
	s.Seed = uint32(seed)
	return s, nil
}

// Check returns an error if traits contradict each other, or if a run would leave out a step or a workload.
func (p *Plan) Check() error {
	switch {
	case p.has(LocalArchive) && (!p.isLone() || p.has(Archive)):
		return fmt.Errorf("%s fits only the shape %s, without %s", LocalArchive, OneBroker, Archive)
	case p.has(Async) && p.isControlled() && !p.has(ByAge):
		return fmt.Errorf("under controllers, %s needs %s", Async, ByAge)
	case p.has(Learner) && !p.isControlled():
		return fmt.Errorf("%s needs %s", Learner, controllers.text)
	case p.isOfMachines() && (p.has(Async) || p.has(Learner)):
		return fmt.Errorf("neither %s nor %s fits the shape %s", Async, Learner, p.Shape)
	case p.has(WasStandalone) && !forStandalone.isMet(p):
		return fmt.Errorf("%s needs %s", WasStandalone, forStandalone.text)
	case p.has(Far) && !p.hasSites():
		return fmt.Errorf("%s needs %s", Far, twoSites.text)
	case p.has(Async) && p.hasSites():
		return fmt.Errorf("%s does not fit the shape %s, because a switch is then refused", Async, p.Shape)
	}
	for _, setting := range p.Settings {
		name, value, _ := strings.Cut(setting, "=")
		if err := new(broker.Options).Set(name, value); err != nil {
			return fmt.Errorf("set %s: %w; a setting is written as NAME=VALUE", setting, err)
		}
	}
	for _, w := range workloads {
		if p.works(w.name) && !w.needs.isMet(p) {
			return fmt.Errorf("the workload %s needs %s", w.name, w.needs.text)
		}
	}
	for _, s := range p.Steps {
		switch f := faultNamed(s.Fault); {
		case !p.tries(f.known):
			return fmt.Errorf("%s needs %q", f.name, "known "+f.known)
		case !f.needs.isMet(p):
			return fmt.Errorf("%s needs %s", f.name, f.needs.text)
		case p.lacks(s.Target):
			return fmt.Errorf("%s %s needs %s", f.name, s.Target, targetNeeds[s.Target].text)
		case !p.allows(f):
			return fmt.Errorf("%s does not fit the shape %s", f.name, p.Shape)
		}
	}
	return nil
}

func namesOf[T any](all []T, name func(T) string) (names []string) {
	for _, one := range all {
		names = append(names, name(one))
	}
	return names
}

func oneOf[T ~string](word string, all []T) (T, error) {
	if !slices.Contains(all, T(word)) {
		return "", fmt.Errorf("%q is none of %v", word, slices.Compact(slices.Clone(all)))
	}
	return T(word), nil
}

// addWords appends the words that a list lacks. Each must be among all.
func addWords[T ~string](list []T, words []string, all []T) ([]T, error) {
	for _, word := range words {
		one, err := oneOf(word, all)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(list, one) {
			list = append(list, one)
		}
	}
	return list, nil
}
