package admin

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[\w./:,@%+-]+$`)

// ShellWord quotes text, which may be a remote broker's, as one word of a POSIX shell.
func ShellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
