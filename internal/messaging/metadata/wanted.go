package metadata

import "cmp"

// WantedAttributes are the values that attributes are to have. A nil value removes its attribute,
// and one that is not named stays.
type WantedAttributes map[string]*string

// ForTopic returns the changes for Topics.Update that lead from current to w, or the reason why
// that would reject them. Unlike changes, w can be applied any number of times.
func (w WantedAttributes) ForTopic(current map[string]string, exists bool) (map[string]string, error) {
	return w.changes(topicAttributes, current, exists)
}

// ForGroup is ForTopic for Groups.Update.
func (w WantedAttributes) ForGroup(current map[string]string, exists bool) (map[string]string, error) {
	return w.changes(groupAttributes, current, exists)
}

func (w WantedAttributes) changes(known map[string]attribute, current map[string]string, exists bool) (map[string]string, error) {
	changes := make(map[string]string)
	for name, value := range w {
		a, isKnown := known[name]
		_, isSet := current[name]
		switch {
		case value == nil && (isSet || !isKnown):
			changes["-"+name] = ""
		case value == nil:
		case exists && isKnown && !a.changeable && *value == cmp.Or(current[name], a.oneOf[0]):
			// A broker rejects such an attribute even with the value that it has. The first value is the default.
		default:
			changes["+"+name] = *value
		}
	}
	_, err := alter(known, current, changes, !exists)
	return changes, err
}
