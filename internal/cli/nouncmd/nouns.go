// Package nouncmd holds the commands of the form "gantry NOUN VERB NAME", with one file for
// each noun. A verb reads its flags, calls package admin, and prints a table or JSON lines.
package nouncmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/cli/verbs"
)

// nouns lists the nouns in the order of the help.
var nouns = []noun{
	topicNoun,
	groupNoun,
	messageNoun,
	deadLetterNoun,
	transactionNoun,
	clusterNoun,
	settingsNoun,
	siteNoun,
	userNoun,
}

// A noun is a command that has verbs.
type noun struct {
	name    string
	aliases []string // beside the plural
	summary string   // further lines appear in its own help only
	verbs   []verb
	// hasOwnScope says that the verbs apply -c and --broker themselves, because they must work without a name server.
	hasOwnScope bool
}

// A verb is one subcommand of a noun.
type verb struct {
	name     string // followed by its arguments: "describe TOPIC", "list [PATTERN]", "delete TOPIC..."
	summary  string // further lines appear in its own help only
	examples string // the arguments, one example in each line
	// define declares the flags and returns the action that uses their values.
	define func(f flags) action
}

type action func(ctx context.Context, s *session) error

// synonyms has the words that other tools have for a verb. One that is a verb of the noun stays that verb.
var synonyms = map[string][]string{
	"list":     {"ls"},
	"describe": {"info", "show"},
	"get":      {"info", "show", "describe"},
	"set":      {"update", "edit", "alter"},
	"status":   {"info", "describe", "health", "list", "ls"},
	"create":   {"add", "new"},
	"seek":     {"reset", "reset-offsets", "rewind"},
	"update":   {"edit", "alter", "set"},
	"delete":   {"rm", "remove", "del"},
	"search":   {"find", "query"},
}

// destroyingVerbs has the verbs that delete or skip messages.
var destroyingVerbs = []string{"delete", "purge", "seek", "forget-subscription", "give-up-transactions", "rollback"}

// Commands returns a command for each noun. connect adds the flags by which a noun finds its
// cluster, and returns the Env of its verbs.
func Commands(connect func(*cobra.Command) verbs.Env) []*cobra.Command {
	var all []*cobra.Command
	for _, n := range nouns {
		cmd := verbs.Command(n.name, n.summary)
		cmd.Aliases = append([]string{otherNumber(n.name)}, n.aliases...)
		env, where := connect(cmd), addScope(cmd)
		env.FitTables = true
		var examples []string
		for _, v := range n.verbs {
			sub := v.command(n, env, where)
			first, _, _ := strings.Cut(sub.Example, "\n")
			examples = append(examples, first)
			cmd.AddCommand(sub)
		}
		cmd.Example = strings.Join(examples, "\n")
		all = append(all, cmd)
	}
	return all
}

// otherNumber returns the plural of a noun, or the singular of a plural.
func otherNumber(noun string) string {
	if singular, ok := strings.CutSuffix(noun, "s"); ok {
		return singular
	}
	return noun + "s"
}

func (v verb) word() string { return strings.Fields(v.name)[0] }

func (v verb) command(n noun, env verbs.Env, where *scope) *cobra.Command {
	cmd := verbs.Command(v.name, v.summary)
	for _, word := range synonyms[v.word()] {
		if !slices.ContainsFunc(n.verbs, func(other verb) bool { return other.word() == word }) {
			cmd.Aliases = append(cmd.Aliases, word)
		}
	}
	var examples []string
	for args := range strings.SplitSeq(v.examples, "\n") {
		examples = append(examples, strings.TrimRight(fmt.Sprintf("  gantry %s %s %s", n.name, v.word(), args), " "))
	}
	cmd.Example = strings.Join(examples, "\n")
	cmd.Args = func(_ *cobra.Command, args []string) error { return checkArguments(strings.Fields(v.name)[1:], args) }
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	act := v.define(flags{cmd.Flags(), cmd, env.Now})
	cmd.SetGlobalNormalizationFunc(respellFlags(cmd.Flags()))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkSet(cmd); err != nil {
			return env.Exit(err)
		}
		return env.Run(args, func(shared *verbs.Session) error {
			s := &session{shared, shared.Admin, *where, slices.Contains(destroyingVerbs, v.word())}
			if n.hasOwnScope {
				return act(cmd.Context(), s)
			}
			err := s.narrow(cmd.Context())
			if err == nil {
				err = act(cmd.Context(), s)
			}
			return s.conclude(cmd, n.name+" "+v.word(), err)
		})
	}
	allowBestEffort(cmd, env)
	return cmd
}

// checkArguments compares args with the names in a verb's usage. An empty argument is rejected:
// it is mostly an unset shell variable.
func checkArguments(names, args []string) error {
	if err := verbs.CountArguments(names, args); err != nil {
		return err
	}
	if i := slices.Index(args, ""); i >= 0 {
		return verbs.Usagef("%s is empty", strings.Trim(names[min(i, len(names)-1)], "[]."))
	}
	return nil
}
