package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/settings"
)

const (
	accessKeyEnv     = "GANTRY_ACCESS_KEY"
	secretKeyEnv     = "GANTRY_SECRET_KEY"
	secretKeyFileEnv = secretKeyEnv + "_FILE"
)

// addIdentity adds the flags by which a client proves its identity.
func (f *clientFlags) addIdentity(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringVar(&f.keys.AccessKey, "access-key", "", "sign requests as this `user` (default: "+accessKeyEnv+" in the environment)")
	fl.StringVar(&f.keys.SecretKey, "secret-key", "", "its `password`; "+secretKeyEnv+" in the environment keeps it out of the process list")
	fl.StringVar(&f.keysFile, "credentials", "", "a YAML `file` with accessKey and secretKey (default: conf/tools.yml below "+access.HomeEnv+")")
	fl.StringVar(&f.certificate, "tls-cert", "", "use TLS, and present the certificate in this PEM `file`")
	fl.StringVar(&f.key, "tls-key", "", "its key, a PEM `file`")
}

// namesIdentity reports whether the flags, or the context in them, say who the client is.
func (f *clientFlags) namesIdentity() bool {
	return f.keysFile != "" || f.keys != (access.Credentials{})
}

// credentials returns those of the flags, else of the environment, else mqadmin's. A context
// without credentials has none: those of the environment may be another cluster's.
func (f *clientFlags) credentials(note func(format string, args ...any)) (access.Credentials, error) {
	if f.keysFile != "" {
		return f.credentialsInFile()
	}
	if f.context != "" && !f.namesIdentity() {
		if os.Getenv(accessKeyEnv) != "" {
			note("the context %s has no credentials, and %s is not used with it; --access-key is", f.context, accessKeyEnv)
		}
		return access.Credentials{}, nil
	}
	keys := access.Credentials{
		AccessKey: cmp.Or(f.keys.AccessKey, os.Getenv(accessKeyEnv)), SecretKey: cmp.Or(f.keys.SecretKey, os.Getenv(secretKeyEnv)),
	}
	if file := os.Getenv(secretKeyFileEnv); file != "" && keys.SecretKey == "" {
		var err error
		if keys.SecretKey, err = settings.ReadValue(file); err != nil {
			return keys, failed(fmt.Errorf("%s: %w", secretKeyFileEnv, err))
		}
	}
	if (keys.AccessKey == "") != (keys.SecretKey == "") {
		return keys, usagef("--access-key (or %s) and --secret-key (or %s) go together", accessKeyEnv, secretKeyEnv)
	}
	home := os.Getenv(access.HomeEnv)
	if keys.AccessKey != "" || home == "" {
		return keys, nil
	}
	keys, err := access.ReadCredentials(filepath.Join(home, "conf", "tools.yml"))
	if err == nil {
		return keys, nil
	}
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		note("continuing without credentials: %v", err)
	}
	return access.Credentials{}, nil // the server may need none
}

func (f *clientFlags) credentialsInFile() (access.Credentials, error) {
	if f.keys != (access.Credentials{}) {
		return f.keys, usagef("--credentials does not go with --access-key or --secret-key")
	}
	keys, err := access.ReadCredentials(f.keysFile)
	if err == nil && keys.AccessKey == "" {
		err = fmt.Errorf("%s: no accessKey and secretKey in it", f.keysFile)
	}
	return keys, failed(err)
}

// askPassword reads a line from the terminal that is the standard input, without showing it.
func (a *app) askPassword(ctx context.Context, prompt string) (string, error) {
	fd := int(a.stdin.(*os.File).Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	defer term.Restore(fd, state) // after Ctrl-C the read continues, and would leave the echo off
	fmt.Fprintf(a.errors(), "%s: ", prompt)
	defer fmt.Fprintln(a.errors())
	var password []byte
	done := make(chan error, 1)
	go func() {
		var err error
		password, err = term.ReadPassword(fd)
		done <- err
	}()
	select {
	case err := <-done:
		return string(password), err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
