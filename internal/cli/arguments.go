package cli

import (
	"os"
	"slices"
	"strings"
	"unsafe"

	"github.com/gantrymq/gantry/internal/settings"
)

// HidePasswords overwrites the passwords in the command line that the process list shows. os.Args keeps them.
// Only main may call it, before anything else has a part of os.Args.
func HidePasswords() {
	shown := slices.Clone(os.Args)
	for i, from := range passwordsIn(shown) {
		// The strings of os.Args point into the memory from which the kernel reads the command line.
		os.Args[i] = strings.Clone(shown[i])
		memory := unsafe.Slice(unsafe.StringData(shown[i]), len(shown[i]))
		for j := from; j < len(memory); j++ {
			memory[j] = '*'
		}
	}
}

// passwordsIn maps the index of each argument with a password to the byte at which the password begins.
// It parses no flags, because the first process of a container only passes its arguments on.
func passwordsIn(args []string) map[int]int {
	flags := []string{"--secret-key", "--secretKey", "--password"}
	hasWord := func(words ...string) bool {
		return slices.ContainsFunc(args, func(arg string) bool { return slices.Contains(words, strings.ToLower(arg)) })
	}
	if hasWord("user", "users", "createuser", "updateuser") {
		flags = append(flags, "-p")
	}
	if hasWord("updateaclconfig") {
		flags = append(flags, "-s")
	}
	found := make(map[int]int)
	for i, arg := range args {
		pair := strings.TrimPrefix(strings.TrimPrefix(arg, "--set="), "-D")
		name, value, isPair := strings.Cut(pair, "=")
		switch {
		case i > 0 && slices.Contains(flags, args[i-1]):
			found[i] = 0
		case len(arg) > 2 && slices.Contains(flags, arg[:2]):
			found[i] = 2
		case isPair && (slices.Contains(flags, name) || settings.IsSecret(strings.TrimSpace(name))):
			found[i] = len(arg) - len(value)
		}
	}
	return found
}
