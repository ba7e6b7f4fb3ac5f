//go:build sim

package sim

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestPlansSurviveTheirText(t *testing.T) {
	for seed := range uint64(200) {
		for _, p := range []*Plan{Draw(seed, AllKnown), DrawForKernel(seed)} {
			// As Windows saves it.
			got, err := ParsePlan("\ufeff# a comment\r\n" + strings.ReplaceAll(p.String(), "\n", "\r\n"))
			if err != nil || !reflect.DeepEqual(got, p) {
				t.Fatalf("%v\n%v\nis read as\n%v", err, p, got)
			}
		}
	}
}

// A fault or a workload that no seed draws would look tested.
func TestSeedsDrawEverything(t *testing.T) {
	drawn := map[string]bool{}
	for seed := range uint64(1500) {
		p := Draw(seed, AllKnown)
		for _, name := range append(namesOf(p.Steps, func(s Step) string { return s.Fault }), p.Workloads...) {
			drawn[name] = true
		}
	}
	for _, f := range faults {
		if !drawn[f.name] && (f.weight > 0 || f.needs.text == twoSites.text) {
			t.Errorf("no seed has the fault %s", f.name)
		}
	}
	if !drawn["descriptors-short"] || !drawn["listings-late"] {
		t.Error("no seed has a lack of descriptors, or none has late listings")
	}
	for name := range strings.FieldsSeq(replacements + " lingered killed-in-linger " + jobTrials) {
		if !drawn[name] {
			t.Errorf("no seed has the step %s", name)
		}
	}
	for _, w := range workloads {
		if !drawn[w.name] {
			t.Errorf("no seed has the workload %s", w.name)
		}
	}
}

func TestSharesOfPlans(t *testing.T) {
	var plans []*Plan
	for seed := range uint64(1000) {
		plans = append(plans, Draw(seed, nil))
	}
	has := func(p *Plan, faults string) bool {
		return slices.ContainsFunc(p.Steps, func(s Step) bool { return hasWord(faults, s.Fault) })
	}
	for _, share := range []struct {
		what        string
		least, most int // in percent
		is          func(*Plan) bool
	}{
		{"have the recommended set-up", 62, 72, (*Plan).IsRecommended},
		{"may leave the fault model", 2, 6, (*Plan).MayLeaveModel},
		{"have three machines", 4, 10, (*Plan).isOfMachines},
		{"are short, with one workload", 90, 96, func(p *Plan) bool {
			own := slices.DeleteFunc(slices.Clone(p.Workloads), func(w string) bool {
				return w == byKeyWorkload || w == overHTTP || w == repeatedSends || w == keptLettersWorkload
			})
			return (len(own) == 1 || len(own) == 2 && p.works(forwardedSends)) && len(p.Steps) < stepsOfARun
		}},
		{"have two sites", 6, 11, (*Plan).hasSites},
		{"restart a server or switch the master before their first fault", 35, 50, func(p *Plan) bool {
			isFault := func(s Step) bool { return allowsRepeats(s.Fault) }
			i := slices.IndexFunc(p.Steps, func(s Step) bool {
				return hasWord(plannedChanges+" terminated elected lingered site-switched jobs-outlast-restart", s.Fault)
			})
			return i >= 0 && !slices.ContainsFunc(p.Steps[:i], isFault)
		}},
		{"have a learner", 3, 8, func(p *Plan) bool { return p.has(Learner) }},
		{"have a tight quota", 4, 10, func(p *Plan) bool { return p.has(TightQuota) }},
		{"have a spread", 4, 20, func(p *Plan) bool { return has(p, "spread-interrupted") }},
		{"have a drain", 10, 35, func(p *Plan) bool { return has(p, "drained drained-under-consumers") }},
		{"have a crash at a write", 45, 100, func(p *Plan) bool { return has(p, "killed-at-write crashed-at-write power-cut-at-write") }},
	} {
		count := 0
		for _, p := range plans {
			if share.is(p) {
				count++
			}
		}
		if percent := 100 * count / len(plans); percent < share.least || percent > share.most {
			t.Errorf("%d %% of the plans %s, want %d to %d %%", percent, share.what, share.least, share.most)
		}
	}
}

func TestDrawnPlansAreValid(t *testing.T) {
	for seed := range uint64(300) {
		p := Draw(seed, AllKnown)
		p.Settings = nil // reading them is slow
		if err := p.Check(); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func TestKernelPlansNeedNoVirtualWorld(t *testing.T) {
	for seed := range uint64(24) {
		p := DrawForKernel(seed)
		if i := slices.IndexFunc(p.Steps, func(s Step) bool { return faultNamed(s.Fault).virtual }); i >= 0 {
			t.Errorf("seed %d has the step %v", seed, p.Steps[i])
		}
		if p.MayLeaveModel() {
			t.Errorf("seed %d may leave the fault model", seed)
		}
		if i := slices.IndexFunc(workloads, func(w workload) bool { return w.virtual && p.works(w.name) }); i >= 0 {
			t.Errorf("seed %d has the workload %s", seed, workloads[i].name)
		}
	}
}

func TestWrongPlans(t *testing.T) {
	for text, want := range map[string]string{
		"":                                 "no line such as",
		"shape ring":                       `line 1: "ring" is none of`,
		"shape pair\nwith tls":             `line 2: "tls" is none of`,
		"shape pair\nkilled":               "line 2: the target of killed",
		"shape pair\nkilled proxy":         `killed proxy needs "with proxy"`,
		"shape pair\nwith learner":         "learner needs a shape with controllers",
		"shape pair\nkilled standby":       `killed standby needs "with learner"`,
		"shape pair\nheal master":          "heal takes no target",
		"shape pair\nshape pair":           "has a shape already",
		"shape pair\nset slaveTimeot=1":    "slaveTimeot=1: unknown setting",
		"shape pair\nkilled master xyz":    "line 2:",
		"shape pair\n\nexploded master":    `line 3: "exploded" is none of`,
		"shape one-broker\npromoted slave": `promoted needs "shape pair"`,
		"shape pair\nwork compaction":      `compaction needs "with archive"`,
		"shape pair\ncopy-purges master":   "copy-purges needs \"with archive\"",

		"shape three-machines\nwith learner":   "neither async nor learner fits",
		"shape pair\nwith was-standalone":      `was-standalone needs "shape three-machines"`,
		"shape three-machines\nmembers-change": "members-change does not fit",
	} {
		p, err := ParsePlan(text)
		if err == nil {
			err = p.Check()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// Each known fault has a scenario that shows it, and no scenario has a step that would be left out.
func TestScenarios(t *testing.T) {
	files, _ := filepath.Glob("scenarios/*.txt")
	shown := map[Known]bool{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		p, err := ParsePlan(string(text))
		if err == nil {
			err = p.Check()
		}
		if err != nil {
			t.Errorf("%s: %v", file, err)
			continue
		}
		for _, k := range p.Known {
			shown[k] = len(p.Breaks) > 0
		}
	}
	for _, k := range AllKnown {
		if !shown[k] {
			t.Errorf("%s has no scenario that says which promise it breaks", k)
		}
	}
}

func TestFocusesNameWhatExists(t *testing.T) {
	focuses := append(slices.Clone(focuses), focus{faults: commonFaults + siteEpisodes}, focus{faults: ofBrokersAlone},
		focus{faults: harmlessSteps}, focus{faults: doubleFaults}, focus{faults: promotions}, focus{faults: replacements}, focus{workloads: poppingWorkloads})
	for _, w := range workloads {
		focuses = append(focuses, focus{faults: w.aims})
	}
	for _, f := range focuses {
		for name := range strings.FieldsSeq(f.faults) {
			if !slices.ContainsFunc(faults, func(f fault) bool { return f.name == name }) {
				t.Errorf("%s is no fault", name)
			}
		}
		for name := range strings.FieldsSeq(f.workloads) {
			if !slices.ContainsFunc(workloads, func(w workload) bool { return w.name == strings.TrimPrefix(name, "-") }) {
				t.Errorf("%s is no workload", name)
			}
		}
	}
}

func FuzzParsePlan(f *testing.F) {
	f.Add(Draw(1, AllKnown).String())
	f.Add("shape pair\nkilled slave\nheal")
	f.Fuzz(func(t *testing.T, text string) {
		p, err := ParsePlan(text)
		if err != nil {
			return
		}
		if again, err := ParsePlan(p.String()); err != nil || again.String() != p.String() {
			t.Errorf("%v\n%v\nis read as\n%v", err, p, again)
		}
	})
}
