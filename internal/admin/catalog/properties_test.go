package catalog

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

var update = flag.Bool("update", false, "rewrite the reference of the properties")

// wanting takes pairs of a word and a text.
func wanting[T Config](t testing.TB, k *Kind[T], pairs ...string) (w Wanted[T]) {
	t.Helper()
	for ; len(pairs) > 0; pairs = pairs[2:] {
		if err := w.Set(k.Property(pairs[0]), pairs[1]); err != nil {
			t.Fatalf("%s %s: %v", pairs[0], pairs[1], err)
		}
	}
	return w
}

// created returns a new topic or group with the wanted values.
func created[T Config](k *Kind[T], w Wanted[T]) (config T, err error) {
	steps, err := k.Steps([]Copy[T]{{Config: k.Defaults("X")}}, w.Apply)
	if err != nil {
		return config, err
	}
	return steps[0].After, nil
}

func TestEveryPropertyIsComplete(t *testing.T) {
	checkComplete(t, TopicKind)
	checkComplete(t, GroupKind)
}

func checkComplete[T Config](t *testing.T, k *Kind[T]) {
	for _, p := range k.Properties {
		if k.Property(p.Word) != p || p.Help.IsZero() || p.Label.IsZero() && !p.NoField {
			t.Errorf("%s %s needs a word of its own, a help, and a label for its field", k.Noun, p.Word)
		}
		// A broker must know the attribute: removing one that it does not know is an error.
		if p.Attribute != "" {
			if _, err := k.changes(metadata.WantedAttributes{p.Attribute: nil}, nil, true); err != nil {
				t.Errorf("%s %s: %v", k.Noun, p.Word, err)
			}
		}
		for _, text := range append([]string{p.Default()}, p.Choices...) {
			if config, err := created(k, wanting(t, k, p.Word, text)); err != nil || p.Text(config) != text {
				t.Errorf("%s %s: %q comes back as %q, %v", k.Noun, p.Word, text, p.Text(config), err)
			}
		}
	}
}

func TestParseHours(t *testing.T) {
	for text, want := range map[string]int64{
		"6h": 6, "30d": 720, "1d12h": 36, "2w": 336, "1y": 8760, "120m": 2, "default": 0, "Forever": 1<<31 - 1, "0h": -1, "30": -1, "90m": -1, "-1d": -1, "y": -1, "": -1,
	} {
		if got, err := parseHours(text); (err != nil) != (want < 0) || err == nil && got != want {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}
}

func TestPermissionKeepsTheBitOfATemplateUnlessItIsANumber(t *testing.T) {
	template := admin.NewTopicConfig("T")
	template.Perm = 7
	for text, want := range map[string]int32{"read-only": 5, "NONE": 1, "4": 4} {
		if got, err := wanting(t, TopicKind, "permission", text).Apply(TopicCopy{Config: template, Exists: true}); err != nil || got.Perm != want {
			t.Errorf("%s: %d, %v; want %d", text, got.Perm, err, want)
		}
	}
}

func TestOnePlaceTakesOneValue(t *testing.T) {
	w := wanting(t, GroupKind, "retry-delays", "1s", "keep-unread", "true")
	for _, err := range []error{w.Set(GroupKind.Property("retry-policy"), "2s"), w.SetAttribute("keep.unread", nil)} {
		if !strings.Contains(fmt.Sprint(err), "given twice") {
			t.Errorf("got %v", err)
		}
	}
}

func TestQueuesOfAllBrokersFitARoute(t *testing.T) {
	var copies []TopicCopy
	for i := range 17 {
		copies = append(copies, TopicCopy{Broker: admin.Broker{Name: fmt.Sprint(i)}, Config: admin.NewTopicConfig("T")})
	}
	_, err := TopicKind.Plan(t.Context(), new(admin.Admin), copies, wanting(t, TopicKind, "queues", "65536").Apply)
	if !strings.Contains(fmt.Sprint(err), "1114112 queues together") {
		t.Errorf("got %v", err)
	}
}

func TestExportNamesWhatCannotBeSet(t *testing.T) {
	g := GroupKind.Defaults("G")
	g.RetryMaxTimes, g.Attributes = -1, map[string]string{"colour": "red", "keep.unread": "TRUE", "consume.rate": "5"}
	e, entries := new(Export), make(map[string]Entry)
	exportEntry(GroupKind, e, entries, "G", g)
	want := Entry{
		Settings:   []Setting{{Name: "ordered", Value: "false"}, {Name: "consume", Value: "true"}, {Name: "rate", Value: "5"}},
		Attributes: map[string]string{"keep.unread": "TRUE"},
	}
	if d := cmp.Diff(want, entries["G"]); d != "" {
		t.Errorf("(-want +got)\n%s", d)
	}
	if len(e.LeftOut) != 2 || !strings.Contains(e.LeftOut[0], "retries -1") || !strings.Contains(e.LeftOut[1], `"colour"`) {
		t.Errorf("left out: %q", e.LeftOut)
	}
}

func TestSizesAndDurationsAreExportedAsProperties(t *testing.T) {
	wantExported(t, GroupKind, "subscription-wait", "48h", "60s", "1h30m", "2d", "1d30m")
	wantExported(t, GroupKind, "retry-delays", "48h,60s,1h30m", "60s x2 2d")
	wantExported(t, TopicKind, "retention", "48h", "120m", "1d12h", "1w", "1y", "forever")
	wantExported(t, TopicKind, "dedup", "60s", "1h30m", "1d", "off")
	wantExported(t, TopicKind, "send-bytes", "1024", "1.5MB", "10MiB")
}

// wantExported checks that each text of a property comes back as that property, and not as a raw attribute.
func wantExported[T Config](t *testing.T, k *Kind[T], word string, texts ...string) {
	t.Helper()
	p := k.Properties[slices.IndexFunc(k.Properties, func(p *Property[T]) bool { return p.Word == word })]
	for _, text := range texts {
		var w Wanted[T]
		if err := w.Set(p, text); err != nil {
			t.Fatalf("%s %s: %v", word, text, err)
		}
		steps, err := k.Steps([]Copy[T]{{Config: k.Defaults("X")}}, w.Apply)
		if err != nil {
			t.Fatalf("%s %s: %v", word, text, err)
		}
		e, entries := new(Export), make(map[string]Entry)
		exportEntry(k, e, entries, "X", steps[0].After)
		if !slices.ContainsFunc(entries["X"].Settings, func(s Setting) bool { return s.Name == word }) {
			t.Errorf("%s %s is exported as %+v; left out: %q", word, text, entries["X"], e.LeftOut)
		}
	}
}

func TestRetryDelaysAreNotZero(t *testing.T) {
	for _, text := range []string{"0s", "2s,0ms", "0s x2 1h", "1s x2 0s", "1s x0 1h"} {
		if stored, err := parseDelays(text); err == nil {
			t.Errorf("%q is taken as %s", text, stored)
		}
	}
	// Another tool may have stored such a delay. Its text must be one that apply takes.
	const stored = `{"type":"CUSTOMIZED","customizedRetryPolicy":{"next":[0,1000]}}`
	if again, err := parseDelays(showDelays(stored)); err != nil || again != stored {
		t.Errorf("a stored delay of 0 comes back as %s, %v", again, err)
	}
}

// FuzzProperties checks that each property shows what it has accepted as a text that means the same.
func FuzzProperties(f *testing.F) {
	for _, seed := range []string{"", "30d", "forever", "2s,1m", "0s, 1.5h", "5s x2 2h", `{"type":"EXPONENTIAL"}`, "2562047h", "+3", "FIFO", "7", "10MiB", "on"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		checkRoundTrip(t, TopicKind, text)
		checkRoundTrip(t, GroupKind, text)
		stored, err := parseDelays(text)
		if err != nil {
			return
		}
		if _, err := ParseRetryPolicy([]byte(stored)); err != nil {
			t.Errorf("%s: %v", stored, err)
		}
		if stored == text { // JSON can say more than delays
			return
		}
		if again, err := parseDelays(showDelays(stored)); err != nil || !reflect.DeepEqual(policyIn(again), policyIn(stored)) {
			t.Errorf("%q is %s, and comes back as %s, %v", text, stored, again, err)
		}
	})
}

func checkRoundTrip[T Config](t *testing.T, k *Kind[T], text string) {
	for _, p := range k.Properties {
		var first, second Wanted[T]
		if first.Set(p, text) != nil {
			continue
		}
		config, err := created(k, first)
		p.Explain(p.Stored(config))
		shown := p.Text(config)
		if tooLong := p.Word == "retention" && len(shown) > len("9999d"); tooLong || strings.Contains(text, "{") {
			continue
		}
		err = errors.Join(err, second.Set(p, shown))
		if again, _ := created(k, second); err != nil || p.Text(again) != shown {
			t.Errorf("%s: %q is shown as %q, which comes back as %q, %v", p.Word, text, shown, p.Text(again), err)
		}
	}
}

const referenceHead = `<!-- Generated by "go test ./internal/admin/catalog -run Reference -update". Do not edit. -->
# Properties of topics and groups

A property has the same name and the same values as a flag of §create§ and §update§, as a field in [the file of §gantry apply§](commands.md#the-file-of-gantry-apply), and in the console's form.
The file and the form also take the second name. A property marked † has no flag, and one marked ‡ is not in the form.

The last column says which changes [need §--force§](commands.md#changes-that-need---force). The console's preview gives the same warning.
`

func referenceTable[T Config](k *Kind[T], title string) string {
	table := "\n## " + title + "\n\n| property | second name | attribute | meaning | default | a change needs `--force` |\n|---|---|---|---|---|---|\n"
	code := func(text string) string {
		if text == "" {
			return ""
		}
		return "`" + text + "`"
	}
	for _, p := range k.Properties {
		name, second, meaning := code(p.Word), code(p.OldName), p.Help.String()
		if p.NoFlag {
			name += " †"
		}
		if p.NoField {
			name += " ‡"
		}
		if p.OldName == p.Word {
			second = ""
		}
		if p.Placeholder != "" && p.Choices != nil {
			meaning += ": `" + strings.Join(p.Choices, "`, `") + "`"
		}
		table += "| " + strings.Join([]string{name, second, code(p.Attribute), meaning, code(p.Initial()), p.Risk}, " | ") + " |\n"
	}
	return table
}

func TestReferenceMatchesProperties(t *testing.T) {
	const file = "../../../docs/reference/properties.md"
	want := strings.ReplaceAll(referenceHead, "§", "`") + referenceTable(TopicKind, "Topics") + referenceTable(GroupKind, "Groups")
	if *update {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(file)
	if d := cmp.Diff(want, string(got)); err != nil || d != "" {
		t.Errorf("%s is outdated; run this test with -update (-rows +page): %v\n%s", file, err, d)
	}
}
