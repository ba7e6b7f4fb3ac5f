package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/remoting"
)

// flagOfField has the long flags whose names differ from those of the fields that they set.
var flagOfField = map[string]string{"notifyConsumerIdsChangedEnable": "notifyConsumerIdsChanged"}

// keyOfField does the same for the keys of a JSON file.
var keyOfField = map[string]string{"unit": "topicSysFlag", "hasUnitSub": "topicSysFlag"}

func topicFields(t remoting.TopicConfig) []field {
	return []field{
		{"readQueueNums", t.ReadQueueNums}, {"writeQueueNums", t.WriteQueueNums}, {"perm", t.Perm}, {"order", t.Order},
		{"unit", t.TopicSysFlag&topicUnit != 0}, {"hasUnitSub", t.TopicSysFlag&topicHasUnitSub != 0}, {"topicFilterType", t.TopicFilterType},
	}
}

// replacedFields is groupFields without the attributes, which an update keeps.
func replacedFields(g remoting.GroupConfig) []field {
	if set := strings.TrimSpace(string(g.SubscriptionDataSet)); set == "[]" || set == "null" {
		g.SubscriptionDataSet = nil
	}
	return slices.DeleteFunc(groupFields(g), func(f field) bool { return f.name == "attributes" || f.name == "groupName" })
}

// A replaced is topics or groups. mqadmin's verbs replace their whole configuration T, and scripts
// rely on that, so the verbs only warn of the settings that they reset unasked.
type replaced[T admin.Config] struct {
	*admin.Kind[T]
	name   func(T) string
	fields func(T) []field
	one    func(a *admin.Admin, ctx context.Context, addr, name string) (T, bool, error)
}

var (
	replacedTopics = replaced[remoting.TopicConfig]{
		admin.TopicKind, func(t remoting.TopicConfig) string { return t.TopicName }, topicFields, (*admin.Admin).TopicConfigAt,
	}
	replacedGroups = replaced[remoting.GroupConfig]{
		admin.GroupKind, func(g remoting.GroupConfig) string { return g.GroupName }, replacedFields, (*admin.Admin).GroupConfigAt,
	}
)

// warnOfFlags names each setting that a verb is about to reset because no flag has named it.
func (r replaced[T]) warnOfFlags(ctx context.Context, s *session, f flags, where target, after T) {
	r.warn(ctx, s, where, []T{after}, func(_ int, field string) string {
		long := cmp.Or(flagOfField[field], field)
		switch flag := f.cmd.Flags().Lookup(long); {
		case flag == nil:
			return "this verb has no flag for it"
		case !f.given(long):
			return "-" + flag.Shorthand + " is left out"
		}
		return ""
	})
}

// warnOfList is warnOfFlags for the results of readList.
func (r replaced[T]) warnOfList(ctx context.Context, s *session, where target, after []T, texts [][]byte) {
	r.warn(ctx, s, where, after, func(i int, field string) string {
		key := cmp.Or(keyOfField[field], field)
		cause := "the file has no " + key + " for it"
		_ = jsonscan.Members(texts[i], func(name, _ []byte) error { // it has been decoded
			if text, _ := jsonscan.Text(name); jsonscan.SameName([]byte(text), key) {
				cause = ""
			}
			return nil
		})
		return cause
	})
}

// warn compares configurations with those of the brokers. omitted says why the user has not chosen a
// field of after[i], or returns "" if the user has.
func (r replaced[T]) warn(ctx context.Context, s *session, where target, after []T, omitted func(i int, field string) string) {
	brokers, _ := s.brokers(ctx, where) // the update reports the error
	resets, err := admin.Gather(admin.Leaders(brokers), func(b admin.Broker) (lines []string, err error) {
		present, err := r.read(ctx, s, b.Addr, after)
		for i, config := range after {
			before, exists := present[r.name(config)]
			if !exists {
				continue
			}
			wanted := r.fields(config)
			for j, old := range r.fields(before) {
				if fmt.Sprint(old.value) == fmt.Sprint(wanted[j].value) {
					continue
				}
				if cause := omitted(i, old.name); cause != "" {
					lines = append(lines, fmt.Sprintf("%s of %s %s on %s is reset from %v to %v, because %s", old.name, r.Noun, r.name(config), b.Addr, old.value, wanted[j].value, cause))
				}
			}
		}
		return lines, err
	})
	for _, line := range resets {
		s.Note("warning: %s", line)
	}
	which, name := "these "+r.Noun+"s", "NAME"
	if len(after) == 1 {
		name = r.name(after[0])
		which = r.Noun + " " + name
	}
	if admin.HasCode(err, remoting.CodeNoPermission) {
		s.Note("warning: you may not read %s, so settings that you have not named may be reset unseen", which)
	}
	if len(resets) > 0 {
		s.Note(`"gantry %s update %s" changes only what it names`, r.Noun, name)
	}
}

// read returns at least what a broker has of some names. Reading one needs no right to the cluster.
func (r replaced[T]) read(ctx context.Context, s *session, addr string, of []T) (map[string]T, error) {
	if len(of) != 1 {
		return r.TableAt(s.Admin, ctx, addr)
	}
	config, exists, err := r.one(s.Admin, ctx, addr, r.name(of[0]))
	if !exists {
		return nil, err
	}
	return map[string]T{r.name(of[0]): config}, nil
}
