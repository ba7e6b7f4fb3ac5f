package cli

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/cli/admincmd"
	"github.com/gantrymq/gantry/internal/client"
)

func (a *app) admin() *cobra.Command {
	var cf clientFlags
	cmd := &cobra.Command{
		Use:   "admin",
		Short: "Administer a cluster, with the verbs and flags of mqadmin",
		Long: `Administers brokers and name servers, Gantry's or Java's. Verbs, flags and
output are those of mqadmin; --json prints the same facts as JSON lines.
Exits with 1 when a topic, group or message is not there, canStop says no or
doctor has a finding, and with 3 when a server refuses or does not answer.

"gantry topic", "gantry group" and the others of "gantry --help" do the common jobs
in fewer words, and their updates change only what they name.`,
		PersistentPreRunE: func(*cobra.Command, []string) error {
			if cf.timeout <= 0 {
				return usagef("--timeout %v is not positive", cf.timeout)
			}
			return nil
		},
		Example: "  gantry admin topicList -n 127.0.0.1:9876\n  gantry admin consumerProgress -g billing",
	}
	cmd.FParseErrWhitelist.UnknownFlags = true // a mistyped verb is reported, not its flags
	cmd.Flags().StringVarP(&cf.namesrv, "namesrvAddr", "n", "", "mqadmin's name for --namesrv `ADDR`")
	cf.add(cmd)
	cmd.Flags().DurationVar(&cf.timeout, "timeout", 5*time.Second, "how long a server may take for one request")
	cmd.PersistentFlags().AddFlagSet(cmd.Flags())
	admincmd.Add(cmd, a.adminEnv(&cf))
	for _, verb := range cmd.Commands() {
		if verb.Flags().ShorthandLookup("v") != nil { // mqadmin's -v hides the global one
			verb.Flags().BoolVar(&a.verbose, "verbose", false, "log what happens to the standard error")
		}
	}
	return group(cmd)
}

func (a *app) adminEnv(cf *clientFlags) admincmd.Env {
	return admincmd.Env{
		Input: a.input, Out: a.console, Note: a.note, Now: a.now, JSON: &a.json, ScreenRows: a.height, Origin: a.origin, Reach: a.reach,
		Connect: func() (*client.Client, error) { return a.connect(cf) },
		Exit:    func(err error) error { return adminExit(a.forgiveBrokers(err)) },
	}
}

// adminExit gives the error of a verb its exit code.
func adminExit(err error) error {
	if _, wrong := errors.AsType[admincmd.UsageError](err); wrong {
		return &exitError{exitUsage, err}
	}
	if errors.Is(err, admincmd.ErrFindings) {
		return found()
	}
	if errors.Is(err, admin.ErrNotFound) && !admin.Partial(err) || errors.Is(err, admin.ErrNotNow) {
		return &exitError{exitFound, err}
	}
	return unanswered(err)
}
