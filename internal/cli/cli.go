// Package cli is gantry's command line: one file per subcommand. Results go to
// the standard output, everything else to the standard error. What scripts may
// rely on, exit codes above all, is the same for every command.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/cli/admincmd"
	"github.com/gantrymq/gantry/internal/cli/image"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/rpc/release"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/store"
)

// Exit codes that scripts rely on.
const (
	exitOK     = 0 // done, nothing wrong
	exitFound  = 1 // done, and something was found, or was not found
	exitUsage  = 2
	exitFailed = 3 // could not run
)

// exitError ends a command with a code. A nil err ends it silently: the command
// has printed its result.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// found ends a command that is done and found something, or nothing.
func found() error { return &exitError{code: exitFound} }

// conclude ends a command that has failed with err, or else has printed its result.
func conclude(err error, isFound bool) error {
	if err == nil && isFound {
		return found()
	}
	return failed(err)
}

func usagef(format string, args ...any) error {
	return &exitError{exitUsage, fmt.Errorf(format, args...)}
}

// failed makes err the reason why a command could not run, whatever it wraps.
func failed(err error) error {
	var exit *exitError
	if err == nil || errors.As(err, &exit) {
		return err
	}
	return &exitError{exitFailed, err}
}

// app is what all commands share. The tests replace clock, file system, network and signals.
type app struct {
	*console
	stdin   io.Reader
	now     func() time.Time // its zone is that of all times printed
	fs      vfs.FS           // of store directories
	network vnet.Network     // of servers and clients; nil: the operating system's
	// notify relays a signal to c until stop is called. nil: no signal is caught.
	notify func(c chan<- os.Signal, s os.Signal) (stop func())

	configDir string // the user's; "": there are no contexts, unless the environment names their file
	context   string // that the command has connected by

	json    bool
	verbose bool
	config  string
	set     []string

	disk    *image.Disk // nil outside the container image
	java    *javaServer // nil unless one of RocketMQ's scripts has started a server
	javaLog io.Writer   // that server's log files
	mqadmin string      // the verb, if that script runs
}

// Main runs the command line and returns the exit code. Cancelling ctx stops
// the command cleanly: what was printed are complete lines.
func Main(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	a := &app{console: newConsole(stdout, stderr), stdin: stdin, now: time.Now, fs: vfs.OS(), notify: notifyOfProcess}
	a.configDir, _ = os.UserConfigDir() // a user without a home has none
	a.enterImage(args)
	if a.disk != nil && os.Getpid() == 1 {
		return a.supervise(args)
	}
	if a.disk != nil && len(args) > 1 && args[0] == imageCommand {
		return a.image(ctx, args[1], args[2:])
	}
	return a.main(ctx, args)
}

// MainOn is Main for tests of other packages. Its servers and clients use this network, and
// it catches no signal, so it can run in virtual time.
func MainOn(ctx context.Context, network vnet.Network, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	a := &app{console: newConsole(stdout, stderr), stdin: stdin, now: time.Now, fs: vfs.OS(), network: network}
	return a.main(ctx, args)
}

func (a *app) main(ctx context.Context, args []string) int {
	a.noteZone()
	root := a.root()
	args = admincmd.Respell(root, timesAsArguments(root, commandsFirst(root, expandShortcut(root, args))))
	root.SetArgs(args)
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		a.completeNames(root)
	}
	root.SetIn(a.stdin)
	root.SetOut(a.console)
	root.SetErr(a.errors())
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		err = failed(a.writeError())
	}
	if err == nil {
		return exitOK
	}
	var exit *exitError
	if !errors.As(err, &exit) {
		// Cobra's own errors are about usage; ours say what they are.
		exit = &exitError{exitUsage, withHint(cmd, args, err)}
	}
	switch {
	case errors.Is(err, context.Canceled) && ctx.Err() != nil:
		a.note("interrupted")
	case exit.err != nil:
		a.note("%v", exit.err)
	}
	if exit.code == exitUsage {
		fmt.Fprintf(a.errors(), "usage: %s\nMore with: %s --help\n", cmd.UseLine(), cmd.CommandPath())
	}
	return exit.code
}

// timesAsArguments lets a time like -2h be an argument of offset: it is put
// behind the mark that ends the flags. As the value of a flag it needs no help.
func timesAsArguments(root *cobra.Command, args []string) []string {
	cmd, _, err := root.Find(args)
	if err != nil || cmd.Name() != offsetName || slices.Contains(args, "--") {
		return args
	}
	at := slices.IndexFunc(args, func(s string) bool { return len(s) > 1 && s[0] == '-' && s[1] >= '0' && s[1] <= '9' })
	if at < 0 {
		return args
	}
	return append(slices.Delete(slices.Clone(args), at, at+1), "--", args[at])
}

func (a *app) root() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gantry",
		Short: "A message broker for Apache RocketMQ's clients",
		Long: `Gantry is a message broker for the clients of Apache RocketMQ: the same protocols
and the same files, in one binary, without a JVM.

Exit codes: 0 done, nothing wrong; 1 done, and something was found or not
found; 2 wrong usage; 3 could not run.`,
		Example:       rootExamples,
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       release.Own(),
	}
	cmd.SetVersionTemplate("gantry {{.Version}}\n")
	f := cmd.PersistentFlags()
	f.BoolVar(&a.json, "json", false, "print one JSON object per line")
	f.BoolVarP(&a.verbose, "verbose", "v", false, "log what happens to the standard error")
	f.StringVar(&a.config, "config", "", "a Java broker.conf or .properties `file`")
	f.StringArrayVar(&a.set, "set", nil, "a property as `KEY=VALUE`, under RocketMQ's name; overrides --config; repeatable")
	_ = cmd.MarkPersistentFlagFilename("config", "conf", "properties") // the flag exists
	cmd.SetHelpCommand(helpCommand())
	cmd.AddCommand(a.nouns()...)
	defer arrangeHelp(cmd)
	for _, server := range []*cobra.Command{a.serve(), a.namesrv(), a.broker(), a.controller(), a.proxy()} {
		config := *f.Lookup("config")
		config.Shorthand = "c" // as in RocketMQ's scripts; for other commands it is a cluster
		server.Flags().AddFlag(&config)
		cmd.AddCommand(server)
	}
	return group(cmd, a.testServer(), a.send(), a.receive(), a.query(), a.admin(), a.contextCommand(), a.store(), a.archive(), a.canMove(), a.bench(), a.man(), a.version())
}

// group makes cmd the parent of others: alone it prints its help.
func group(cmd *cobra.Command, children ...*cobra.Command) *cobra.Command {
	cmd.AddCommand(children...)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return unknownCommand(cmd, args[0])
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	return cmd
}

func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND]...",
		Short: "Print the help of a command",
		RunE: func(cmd *cobra.Command, args []string) error {
			of, rest, err := cmd.Root().Find(args)
			if err != nil || len(rest) > 0 {
				return usagef("no command %q%s", strings.Join(args, " "), guess(of, rest))
			}
			return of.Help()
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) (names []string, _ cobra.ShellCompDirective) {
			if of, rest, err := cmd.Root().Find(args); err == nil && len(rest) == 0 {
				for _, c := range of.Commands() {
					if c.IsAvailableCommand() && strings.HasPrefix(c.Name(), prefix) {
						names = append(names, c.Name()+"\t"+c.Short)
					}
				}
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		},
	}
}

// wantArguments checks the arguments against their names in a usage.
func wantArguments(names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if err := verbs.CountArguments(names, args); err != nil {
			return err
		}
		if len(args) > 0 && args[0] == "" {
			return fmt.Errorf("%s is empty", names[0]) // an unset variable, not the current directory
		}
		return nil
	}
}

// completeDirectory lets shells complete the first argument as a directory.
func completeDirectory(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return nil, cobra.ShellCompDirectiveFilterDirs
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

// runs gives a command its function, and returns it. Errors that are not about usage then say
// whether the command could not run, or ran and found corruption or nothing.
//
// Unless the command says otherwise, its Use names the arguments, and the first is a directory.
func runs(cmd *cobra.Command, f func(ctx context.Context, args []string) error) *cobra.Command {
	names := strings.Fields(cmd.Use)[1:]
	if cmd.Args == nil {
		cmd.Args = wantArguments(names...)
	}
	if cmd.ValidArgsFunction == nil && len(names) > 0 {
		cmd.ValidArgsFunction = completeDirectory
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := f(cmd.Context(), args)
		var exit *exitError
		if errors.As(err, &exit) || !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt) {
			return failed(err)
		}
		return &exitError{exitFound, err}
	}
	return cmd
}
