package msgtext

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/message"
)

// withLabels adds the properties that have fields of their own.
func (j *Message) withLabels(p message.Properties) (_ message.Properties, err error) {
	if j.Delay != "" || j.DeliverAt != "" {
		return p, errors.New("delay and deliverAt cannot be imported: remove them, or send the message over HTTP")
	}
	keys, wholeKeys, err := joinKeys(j.Keys)
	if err != nil {
		return p, fmt.Errorf("keys: %w", err)
	}
	for _, label := range [...]struct{ field, property, value string }{
		{"tags", message.PropTags, j.Tags},
		{"tag", message.PropTags, j.Tag},
		{"keys", message.PropKeys, keys},
		{"keys", sharding.PropWholeKeys, wholeKeys},
		{"messageGroup", message.PropShardingKey, j.MessageGroup},
	} {
		if label.value == "" {
			continue
		}
		if p, err = withProperty(p, label.property, label.value); err != nil {
			return p, fmt.Errorf("%s: %w", label.field, err)
		}
	}
	return p, nil
}

// joinKeys is sharding.JoinKeys for the field keys, which is a list, or a text with spaces between the keys.
func joinKeys(field any) (joined, whole string, err error) {
	switch field := field.(type) {
	case nil:
		return "", "", nil
	case string:
		return field, "", nil
	case []any:
		keys := make([]string, len(field))
		for i, element := range field {
			if keys[i], _ = element.(string); strings.TrimSpace(keys[i]) == "" || strings.Contains(keys[i], "\t") {
				return "", "", fmt.Errorf("key %d is no string, is empty, or has a tab", i+1)
			}
		}
		joined, whole = sharding.JoinKeys(keys)
		return joined, whole, nil
	}
	return "", "", errors.New("write a string, or an array of strings")
}

// withProperty adds a property, unless p has it with another value.
func withProperty(p message.Properties, name, value string) (message.Properties, error) {
	switch old, ok := p.Get(name); {
	case value == old:
		return p, nil
	case ok:
		return p, fmt.Errorf("%q, but the properties have %s %q: remove one", value, name, old)
	}
	return p.Set(name, value), message.CheckProperty(name, value)
}

// unknownFields collects the names of the JSON fields that no message has. Several goroutines may use it.
type unknownFields struct {
	mu    sync.Mutex
	names []string
}

// The bounds of unknownFields.
const maxUnknownFields, maxFieldName = 50, 40

// add does nothing if u is nil.
func (u *unknownFields) add(name string) {
	if u == nil {
		return
	}
	name = base.Clip(name, maxFieldName)
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.names) < maxUnknownFields && !slices.Contains(u.names, name) {
		u.names = append(u.names, name)
	}
}

func (u *unknownFields) sorted() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Sorted(slices.Values(u.names))
}
