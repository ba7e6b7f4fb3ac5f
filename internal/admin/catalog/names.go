package catalog

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/spelling"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// nameCheck returns valid with an error for people where that has RocketMQ's regular expression.
func nameCheck(noun string, valid func(string) error) func(string) error {
	return func(name string) error {
		if strings.TrimSpace(name) == "" || base.IsPlainName(name) {
			return valid(name)
		}
		reason := fmt.Sprintf("the %s name %q has illegal characters; use the letters A to Z and a to z, digits, - and _", noun, name)
		legal := strings.Join(strings.FieldsFunc(name, func(r rune) bool { return !base.IsPlainName(string(r)) }), "_")
		if valid(legal) == nil {
			reason += fmt.Sprintf(", as in %q", legal)
		}
		return &metadata.InvalidError{Reason: reason}
	}
}

// Suggest returns the end of a sentence that names another topic or group with a similar name, or "".
func (k planner[T]) Suggest(ctx context.Context, a *admin.Admin, name string) string {
	names, _ := k.Names(ctx, a) // they are only for a hint
	if like := spelling.Closest(name, slices.DeleteFunc(names, func(other string) bool { return other == name })); like != "" {
		return fmt.Sprintf("; did you mean %q?", like)
	}
	return ""
}

// MaxNamed bounds the names in a sentence, and the findings of one kind that get a sentence each.
const MaxNamed = 6

// Few joins the first MaxNamed names, and says how many more there are.
func Few(names []string) string {
	if len(names) > MaxNamed {
		return fmt.Sprintf("%s … +%d", strings.Join(names[:MaxNamed], ", "), len(names)-MaxNamed)
	}
	return strings.Join(names, ", ")
}
