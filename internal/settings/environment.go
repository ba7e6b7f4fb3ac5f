package settings

import (
	"fmt"
	"strings"
)

// EnvPrefix begins the environment variables that are settings.
const EnvPrefix = "GANTRY_"

const fromEnvironment = "the environment"

// ReadEnvironment adds the settings in environ, a list of NAME=VALUE, which beat the file.
// GANTRY_FLUSH_DISK_TYPE gives flushDiskType, and GANTRY_FLUSH_DISK_TYPE_FILE names a file
// with its value. Values are taken as they are, without variables. An empty one counts as
// not set, because that is how a compose file passes on a variable that is missing.
func (src *Source) ReadEnvironment(environ []string) error {
	givenBy := make(map[string]string)
	for _, pair := range environ {
		variable, value, _ := strings.Cut(pair, "=")
		typed, ours := strings.CutPrefix(variable, EnvPrefix)
		if value = strings.TrimSpace(value); !ours || value == "" {
			continue
		}
		name := nameLike(typed)
		if rest, ok := strings.CutSuffix(typed, "_FILE"); name == "" && ok && nameLike(rest) != "" {
			var err error
			if value, err = ReadValue(value); err != nil {
				return fmt.Errorf("%s: %w", variable, err)
			}
			name = nameLike(rest)
		}
		switch {
		case strings.HasPrefix(value, "tcp://"): // Kubernetes sets GANTRY_…_PORT for a service named gantry-…
		case name == "" && isMeantAsSetting(variable, value):
			src.values[variable], src.origins[variable] = value, fromEnvironment // unused, so it is noted or rejected
		case name == "":
		case givenBy[name] != "":
			return fmt.Errorf("%s and %s both give %s; remove one", givenBy[name], variable, name)
		default:
			givenBy[name] = variable
			src.values[name], src.origins[name] = value, fromEnvironment
			delete(src.unresolved, name)
			src.Overrides = append(src.Overrides, name)
		}
	}
	return nil
}

// isMeantAsSetting tells a misspelt setting from the variables of the client commands and of
// the operator's scripts, which have the same prefix.
func isMeantAsSetting(variable, value string) bool {
	return closest(variable) != nil || strings.EqualFold(value, "true") && wishIn(variable) != ""
}
