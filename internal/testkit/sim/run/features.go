package main

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/testkit/sim"
)

const (
	controlled = "two-brokers|three-brokers|two-groups"
	replicated = "pair|" + controlled
)

// featuresOf has some features of a mutation's scenario: shapes, traits, workloads and faults, with bars
// between alternatives. "alone:" before a step asks for it while the master lacks a slave. The table passes over
// the other seeds. If it spent its time on them, luck would decide whether it meets a plan that can fail.
var featuresOf = map[string]string{
	"lost-group-is-forgotten":         "newcomers async pair promoted",
	"undone-deletion-loses-queue-end": controlled + " spare-topics alone:topic-made-again isolated",
	"no-checkpoint-before-retention":  "one-broker -by-age spare-topics log-rolls-on crashed|power-cut",
	"unflushed-half-message-is-lost":  "-async-flush transactions disk-slow",
	"no-rounds-during-hand-over":      "three-brokers switched-beside-hung-slave",
	"check-blocks-change-of-role":     replicated + " transactions restarted",
	"saved-confirm-offset-lost":       "pair -async pulls alone:repaired",
	"older-users-replace-newer":       replicated + " users users-lost",
	"lone-sync-master-shows-all":      "pair -async alone:promoted",
	"archive-deleted-ahead-of-slaves": replicated + " archive topic-made-again",
	"archive-ahead-of-async-set":      controlled + " archive async alone:topic-made-again",
	"backup-takes-unconfirmed":        "pair -async pulls alone:backed-up",
	"old-holder-not-rejected":         "three-machines move-interrupted",
	"restarted-master-keeps-epoch":    "three-brokers power-cut-behind-slaves",
	"confirmed-before-masters-sync":   controlled + " power-cut-behind-slaves",
	"resend-hides-other-dead-letters": "jobs-outlast-restart|jobs-outlast-crash|jobs-outlast-worker",
	"pull-retries-end-early":          "retries",
	"seek-ends-other-retries":         "groups-sought",
	"ordered-job-lost-at-restart":     "jobs-outlast-restart",
}

func hasFeatures(p *sim.Plan, features string) bool {
	has := func(name string) bool {
		if name == "outside" {
			return p.MayLeaveModel()
		}
		if step, ok := strings.CutPrefix(name, "alone:"); ok {
			return slices.Contains(p.StepsOfLoneMaster(), step)
		}
		return string(p.Shape) == name || slices.Contains(p.Traits, sim.Trait(name)) || slices.Contains(p.Workloads, name) ||
			slices.ContainsFunc(p.Steps, func(s sim.Step) bool { return s.Fault == name })
	}
	for alternatives := range strings.FieldsSeq(features) {
		alternatives, isUnwanted := strings.CutPrefix(alternatives, "-")
		if slices.ContainsFunc(strings.Split(alternatives, "|"), has) == isUnwanted {
			return false
		}
	}
	return true
}

// firstWithFeatures fails for features that no plan has, for which seeds would search for ever.
func (s source) firstWithFeatures() (uint64, error) {
	const tries = 20000
	for i := range uint64(tries) {
		if hasFeatures(s.plan(s.first+i), s.features) {
			return s.first + i, nil
		}
	}
	return 0, fmt.Errorf("none of %d plans has %q; check the names, or write a plan", tries, s.features)
}

// seeds yields those from the first on whose plans have the features.
func (s source) seeds() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for seed := s.first; !hasFeatures(s.plan(seed), s.features) || yield(seed); seed++ {
		}
	}
}
