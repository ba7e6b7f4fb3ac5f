package cli

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/testkit/manual"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// An advice is a text of the program, or a command that it puts together from a verb and arguments.
type advice struct {
	at, text string
	isWhole  bool // it is a command that can be run as it is
}

// commandBuilders has the functions that spell a command, each with the words before its first text.
var commandBuilders = map[string]string{
	"CommandLine": "gantry", "command": "gantry", "onBrokers": "gantry", "here": "gantry", "everywhere": "gantry",
	"e.line": "gantry", "e.inCluster": "gantry", "e.command": "gantry admin", "s.archiveCommand": "gantry archive",
}

// allAdvice returns the texts of all errors, log lines, findings, pages and help in the program's source.
func allAdvice(t *testing.T) (all []advice) {
	root, err := golden.Root()
	if err != nil {
		t.Fatal(err)
	}
	files := token.NewFileSet()
	for _, dir := range []string{"internal", "broker", "namesrv", "store", "remoting", "message"} {
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.Name() == "testkit", entry.Name() == "testdata":
				return fs.SkipDir
			case strings.HasSuffix(path, ".html"):
				page, err := os.ReadFile(path)
				all = append(all, advice{path, string(page), false})
				return err
			case !strings.HasSuffix(path, ".go"), strings.HasSuffix(path, "_test.go"):
				return nil
			}
			file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			ast.Inspect(file, func(n ast.Node) bool {
				if text := adviceIn(n); text != "" {
					call, isCall := n.(*ast.CallExpr)
					all = append(all, advice{files.Position(n.Pos()).String(), text, isCall && !call.Ellipsis.IsValid()})
				}
				return true
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}

func literalOf(n ast.Node) string {
	literal, ok := n.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return ""
	}
	text, _ := strconv.Unquote(literal.Value) // the compiler has accepted it
	return text
}

// adviceIn returns a string literal, or the command of a call with VALUE for each argument that is computed.
func adviceIn(n ast.Node) string {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return literalOf(n)
	}
	var name string
	switch f := call.Fun.(type) {
	case *ast.Ident:
		name = f.Name
	case *ast.SelectorExpr:
		if x, ok := f.X.(*ast.Ident); ok {
			name = strings.TrimPrefix(x.Name+"."+f.Sel.Name, "admin.")
		}
	}
	verb := slices.IndexFunc(call.Args, func(arg ast.Expr) bool { return literalOf(arg) != "" })
	hasComputedVerb := verb < 0 || verb > 1 || strings.HasPrefix(literalOf(call.Args[verb]), "-")
	if commandBuilders[name] == "" || hasComputedVerb {
		return ""
	}
	words := []string{commandBuilders[name]}
	for _, arg := range call.Args[verb:] {
		if text := literalOf(arg); text != "" {
			words = append(words, text)
		} else {
			words = append(words, "VALUE")
		}
	}
	if strings.HasPrefix(name, "e.") { // the doctor adds the name servers
		words = append(words, "-n", "VALUE")
	}
	return strings.Join(words, " ")
}

var (
	// namedCommand matches a command up to the end of its quotes, its clause or its line.
	namedCommand = regexp.MustCompile("(?:^|[ \t\n\"`(>])gantry ([a-z][^\"'`\n,;:|<(){}]*)")
	namedFlag    = regexp.MustCompile("(?:^|[ \t\n\"`(])--([a-z][a-zA-Z0-9-]*[a-zA-Z0-9])")
	namedSetting = regexp.MustCompile(`(?:--set|updateBrokerConfig .*-k|\b(?i:set|raise|lower|with)) ([a-z]{2,}[A-Z][A-Za-z0-9]*)\b`)
)

// Whatever an error, a log line, a finding or a page tells the operator to run or to set must exist.
func TestAdviceNamesRealCommandsFlagsAndSettings(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	root := newBench(t).app(io.Discard, io.Discard).root()
	flags, verbs := map[string]bool{"help": true}, make(map[string]bool)
	var collect func(*cobra.Command)
	collect = func(cmd *cobra.Command) {
		verbs[cmd.Name()] = true
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { flags[f.Name] = true })
		for _, sub := range cmd.Commands() {
			collect(sub)
		}
	}
	collect(root)

	reference, err := os.ReadFile(filepath.Join(manual.Dir(t), "reference/settings.md")) // it is generated from the rows
	if err != nil {
		t.Fatal(err)
	}

	commands := 0
	for _, a := range allAdvice(t) {
		for _, m := range namedCommand.FindAllStringSubmatch(a.text, -1) {
			commands++
			line, _, _ := strings.Cut(m[1]+" ", ". ")
			if wrong := unknownWordIn(root, strings.Fields(line)); wrong != "" && !slices.Contains(verbsOfSentences, wrong) {
				t.Errorf("%s: %q has the unknown word %s", a.at, "gantry "+line, wrong)
			}
		}
		if a.isWhole {
			if flag := missingFlagIn(root, strings.Fields(a.text)[1:]); flag != "" {
				t.Errorf("%s: %q lacks the required flag --%s", a.at, a.text, flag)
			}
		}
		for _, m := range namedFlag.FindAllStringSubmatch(a.text, -1) {
			if !flags[m[1]] && !slices.Contains(foreignFlags, m[1]) {
				t.Errorf("%s: no command has the flag --%s", a.at, m[1])
			}
		}
		for _, m := range namedSetting.FindAllStringSubmatch(a.text, -1) {
			if !strings.Contains(string(reference), "`"+m[1]+"`") && !verbs[m[1]] && !slices.Contains(foreignSettings, m[1]) {
				t.Errorf("%s: there is no setting %s", a.at, m[1])
			}
		}
	}
	if commands < 400 {
		t.Errorf("only %d commands were found in the source", commands)
	}
}

var (
	// verbsOfSentences follow the program's name in a sentence about it, as in "gantry is ready".
	verbsOfSentences = strings.Fields("is command")
	// foreignFlags are those of curl, mqbroker and docker.
	foreignFlags = strings.Fields("data-binary enable-proxy user")
	// foreignSettings are those of clients, and the fields of topics, groups and requests.
	foreignSettings = strings.Fields("maxReconsumeTimes retryQueueNums accessKey readAhead")
)

// unknownWordIn returns the first verb or flag that a command does not have, or "".
func unknownWordIn(cmd *cobra.Command, words []string) string {
	for i, word := range words {
		name, _, _ := strings.Cut(strings.TrimLeft(strings.TrimRight(word, "."), "-"), "=")
		switch {
		case word == "--help", strings.Contains(name, "%"):
		case strings.HasPrefix(word, "--"):
			if cmd.Flag(name) == nil {
				return word
			}
		case len(word) == 2 && word[0] == '-' && word[1] > '9':
			if cmd.LocalFlags().ShorthandLookup(name) == nil && cmd.InheritedFlags().ShorthandLookup(name) == nil {
				return word
			}
		case cmd.HasSubCommands() && word[0] >= 'a' && word[0] <= 'z' && (i == 0 || !strings.HasPrefix(words[i-1], "-")):
			if cmd = subcommand(cmd, name); cmd == nil {
				return word
			}
		}
	}
	return ""
}

// missingFlagIn returns a required flag that a command line does not have, or "".
func missingFlagIn(cmd *cobra.Command, words []string) (missing string) {
	for _, word := range words {
		if sub := subcommand(cmd, word); sub != nil {
			cmd = sub
		}
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		isGiven := slices.Contains(words, "--"+f.Name) || slices.Contains(words, "-"+f.Shorthand)
		if _, isRequired := f.Annotations[cobra.BashCompOneRequiredFlag]; isRequired && !isGiven {
			missing = f.Name
		}
	})
	return missing
}
