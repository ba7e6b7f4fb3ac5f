package store

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// stepMark names the statement that begins on its line. The statement may move to
// any file of the module.
var stepMark = regexp.MustCompile(`// step: ([a-z-]+)`)

// An edit replaces the statement of a step.
type edit struct {
	step string
	// change gets the statement, and a function that returns that of another step.
	change func(stmt string, other func(step string) string) string
}

// omit skips a step. A step that yields an error yields nil.
func omit(step string) edit {
	return edit{step, func(stmt string, _ func(string) string) string {
		if call, ok := strings.CutPrefix(stmt, "err :="); ok {
			return "var err error; if false { err =" + call + " }"
		}
		if strings.HasPrefix(stmt, "return") {
			return "if false { " + stmt + " }; return nil"
		}
		return "if false { " + stmt + " }"
	}}
}

// postpone runs a step, which may return an error, at the end of its function.
func postpone(step string) edit {
	return edit{step, func(stmt string, _ func(string) string) string {
		return "defer func() error { " + stmt + "; return nil }()"
	}}
}

// repeat also runs a step in front of another one.
func repeat(step, before string) edit {
	declaration := regexp.MustCompile(`^(\w+(, \w+)*) :=`)
	return edit{before, func(stmt string, other func(string) string) string {
		again := stepMark.ReplaceAllString(other(step), "//")
		return declaration.ReplaceAllString(again, "$1 =") + "\n" + stmt
	}}
}

// within replaces a pattern in the first line of a step.
func within(step, pattern, with string) edit {
	return edit{step, func(stmt string, _ func(string) string) string {
		first, _, _ := strings.Cut(stmt, "\n")
		return regexp.MustCompile(pattern).ReplaceAllString(first, with) + stmt[len(first):]
	}}
}

// markedCode holds the files of the module that have steps.
type markedCode struct {
	text   map[string]string // by file
	fileOf map[string]string // by step
	used   map[string]bool   // by step
}

func readMarkedCode(t *testing.T) *markedCode {
	c := &markedCode{map[string]string{}, map[string]string{}, map[string]bool{}}
	must(t, filepath.WalkDir("..", func(file string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return err
		}
		text, err := os.ReadFile(file)
		for _, m := range stepMark.FindAllStringSubmatch(string(text), -1) {
			if first, twice := c.fileOf[m[1]]; twice {
				t.Errorf("the step %s is marked in %s and again in %s", m[1], first, file)
			}
			c.fileOf[m[1]], c.text[file] = file, string(text)
		}
		return err
	}))
	return c
}

// mutate returns the new text of the files that the edits change.
func (c *markedCode) mutate(t *testing.T, edits []edit) map[string]string {
	changed := make(map[string]string)
	split := func(step string) (before, stmt, after string) {
		file, ok := c.fileOf[step]
		if !ok {
			t.Fatalf("no statement is marked as the step %s", step)
		}
		c.used[step] = true
		return splitAtStep(t, cmp.Or(changed[file], c.text[file]), step)
	}
	for _, e := range edits {
		before, stmt, after := split(e.step)
		broken := e.change(stmt, func(step string) string {
			_, other, _ := split(step)
			return other
		})
		if broken == stmt {
			t.Errorf("an edit leaves the step %s as it is", e.step)
		}
		changed[c.fileOf[e.step]] = before + broken + after
	}
	return changed
}

// splitAtStep cuts a file's text around the outermost statement that begins on the
// line of a mark.
func splitAtStep(t *testing.T, text, step string) (before, stmt, after string) {
	mark := regexp.MustCompile(`// step: ` + step + `\s`).FindStringIndex(text)[0]
	line := strings.LastIndexByte(text[:mark], '\n')
	file, err := parser.ParseFile(token.NewFileSet(), step, text, parser.SkipObjectResolution)
	must(t, err)
	for node := range ast.Preorder(file) {
		from, to := int(node.Pos()-file.FileStart), int(node.End()-file.FileStart)
		if _, ok := node.(ast.Stmt); ok && line < from && from < mark {
			return text[:from], text[from:to], text[to:]
		}
	}
	t.Fatalf("no statement begins on the line of the step %s", step)
	return "", "", ""
}
