package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
)

// durableOptions choose the rows of the step durable. An empty list chooses all.
type durableOptions struct {
	brokers, disks, replicas, loads choice
	earlier, profiles               string
}

// A choice is a flag with a list of words.
type choice []string

func (c choice) has(word string) bool { return len(c) == 0 || slices.Contains(c, word) }

func (c *choice) defineFlag(name string, words []string) {
	all := strings.Join(words, ",")
	flag.Func(name, "the step durable measures only this `list`, out of "+all, func(list string) error {
		for word := range strings.SplitSeq(list, ",") {
			if !slices.Contains(words, word) {
				return fmt.Errorf("%q is none of %s", word, all)
			}
			*c = append(*c, word)
		}
		return nil
	})
}

func (o *durableOptions) defineFlags() {
	var loads []string
	for _, l := range durableLoads {
		loads = append(loads, l.mode)
	}
	o.brokers.defineFlag("brokers", contenderKeys())
	o.disks.defineFlag("disks", []string{onCloud, onLocal})
	o.replicas.defineFlag("replicas", []string{"1", fmt.Sprint(replicas)})
	o.loads.defineFlag("loads", loads)
	flag.StringVar(&o.earlier, "earlier", "", "another `program` of Gantry that takes turns in the step durable; its file name names its rows")
	flag.StringVar(&o.profiles, "profiles", "", "the step durable repeats each row of Gantry, and writes a CPU profile of that into this `directory`")
}

func (o durableOptions) check() error {
	if slices.Contains(o.brokers, earlierKey) && o.earlier == "" {
		return errors.New("-brokers earlier needs -earlier with a program")
	}
	return nil
}
