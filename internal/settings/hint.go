package settings

import (
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base/spelling"
)

// Hint says which setting an unknown name probably means. It returns "" for a
// name in the table, and for one that resembles none.
func Hint(name string) string {
	if today, ok := renamed[name]; ok {
		return "RocketMQ 4.9 and 5.x ignore it too, their name is " + today + "; existing files keep their size"
	}
	if slices.Contains(lookalikes, name) {
		return ""
	}
	typed := strings.ToLower(separators.Replace(name))
	// Longer names may have more typing errors: one to three.
	best, least := "", min(1+len(typed)/7, 3)+1
	for _, owner := range owners {
		for _, s := range table[owner] {
			if s.name == name {
				return ""
			}
			known := strings.ToLower(s.name)
			if strings.Replace(known, "enable", "", 1) == strings.Replace(typed, "enable", "", 1) {
				best, least = s.name, 0 // "enable" is missing, or at the other end
			} else if len(typed) < len(known)+least {
				if d := spelling.Slips(typed, known); d < least || d == least && best != "" && strings.HasPrefix(known, typed) && !strings.HasPrefix(strings.ToLower(best), typed) { // the first prefix wins a tie
					best, least = s.name, d
				}
			}
		}
	}
	if best == "" {
		return ""
	}
	return "did you mean " + best + "?"
}

var separators = strings.NewReplacer("_", "", "-", "", ".", "")
