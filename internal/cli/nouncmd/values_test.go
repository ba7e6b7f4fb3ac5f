package nouncmd

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

func FuzzValues(f *testing.F) {
	for _, seed := range []string{"+a=b", "-a", "a=", "-2h", "latest", "17"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if name, value, err := parseAttribute(text); err == nil && value != nil {
			if sent, err := metadata.ParseAttributes("+" + name + "=" + *value); err != nil || len(sent) != 1 || sent["+"+name] != *value {
				t.Errorf("a broker reads %v, %v", sent, err)
			}
		}
		if at, err := parsePlace(text, time.Unix(1e9, 0)); err == nil && !at.IsZero() && at.UnixMilli() < 0 {
			t.Errorf("%v would mean the end to a broker", at)
		}
	})
}

func TestExamplesOfTopicsAndGroupsAreValid(t *testing.T) {
	for _, n := range []noun{topicNoun, groupNoun} {
		for _, v := range n.verbs {
			for example := range strings.SplitSeq(v.examples, "\n") {
				cmd, args, err := (&rig{t: t}).root(nil).Find(strings.Fields(n.name + " " + v.word() + " " + example))
				if err := errors.Join(err, cmd.ParseFlags(args), cmd.ValidateArgs(cmd.Flags().Args()), cmd.ValidateRequiredFlags()); err != nil {
					t.Errorf("%s %s %s: %v", n.name, v.word(), example, err)
				}
			}
		}
	}
}
