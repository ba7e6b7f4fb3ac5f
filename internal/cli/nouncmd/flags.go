package nouncmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
)

// flags declares the flags of a verb. Every verb has -b, -c, -n and -v already.
type flags struct {
	*pflag.FlagSet
	cmd *cobra.Command
	now func() time.Time
}

// parsed is verbs.Flag for a flag without a default.
func parsed[T any](f flags, long, short, kind, usage string, parse func(string) (T, error)) *T {
	return verbs.Flag(f.FlagSet, long, short, kind, *new(T), usage, parse)
}

// name declares a flag for a name.
func (f flags) name(long, short, usage string) *string {
	return parsed(f, long, short, "NAME", usage, verbs.ParseName)
}

// names declares a flag for names with commas between them. Repeating it adds names.
func (f flags) names(long, short, usage string) *[]string {
	var all []string
	return parsed(f, long, short, "LIST", usage, func(s string) ([]string, error) {
		for name := range strings.SplitSeq(s, ",") {
			if name = strings.TrimSpace(name); name == "" {
				return nil, errors.New("a name is empty")
			}
			all = append(all, name)
		}
		return all, nil
	})
}

// Choices is the annotation of a flag that has its possible values.
const Choices = "choices"

// suggest gives shells the words to complete a flag with.
func (f flags) suggest(long string, words ...string) {
	_ = f.SetAnnotation(long, Choices, words) // the flag exists
}

// choice declares a flag for one of some words, in any letter case.
func (f flags) choice(long, usage string, words ...string) *string {
	defer f.suggest(long, words...)
	return parsed(f, long, "", "WORD", usage+": "+strings.Join(words, ", "), func(s string) (string, error) {
		for _, w := range words {
			if strings.EqualFold(s, w) {
				return w, nil
			}
		}
		return "", fmt.Errorf("give one of %s", strings.Join(words, ", "))
	})
}

// duration declares a flag for a duration that may be 0.
func (f flags) duration(long string, initial time.Duration, usage string) *time.Duration {
	return verbs.Durations{}.Flag(f.FlagSet, long, initial, usage)
}

// moment declares a flag for a time.
func (f flags) moment(long, usage string) *time.Time {
	return f.momentBy(msgtext.ParseTypedTime, long, usage)
}

func (f flags) momentBy(parse func(string, time.Time) (int64, error), long, usage string) *time.Time {
	return parsed(f, long, "", "TIME", usage, func(s string) (time.Time, error) {
		ms, err := parse(s, f.now())
		return time.UnixMilli(ms), err
	})
}

// require makes flags mandatory.
func (f flags) require(longs ...string) {
	for _, long := range longs {
		f.Lookup(long).Usage += " (required)"
		_ = f.cmd.MarkFlagRequired(long) // the flag exists
	}
}

// flagSynonyms has the flags of other tools that mean the same as one of ours.
var flagSynonyms = map[string]string{
	"partitions": "queues", "topics": "topic", "attributes": "attribute", "compact": "compaction", "orderly": "ordered", "max-retries": "retries",
	"namesrvAddr": "namesrv", "clusterName": "cluster",
}

// respellFlags lets a verb take the synonyms of its own and of its inherited flags.
func respellFlags(own *pflag.FlagSet) func(*pflag.FlagSet, string) pflag.NormalizedName {
	has := map[string]bool{"namesrv": true, "cluster": true}
	own.VisitAll(func(f *pflag.Flag) { has[f.Name] = true })
	return func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if ours := flagSynonyms[name]; has[ours] && !has[name] {
			name = ours
		}
		return pflag.NormalizedName(name)
	}
}

// checkSet rejects a --set whose key is a flag of the verb. Other tools change a topic that way,
// but ours is for the properties of a configuration file.
func checkSet(cmd *cobra.Command) error {
	pairs, _ := cmd.Flags().GetStringArray("set") // it is the root's flag
	for _, pair := range pairs {
		key, _, _ := strings.Cut(pair, "=")
		word, _, _ := strings.Cut(key, ".") // as in Kafka's retention.ms
		if f := cmd.LocalFlags().Lookup(word); f != nil {
			return verbs.Usagef("--set %s: --set is for the properties of a configuration file; use --%s", key, f.Name)
		}
	}
	return nil
}
