package jobledger

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// play runs a script, in which +JOB begins a run, -JOB ends it, and any other word is a call of the ledger.
func play(rules Rules, script string) *Ledger {
	l, runs := New(rules), make(map[string]*run)
	for _, j := range []Job{{Name: "a/0"}, {Name: "a/1"}, {Name: "b/0", Fails: 9}, {Name: "b/1", Fails: 9}, {Name: "c/0", Delay: Far}, {Name: "d/0", IsUnwanted: true}} {
		l.Add(j)
	}
	calls := map[string]func(){
		"lose": func() { l.Lose("old") }, "doubt": func() { l.Doubt("old") }, "replay": func() { l.Replay("a/0", "a/1") },
		"hold": func() { l.Hold("a") }, "settle": l.Settle, "resend": l.Resend, "skip": l.Skip, "release": l.Release,
		"repeats":  l.AllowRepeats,
		"resend-a": func() { l.ResendKey("a") }, "resend-b": func() { l.ResendKey("b") },
	}
	for word := range strings.FieldsSeq(script) {
		switch name, worker, _ := strings.Cut(word[1:], "@"); word[0] {
		case '+':
			runs[name] = l.begin(name, worker)
		case '-':
			l.end(runs[name])
		default:
			calls[word]()
		}
	}
	return l
}

func TestRunsOutOfTurn(t *testing.T) {
	for script, want := range map[string]string{
		"+a/0 +b/0 -a/0 +a/1":                       "",
		"+a/0 +a/0":                                 "twice at once",
		"+a/0 +a/1":                                 "while a/0 runs",
		"+a/1":                                      "before a/0",
		"+a/0 -a/0 +a/0":                            "although it is done",
		"repeats +a/0 +a/0 +a/1 -a/1 -a/0 +a/0":     "",
		"repeats +a/1":                              "before a/0",
		"+a/0@old lose +a/0":                        "",
		"+a/0@old doubt +a/0":                       "twice at once",
		"+a/0@old -a/0 lose +a/0 -a/0":              "",
		"+a/0@old -a/0 lose +a/0 -a/0 +a/0":         "although it is done",
		"+a/0@new -a/0 lose +a/0":                   "although it is done",
		"+a/0@old -a/0 settle lose +a/0":            "although it is done",
		"+a/0@old -a/0 +a/1@old -a/1 lose +a/0":     "after a/1",
		"+a/0 -a/0 +a/1 -a/1 replay +a/0 -a/0 +a/1": "",
		"+a/0 -a/0 +a/1 -a/1 replay +a/1":           "before a/0",
		"+b/0 -b/0 +b/0":                            "although it is dead",
		"+b/0 -b/0 +b/1 -b/1 resend +b/0 -b/0 +b/1": "",
		"+b/0 -b/0 +b/1 -b/1 resend +b/1":           "before b/0",
		"+b/0 -b/0 +b/1 resend +b/0":                "while b/1 runs",
		"+b/0 -b/0 resend-b +b/0":                   "",
		"+b/0 -b/0 resend-a +b/0":                   "although it is dead",
		"skip +a/0":                                 "although it is skipped by a seek",
		"+c/0":                                      "before it is due",
		"+d/0":                                      "although it is filtered out",
		"+e/0":                                      "never sent",
	} {
		got := play(Rules{IsOrdered: true}, script).Breaches()[RunsInTurn]
		if (got == "") != (want == "") || !strings.HasSuffix(got, want) {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}

func TestStatesOfAQuietGroup(t *testing.T) {
	const script = "hold +a/0 +b/0 -b/0 +b/0 -b/0"
	rules := Rules{IsOrdered: true, Retries: 5, SecondRetryIsFar: true}
	l := play(rules, script)
	want := map[string]State{"a/0": InFlight, "a/1": Behind, "b/0": Retrying, "b/1": Behind, "c/0": Delayed, "d/0": Filtered}
	if got := l.States(); !maps.Equal(got, want) || l.Pending() != nil {
		t.Errorf("got %v with %v pending, want %v", got, l.Pending(), want)
	}
	if got := play(rules, script+" release").Pending(); !slices.Equal(got, []string{"a/0"}) {
		t.Errorf("after the release, %v are pending", got)
	}
	rules.IsOrdered = false
	if got := play(rules, script).Pending(); !slices.Equal(got, []string{"a/1", "b/1"}) {
		t.Errorf("without order, %v are pending", got)
	}
}

func TestOnlyAFailedJobMayDie(t *testing.T) {
	l := play(Rules{}, "+b/0 -b/0 +a/0@old lose")
	if !l.CheckDeadLetters([]string{"b/0"}) || l.CheckDeadLetters([]string{"a/0"}) || l.Breaches()[OnlyFailedDie] == "" {
		t.Errorf("the breaches are %v", l.Breaches())
	}
}
