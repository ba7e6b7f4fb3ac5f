package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
)

// namesrvEnv is the environment variable that upstream's clients look at.
const namesrvEnv = "NAMESRV_ADDR"

// clientFlags are the flags of the commands that ask servers.
type clientFlags struct {
	namesrv    string
	context    string
	tls        bool
	ca         string
	skipVerify bool
	anyName    bool
	timeout    time.Duration // of one request; 0: the default of the client
	idSuffix   string        // see client.Options

	certificate, key string
	passwordFile     string
	keys             access.Credentials
	keysFile         string
}

// add adds the flags of a client. -n is the name server, unless cmd has given it another meaning before.
func (f *clientFlags) add(cmd *cobra.Command) {
	short := "n"
	if other := cmd.Flags().ShorthandLookup(short); other != nil {
		short = ""
		explainCount(cmd, other)
	}
	var own cobra.Command
	own.Flags().StringVarP(&f.namesrv, "namesrv", short, "", "name servers, `ADDR[;ADDR]` (default: "+namesrvEnv+", else the context's, else "+defaultNamesrvListen+")")
	f.addContext(&own, "use the name servers, credentials and TLS of the context `NAME` (default: "+contextEnv+", else the current one)")
	f.addTLS(&own, "use TLS")
	f.addIdentity(&own)
	own.Flags().VisitAll(markConnection)
	cmd.Flags().AddFlagSet(own.Flags())
}

// explainCount helps a user who gives an address to a command in which -n is a count.
func explainCount(cmd *cobra.Command, count *pflag.Flag) {
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok && e.GetFlag() == count && strings.Contains(e.GetValue(), ":") {
			return fmt.Errorf("-n is a number of messages here; for the name server, give --namesrv %s", e.GetValue())
		}
		return cmd.Root().FlagErrorFunc()(cmd, err)
	})
}

// addTLS adds the flags of tlsConfig; use says what for.
func (f *clientFlags) addTLS(cmd *cobra.Command, use string) {
	fl := cmd.Flags()
	fl.BoolVar(&f.tls, "tls", false, use)
	fl.StringVar(&f.ca, "tls-ca", "", use+", and trust the certificates in this PEM `file` instead of the system's")
	fl.BoolVar(&f.skipVerify, "tls-skip-verify", false, use+", and accept any certificate")
	fl.BoolVar(&f.anyName, "tls-any-name", false, "accept a server under any host name if the CA of --tls-ca has signed its certificate")
	fl.StringVar(&f.passwordFile, "tls-key-password-file", "", "the `file` with the password of an encrypted --tls-key")
}

// connect returns a client of the cluster. Close it.
func (a *app) connect(given *clientFlags) (*client.Client, error) {
	if _, err := strconv.Atoi(given.namesrv); err == nil {
		return nil, usagef("the name server (-n, --namesrv) is HOST:PORT, not the number %s; --help lists the flags that take a number", given.namesrv)
	}
	src, err := a.settings()
	if err != nil {
		return nil, err
	}
	configured, _ := src.Take(settings.NameServers)
	if err := a.refuseUnusedSet(src, "it means nothing to this command"); err != nil {
		return nil, err
	}
	f, from, err := a.resolve(*given, configured)
	if err != nil {
		return nil, err
	}
	a.context = f.context
	o := client.Options{Network: a.network, NameServers: []string{f.namesrv}, Timeout: f.timeout, IDSuffix: given.idSuffix, Logger: a.logger(slog.LevelWarn)}
	if o.TLS, err = f.tlsConfig(); err == nil {
		o.Credentials, err = f.credentials(a.note)
	}
	if exit, ok := errors.AsType[*exitError](err); ok && f.context != "" {
		return nil, &exitError{exit.code, fmt.Errorf("%s: %w", from, exit.err)}
	} else if err != nil {
		return nil, err
	}
	o.Credentials.BindCode = true
	c, err := client.New(o)
	if err != nil {
		return nil, usagef("%s: %v", from, err)
	}
	return c, nil
}

// unanswered is failed for an error of a client.
func unanswered(err error) error {
	if access.AsksForCredentials(err) {
		err = fmt.Errorf("the server asks for credentials; give --access-key and --secret-key, or --credentials, or --context in place of --namesrv (%w)", err)
	} else if access.RejectsPassword(err) {
		err = fmt.Errorf("the password is wrong; check --secret-key, %s, --credentials or the context (%w)", secretKeyEnv, err)
	}
	err = certs.Diagnose(err)
	if errors.Is(err, syscall.ECONNREFUSED) {
		err = fmt.Errorf("%w: no server listens there; \"gantry serve\" starts one, --namesrv names another", err)
	}
	return failed(err)
}

func (f *clientFlags) usesTLS() bool {
	return f.tls || f.ca != "" || f.skipVerify || f.certificate != ""
}

func (f *clientFlags) tlsConfig() (*tls.Config, error) {
	source, err := f.loadCertificates(certs.Files{Cert: f.certificate, Key: f.key, ServerCA: f.ca})
	if err != nil || !f.usesTLS() {
		return nil, err
	}
	return source.Client(f.skipVerify), nil
}

// loadCertificates completes files by the flags of addTLS, and reads them.
func (f *clientFlags) loadCertificates(files certs.Files) (*certs.Source, error) {
	if files.AnyName = f.anyName; f.anyName && files.ServerCA == "" {
		return nil, usagef("--tls-any-name wants --tls-ca: anybody can get a certificate from the system's CAs")
	}
	if f.passwordFile != "" {
		text, err := vfs.ReadSmallFile(f.passwordFile, certs.MaxFileSize)
		if err != nil {
			return nil, failed(fmt.Errorf("--tls-key-password-file: %w", err))
		}
		files.KeyPassword = strings.TrimRight(string(human.Text(text)), "\r\n")
	}
	if (files.Cert == "") != (files.Key == "") {
		return nil, usagef("--tls-cert and --tls-key go together")
	}
	source, err := certs.Load(files)
	if e, ok := errors.AsType[*os.PathError](err); ok {
		flags := map[string]string{files.Cert: "--tls-cert", files.Key: "--tls-key", files.ServerCA: "--tls-ca"}
		flags[files.ClientCA] = "--tls-client-ca" // also the default of --tls-ca
		err = fmt.Errorf("%s: %w", flags[e.Path], err)
	}
	return source, failed(err)
}
