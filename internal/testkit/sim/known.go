package sim

import "slices"

// Known names a kind of fault that the product still has. The faults and checks that would show it
// are switched off, unless a plan names it. When the product is fixed, remove the name, and
// its scenario stays.
type Known string

// AllKnown lists the known faults. Each has a scenario of its name. There is none at present.
var AllKnown []Known

// AddKnown appends known faults by their names. The name "all" stands for all of them.
func AddKnown(list []Known, names []string) ([]Known, error) {
	if slices.Contains(names, "all") {
		return slices.Clone(AllKnown), nil
	}
	return addWords(list, names, AllKnown)
}
