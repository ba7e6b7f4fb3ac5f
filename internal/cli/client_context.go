package cli

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/cli/contexts"
	"github.com/gantrymq/gantry/internal/settings"
)

const (
	contextEnv      = "GANTRY_CONTEXT"
	contextsFileEnv = "GANTRY_CONTEXTS_FILE"
)

// contextName is the value of --context. An empty one is rejected: it is mostly an unset shell
// variable, and would choose the current context.
type contextName string

func (n *contextName) String() string { return string(*n) }
func (n *contextName) Type() string   { return "NAME" }

func (n *contextName) Set(name string) error {
	*n = contextName(name)
	return contexts.CheckName(name)
}

func (f *clientFlags) addContext(cmd *cobra.Command, usage string) {
	cmd.Flags().Var((*contextName)(&f.context), "context", usage)
}

// contextNames completes the name of a context.
func (a *app) contextNames(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	set, _ := a.loadContexts() // the command itself reports a corrupt file
	return set.Names(), cobra.ShellCompDirectiveNoFileComp
}

// contextsFile returns the name of the file of contexts, or "" if the user has no place for one.
func (a *app) contextsFile() string {
	if file := os.Getenv(contextsFileEnv); file != "" || a.configDir == "" {
		return file
	}
	return filepath.Join(a.configDir, "gantry", "contexts.yaml")
}

// loadContexts reads the contexts. A home directory that the user cannot enter has none: a
// container or sudo often leaves HOME at that of another user.
func (a *app) loadContexts() (contexts.Set, error) {
	file := a.contextsFile()
	if _, err := os.Lstat(file); file == "" || errors.Is(err, fs.ErrPermission) && os.Getenv(contextsFileEnv) == "" {
		return contexts.Set{}, nil
	}
	set, err := contexts.Load(file)
	return set, failed(err)
}

// resolve returns f completed by a context or by a name server from elsewhere, and says where its
// name server comes from. configured is that of --set or --config.
//
// A context is used whole or not at all, so that its credentials reach only its own cluster. The
// command line beats the environment, and in each of the two a name server beats a context.
func (a *app) resolve(f clientFlags, configured string) (_ clientFlags, from string, err error) {
	name := cmp.Or(f.context, os.Getenv(contextEnv))
	sources := []struct{ name, addr string }{{"--namesrv", f.namesrv}, {settings.NameServers, configured}}
	if f.context == "" {
		sources = append(sources, struct{ name, addr string }{namesrvEnv, os.Getenv(namesrvEnv)})
	}
	for _, source := range sources {
		if source.addr == "" {
			continue
		}
		if f.context != "" || name != "" && source.name == namesrvEnv {
			a.note("%s is given, so the context %s is not used, nor its credentials and TLS", source.name, name)
		}
		f.namesrv, f.context = source.addr, ""
		return f, source.name, nil
	}
	set, err := a.loadContexts()
	if name = cmp.Or(name, set.Current); err != nil || name == "" {
		f.namesrv = defaultNamesrvListen
		return f, "", err
	}
	c, err := set.Get(name)
	if err != nil {
		return f, "", failed(err)
	}
	f.take(name, c)
	return f, "context " + name, nil
}

// take fills in from a context what the flags leave open.
func (f *clientFlags) take(name string, c contexts.Context) {
	f.context, f.namesrv = name, c.NameServers
	if f.keysFile == "" && f.keys == (access.Credentials{}) {
		f.keys, f.keysFile = access.Credentials{AccessKey: c.AccessKey, SecretKey: c.SecretKey}, c.CredentialsFile
	}
	if f.ca == "" && !f.skipVerify {
		f.ca, f.skipVerify, f.anyName = c.CA, c.SkipVerify, f.anyName || c.AnyName
	}
	if f.certificate == "" && f.key == "" {
		f.certificate, f.key, f.passwordFile = c.Cert, c.Key, cmp.Or(f.passwordFile, c.KeyPasswordFile)
	}
	f.tls = f.tls || c.TLS
}

// reach returns the flags by which a command that is printed reaches the cluster of this one. -n would
// drop a context's credentials and TLS. It returns none if the environment and the contexts leave the
// default name server in force.
func (a *app) reach(nameServers []string) []string {
	if a.context != "" {
		return []string{"--context", a.context}
	}
	set, _ := a.loadContexts() // a command that needs a corrupt file reports it
	if cmp.Or(os.Getenv(namesrvEnv), os.Getenv(contextEnv), set.Current) == "" {
		return nil
	}
	return []string{"-n", strings.Join(nameServers, ";")}
}
