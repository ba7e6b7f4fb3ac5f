package catalog

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// A Value says how the text of a property's value turns into its stored form and back.
type Value struct {
	Placeholder string   // stands for the value in the help; "" for a switch
	Choices     []string // the usual texts, if there are only a few
	Empty       string   // the text that an emptied field of a form stands for, if there is one
	Parse       func(text string) (stored string, err error)

	show    func(stored string) string        // nil: the text is the stored form
	explain func(stored string) phrase.Phrase // nil: the text needs no explanation
}

// Show returns the text of a stored value.
func (v Value) Show(stored string) string {
	if v.show == nil {
		return stored
	}
	return v.show(stored)
}

// Explain is Show for a page, which may be in another language.
func (v Value) Explain(stored string) phrase.Phrase {
	if v.explain != nil {
		return v.explain(stored)
	}
	return Translatable(v.Show(stored))
}

// Translatable returns the text of a value as a phrase.
func Translatable(text string) phrase.Phrase {
	if word, ok := plainWords[text]; ok {
		return word
	}
	return phrase.Durations(text)
}

var plainWords = map[string]phrase.Phrase{
	"true": phrase.Of("yes"), "false": phrase.Of("no"), "normal": phrase.Of("normal"),
	"default": phrase.Of("default"), "forever": phrase.Of("forever"), unlimited: phrase.Of("unlimited"),
	"read-write": phrase.Of("read-write"), "read-only": phrase.Of("read-only"), "write-only": phrase.Of("write-only"), "none": phrase.Of("none"),
	"unspecified": phrase.Of("unspecified"), "fifo": phrase.Of("fifo"), "delay": phrase.Of("delay"), "transaction": phrase.Of("transaction"),
	"priority": phrase.Of("priority"), "lite": phrase.Of("lite"), "mixed": phrase.Of("mixed"), "off": phrase.Of("off"),
	metadata.ConflictWait: phrase.Of("wait"), metadata.ConflictSkip: phrase.Of("skip"), metadata.OrderByKey: phrase.Of("key"), orderByQueue: phrase.Of("queue"),
	metadata.OrderOfTopic: phrase.Of("topic (by key in FIFO topics, none in others)"),
}

// Switch is true or false. It also takes the other words that flags and YAML have for them.
var Switch = Value{Choices: []string{"true", "false"}, Parse: func(text string) (string, error) {
	switch strings.ToLower(text) {
	case "true", "t", "yes", "y", "on", "1":
		return "true", nil
	case "false", "f", "no", "n", "off", "0":
		return "false", nil
	}
	return "", phrase.Errorf("give true or false")
}}

// switchOrDefault is a Switch whose default is neither true nor false.
var switchOrDefault = Value{
	Choices: []string{"default", "true", "false"},
	Parse: func(text string) (string, error) {
		if strings.EqualFold(text, "default") {
			return "", nil
		}
		return Switch.Parse(text)
	},
	show: func(stored string) string { return cmp.Or(stored, "default") },
}

// Number is a whole number in a range.
func Number(least, most int64) Value {
	return Value{Placeholder: "N", Parse: func(text string) (string, error) {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < least || n > most {
			return "", phrase.Errorf("give a whole number from %d to %d", least, most)
		}
		return strconv.FormatInt(n, 10), nil
	}}
}

// OneOf is one of some words, in any letter case.
func OneOf(words ...string) Value { return storedAs(words, words) }

// storedAs is OneOf for words that have the stored forms at the same indexes.
func storedAs(words, stored []string) Value {
	return Value{
		Placeholder: "WORD", Choices: words,
		Parse: func(text string) (string, error) {
			i := slices.IndexFunc(words, func(word string) bool { return strings.EqualFold(word, text) })
			if i < 0 {
				return "", phrase.Errorf("give one of %s", strings.Join(words, ", "))
			}
			return stored[i], nil
		},
		show: func(value string) string {
			if i := slices.Index(stored, value); i >= 0 {
				return words[i]
			}
			return value
		},
	}
}

// messageTypes are in lower case for users, and in upper case for brokers.
func messageTypes() Value {
	stored := metadata.MessageTypes()
	stored = slices.Concat(stored[1:], stored[:1]) // UNSPECIFIED comes last
	v := storedAs(strings.Fields(strings.ToLower(strings.Join(stored, " "))), stored)
	v.show = strings.ToLower
	return v
}

// permissions are the words for the bits to read and to write, or RocketMQ's number with all its bits.
// A word is its own stored form, because it leaves the bit for templates as it is.
func permissions() Value {
	words := []string{"read-write", "read-only", "write-only", "none"}
	v := storedAs(words, []string{"6", "4", "2", "0"})
	v.Parse = func(text string) (string, error) {
		if word := strings.ToLower(text); slices.Contains(words, word) {
			return word, nil
		}
		if bits, err := Number(0, 7).Parse(text); err == nil {
			return bits, nil
		}
		return "", phrase.Errorf("give one of %s, or RocketMQ's number from 0 to 7", strings.Join(words, ", "))
	}
	return v
}

const unlimited = "unlimited"

// limit is an amount a second on each broker, or unlimited.
func limit(amount Value) Value {
	return Value{
		Placeholder: amount.Placeholder, Empty: unlimited,
		Parse: func(text string) (string, error) {
			if slices.Contains([]string{unlimited, "off", "none"}, strings.ToLower(text)) {
				return "", nil
			}
			stored, err := amount.Parse(text)
			if err != nil {
				return "", phrase.Errorf("%w, or %s", err, unlimited)
			}
			return stored, nil
		},
		show: func(stored string) string { return cmp.Or(stored, unlimited) },
		explain: func(stored string) phrase.Phrase {
			if stored == "" {
				return Translatable(unlimited)
			}
			return phrase.Of("%s on each broker", stored)
		},
	}
}

func bytesUpTo(most int64) Value {
	return Value{Placeholder: "SIZE", Parse: func(text string) (string, error) {
		n, err := human.ParseSize(text)
		if err != nil || n < 1 || n > most {
			return "", phrase.Errorf("give bytes such as 65536, 500kB or 10MiB, from 1 to %s", human.Size(most))
		}
		return strconv.FormatInt(n, 10), nil
	}}
}

// wholeHours is a retention time.
var wholeHours = Value{
	Placeholder: "DURATION", Empty: "default",
	Parse: func(text string) (string, error) {
		hours, err := parseHours(text)
		return storedHours(hours), err
	},
	show: func(stored string) string {
		hours, _ := strconv.ParseInt(stored, 10, 64) // "" is the broker's time
		return HoursText(hours)
	},
}

func storedHours(hours int64) string {
	if hours == 0 {
		return ""
	}
	return strconv.FormatInt(hours, 10)
}

// parseHours returns 0 for the broker's time.
func parseHours(s string) (hours int64, err error) {
	switch s = strings.ToLower(s); s {
	case "default":
		return 0, nil
	case "forever", "infinite", "unlimited":
		return lifetime.ForEver, nil
	}
	d, err := human.ParseDuration(s)
	if err != nil || d < time.Hour || d%time.Hour != 0 {
		return 0, phrase.Errorf("give whole hours with a unit, such as 6h, 30d or 1y, or else forever or default")
	}
	return int64(d / time.Hour), nil
}

// HoursText writes a retention time as users type it. 0 is the broker's time.
func HoursText(hours int64) string {
	switch {
	case hours <= 0:
		return "default"
	case hours >= lifetime.ForEver || hours > math.MaxInt64/int64(time.Hour):
		return "forever"
	}
	return human.Duration(time.Duration(hours) * time.Hour)
}

// subscriptionWait is stored as it is typed and shown as it is stored, so that an export gives the same
// attribute again. The default removes the attribute, which a Java broker rejects.
var subscriptionWait = Value{
	Placeholder: "DURATION", Empty: "default",
	Parse: func(text string) (string, error) {
		if text == "default" {
			return "", nil
		}
		if d, err := human.ParseDuration(text); err == nil && strings.Contains(text, "d") {
			text = strings.Replace(d.String(), "h0m0s", "h", 1) // the stored form has no days
		}
		_, err := metadata.ParseSubscriptionWait(text)
		return text, err
	},
	show: func(stored string) string { return cmp.Or(stored, "default") },
}

// prefetchLimit differs from a limit in that its default need not be unlimited.
var prefetchLimit = Value{
	Placeholder: "N", Empty: "default",
	Parse: func(text string) (string, error) {
		if strings.EqualFold(text, "default") {
			return "", nil
		}
		stored, err := limit(Number(1, metadata.MaxPrefetch)).Parse(text)
		if err != nil {
			return "", err
		}
		return cmp.Or(stored, metadata.PrefetchUnlimited), nil
	},
	show: func(stored string) string { return cmp.Or(stored, "default") },
}

// dedupWindow is stored in seconds.
var dedupWindow = Value{
	Placeholder: "DURATION", Empty: "default",
	Parse: func(text string) (string, error) {
		switch strings.ToLower(text) {
		case "default":
			return "", nil
		case "off", "none", "false", "0": // YAML reads off as false
			return metadata.DedupOff, nil
		}
		d, err := human.ParseDuration(text)
		if err != nil || d < metadata.MinDedupWindow || d > metadata.MaxDedupWindow || d%time.Second != 0 {
			return "", phrase.Errorf("give whole seconds with a unit from 10s to 24h, such as 5m, or else default or off")
		}
		return strconv.FormatInt(int64(d/time.Second), 10), nil
	},
	show: func(stored string) string {
		seconds, err := strconv.ParseInt(stored, 10, 64)
		switch {
		case err != nil:
			return "default"
		case stored == metadata.DedupOff:
			return "off"
		}
		return human.Duration(time.Duration(seconds) * time.Second)
	},
}
