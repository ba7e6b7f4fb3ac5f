package settings

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/remoting"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func fields(text string) remoting.Fields {
	f, _ := remoting.ParseProperties([]byte(text))
	return f
}

func TestFilesFromEditors(t *testing.T) {
	const clean = "a=1\n# comment \\\nb = 2\\\n   3\n"
	wide := strings.Join(strings.Split(clean, ""), "\x00")
	for name, text := range map[string]string{
		"clean":         clean,
		"mark":          "\ufeff" + clean,
		"concatenated":  "\ufeffa=1\n\ufeffb=23",
		"pasted spaces": "a\u00a0=\u00a01\n\u3000b=23\u200b",
		"CRLF":          strings.ReplaceAll(clean, "\n", "\r\n"),
		"CR":            strings.ReplaceAll(clean, "\n", "\r"),
		"UTF-16LE":      "\xff\xfe" + wide + "\x00",
		"UTF-16BE":      "\xfe\xff\x00" + wide,
	} {
		if f, err := parseFile([]byte(text)); err != nil || !maps.Equal(f.values(), map[string]string{"a": "1", "b": "23"}) {
			t.Errorf("%s: %v, %v", name, f, err)
		}
	}
	for text, want := range map[string]string{wide: "UTF-16", `dir=C:\users`: `dir: \u needs`} {
		if _, err := parseFile([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestPathsKeepPastedSpaces(t *testing.T) {
	f, err := parseFile([]byte(RootDir + "=/a\u00a0b"))
	must(t, err)
	if got := f.values()[RootDir]; got != fromLatin1("/a\u00a0b") {
		t.Errorf("%q is not the directory that Java uses", got)
	}
}

var rewrites = []struct{ before, change, after string }{
	{"", "a=2", "a=2\n"},
	{"# f\xfcr 存储\n  a = 1 \n\n#a=0\nab=1", "a=2", "# f\xfcr 存储\n  a = 2\n\n#a=0\nab=1"},
	{"\ufeffa:1\r\nb=1", "a=2\nc=3", "\ufeffa:2\r\nb=1\r\nc=3\r\n"},
	{"a=0\na 1\\\n  1\nb=x\\\na=1\n", "a=2", "a=2\na=2\nb=x\\\na=1\n"},
	{"a=1\n", `a=ü\\`, "a=\\u00fc\\u005c\n"},
	{"b=1\\", "a=2", ""}, // rejected: the new line would continue the last
	{"\xff\xfea\x00", "a=2", ""},
}

func TestRewriteChangesOnlyValues(t *testing.T) {
	for _, c := range rewrites {
		f, err := parseFile([]byte(c.before))
		must(t, err)
		if got, err := f.with(fields(c.change)); string(got) != c.after || (err != nil) != (c.after == "") {
			t.Errorf("%q with %s: %q, %v, want %q", c.before, c.change, got, err, c.after)
		}
	}
}

func TestRewriteKeepsLinkAndPermissions(t *testing.T) {
	platform.SkipUnderWine(t, "symbolic links")
	dir := t.TempDir()
	name, link := filepath.Join(dir, "file"), filepath.Join(dir, "link")
	must(t, os.WriteFile(name, []byte("a=1\n"), 0o640))
	if err := os.Symlink(name, link); err != nil {
		t.Skip(err)
	}
	before, err := os.Stat(name)
	must(t, err)
	must(t, rewriteFile(link, fields("a=2")))
	after, err := os.Stat(name)
	must(t, err)
	text, _ := os.ReadFile(name)
	entries, _ := os.ReadDir(dir)
	if string(text) != "a=2\n" || after.Mode() != before.Mode() || len(entries) != 2 {
		t.Errorf("%q, mode %v, directory %v", text, after.Mode(), entries)
	}
}

// FuzzFile checks that a file is written again unchanged, and that reading it by
// lines agrees with reading it whole.
func FuzzFile(f *testing.F) {
	for _, c := range rewrites {
		f.Add(c.before)
	}
	f.Fuzz(func(t *testing.T, text string) {
		file, err := parseFile([]byte(text))
		if err != nil || file.utf16 || file.json {
			return
		}
		if got, err := file.with(nil); string(got) != text {
			t.Errorf("written as %q, %v", got, err)
		}
		whole := maps.Collect(fields(fromLatin1(text)).All())
		delete(whole, "")
		if !strings.Contains(text, byteOrderMark) && pastedSpaces.Replace(text) == text && !maps.Equal(file.values(), whole) {
			t.Errorf("by lines %q, whole %q", file.values(), whole)
		}
	})
}
