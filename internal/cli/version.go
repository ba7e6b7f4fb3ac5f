package cli

import (
	"context"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/rpc/release"
)

// versionJSON describes the binary.
type versionJSON struct {
	Version   string `json:"version"`
	GoVersion string `json:"goVersion"`
	Platform  string `json:"platform"`
}

func (a *app) version() *cobra.Command {
	return runs(&cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Long:    "Prints the version of gantry; with --json also that of Go, and the platform.",
		Example: "  gantry version --json",
		Args:    cobra.NoArgs,
	}, func(context.Context, []string) error {
		return a.report(versionJSON{release.Own(), runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH}, "gantry %s\n", release.Own())
	})
}
