// Package admincmd holds the verbs of "gantry admin". A verb reads mqadmin's flags,
// calls package admin, and prints what mqadmin 5.4.0 prints, or JSON lines.
package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/client"
)

// Env is what the verbs get from the command line around them.
type Env struct {
	// Input returns the standard input, from which what is to be read.
	Input func(ctx context.Context, what string) io.ReadCloser

	Out        io.Writer                        // results
	Note       func(format string, args ...any) // a line on the standard error
	Now        func() time.Time                 // its zone is that of all printed times
	JSON       *bool
	ScreenRows func() int // 0 unless Out is a terminal
	Connect    func() (*client.Client, error)
	Exit       func(error) error // adds the exit code to the result of a verb
	// Origin describes the name servers, with the context that they come from. It may be nil.
	Origin func(nameServers []string) string
	// Reach returns the flags by which another command reaches the same cluster. It may be nil.
	Reach func(nameServers []string) []string

	atTop bool // the verb is a command of its own; see AtTop
}

// A verb is one subcommand.
type verb struct {
	name    string // followed by its arguments, if it has any: "tail TOPIC"
	summary string // further lines appear in its own help only
	example string // the arguments
	// define declares the flags and returns the action that uses their values.
	define func(f flags) action
}

type action func(ctx context.Context, s *session) error

// sections lists all verbs, as the help groups them.
var sections = []struct {
	title string
	verbs []verb
}{
	{"Watching", watchVerbs},
	{"Dead letters", deadLetterVerbs},
	{"What waits", waitingVerbs},
	{"Topics", slices.Concat(topicVerbs, staticTopicVerbs)},
	{"Consumer groups", slices.Concat(groupVerbs, progressVerbs, offsetVerbs)},
	{"Lite topics", liteVerbs},
	{"Clients", clientVerbs},
	{"Messages", slices.Concat(queryVerbs, searchVerbs, readVerbs, sendVerbs)},
	{"Brokers", slices.Concat(brokerVerbs, exportVerbs, tuningVerbs)},
	{"Replicas and controllers", slices.Concat(replicaVerbs, controllerVerbs)},
	{"Access control", slices.Concat(userVerbs, policyVerbs, accountVerbs)},
	{"Name servers", nameServerVerbs},
	{"Trace", traceVerbs},
}

// Add adds all verbs to parent.
func Add(parent *cobra.Command, env Env) {
	addAbsent(parent, env)
	for _, v := range quickStartVerbs {
		cmd := v.command(env)
		cmd.Hidden = true
		parent.AddCommand(cmd)
	}
	for _, section := range sections {
		parent.AddGroup(&cobra.Group{ID: section.title, Title: section.title + ":"})
		for _, v := range section.verbs {
			cmd := v.command(env)
			cmd.GroupID = section.title
			parent.AddCommand(cmd)
		}
	}
}

func (v verb) command(env Env) *cobra.Command {
	words := strings.Fields(v.name)
	short, more, _ := strings.Cut(v.summary, "\n")
	cmd := &cobra.Command{
		Use:               v.name,
		Short:             short,
		Long:              strings.TrimSpace(short + ".\n\n" + more),
		Example:           strings.TrimRight("  gantry admin "+words[0]+" "+v.example, " "),
		Annotations:       map[string]string{},
		ValidArgsFunction: cobra.NoFileCompletions,
		Args: func(_ *cobra.Command, args []string) error {
			switch want := words[1:]; {
			case len(args) < len(want):
				return usagef("%s is missing", want[len(args)])
			case len(args) > len(want):
				return usagef("unexpected argument %q", args[len(want)])
			}
			return nil
		},
	}
	act := v.define(flags{cmd, env.Now})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := env.Connect()
		if err != nil {
			return err
		}
		defer c.Close()
		s := &session{Admin: admin.New(c), env: env, args: args}
		if deletes(cmd) {
			s.announce(cmd.Context(), cmd)
		}
		err = act(cmd.Context(), s)
		if err == nil && s.err == nil {
			err = s.checkReached(cmd.Context(), cmd)
		}
		return env.Exit(cmp.Or(s.err, err))
	}
	return cmd
}

// A UsageError says that the flags of a verb do not fit together.
type UsageError struct{ error }

func usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }

// Respell rewrites what mqadmin accepts and cobra does not: a verb in any letter case,
// and short flags of two letters such as -bn. Other commands' arguments stay as they are.
func Respell(root *cobra.Command, args []string) []string {
	args = slices.Clone(args)
	cmd, _, _ := root.Find(args) // an unknown command is reported when it is run
	if cmd.Name() == "admin" {
		respellVerb(cmd, args)
		cmd, _, _ = root.Find(args)
	}
	for i, arg := range args {
		if long, ok := cmd.Annotations[arg]; ok {
			args[i] = long
		}
	}
	return args
}

func respellVerb(parent *cobra.Command, args []string) {
	for i, arg := range args {
		for _, v := range parent.Commands() {
			if strings.EqualFold(arg, v.Name()) {
				args[i] = v.Name()
				return
			}
		}
	}
}
