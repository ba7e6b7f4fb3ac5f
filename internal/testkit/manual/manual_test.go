package manual

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParse(t *testing.T) {
	page := strings.ReplaceAll(`# Title
Save this as 'a.conf':

'''properties
## no heading
'''
'''sh
one
'''
## Steps
### More
1. Run:

   '''sh
   two
     three
   '''
`, "'", "`")
	want := []Block{
		{Language: "properties", File: "a.conf", Text: "## no heading\n"},
		{Language: "sh", Text: "one\n"},
		{Section: "Steps", Language: "sh", Text: "two\n  three\n"},
	}
	if d := cmp.Diff(want, Parse(page)); d != "" {
		t.Error(d)
	}
}

func TestCommands(t *testing.T) {
	got := Block{Text: "^C\n$ a\nid … (1)\n…\n^C\n$ b\n"}.Commands()
	want := []Command{{Interrupted: true}, {"a", []string{"id … (1)", "…"}, true}, {Line: "b"}}
	if d := cmp.Diff(want, got); d != "" {
		t.Fatal(d)
	}
	for output, want := range map[string]bool{"id 7 (1)\n": true, "id 7 (1)  \nx\ny\n": true, "id 7 (2)\n": false, "x\nid 7 (1)\n": false, "": false} {
		if got[1].Prints(output) != want {
			t.Errorf("Prints(%q) is not %v", output, want)
		}
	}
}

func TestEdits(t *testing.T) {
	if d := cmp.Diff([]Edit{{"a", "a\nb-c"}, {"d", "e"}}, Block{Text: "-a\n+a\n+b-c\n-d\n+e\n"}.Edits()); d != "" {
		t.Error(d)
	}
}
