package sim

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// A Proof shows that a run has come to the case of its scenario. Without one, a scenario would go on
// passing after a change of the product or of the simulator has led its steps somewhere else.
type Proof struct {
	Kind ProofKind
	Name string // "" for ByMutation
}

// A ProofKind is the second word of a plan's line "reaches".
type ProofKind string

// The kinds of proofs.
const (
	ByCounter ProofKind = "counter" // the product or the simulator calls base.Reached with the name
	ByLog     ProofKind = "log"     // a server logs a message that contains the name
	ByExcuse  ProofKind = "excuse"  // the run needs the excuse
	// ByMutation says that the scenario fails with the mutation of its name. That takes a run of its own.
	ByMutation ProofKind = "mutation"
)

func (p Proof) String() string { return strings.TrimSpace(string(p.Kind) + " " + p.Name) }

// parseProof reads the words after "reaches".
func parseProof(words []string) (p Proof, err error) {
	kind, name, _ := strings.Cut(strings.Join(words, " "), " ")
	if p.Kind, err = oneOf(kind, []ProofKind{ByCounter, ByLog, ByExcuse, ByMutation}); err != nil {
		return p, err
	}
	p.Name = name
	switch {
	case p.Kind == ByExcuse:
		_, err = oneOf(name, slices.Sorted(maps.Keys(model.Excuses)))
	case p.Kind == ByMutation && name != "":
		err = errors.New("reaches mutation takes no name, because the mutation has that of the scenario")
	case p.Kind != ByMutation && name == "":
		err = errors.New("reaches " + kind + " needs its text")
	}
	return p, err
}

// noteProof records that the plan's proofs of a kind are met by a counter, a log message or an excuse.
// It takes no lock of the cluster, because the simulator may call base.Reached while it holds one.
func (c *cluster) noteProof(kind ProofKind, text string) {
	for i, p := range c.plan.Proofs {
		if p.Kind == kind && (text == p.Name || (kind == ByLog && strings.Contains(text, p.Name))) {
			c.isProved[i].Store(true)
		}
	}
}

// unproved returns the plan's proofs that this run has not given, apart from that by a mutation.
func (c *cluster) unproved() (missing []Proof) {
	for i, p := range c.plan.Proofs {
		if p.Kind != ByMutation && !c.isProved[i].Load() {
			missing = append(missing, p)
		}
	}
	return missing
}
