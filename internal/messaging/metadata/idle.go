package metadata

// TopicAttributeLacks says why an attribute of a topic has no effect on this broker.
// It returns "" for one that is honoured.
func TopicAttributeLacks(name, value string) string { return lacksOf(topicAttributes, name, value) }

// GroupAttributeLacks is TopicAttributeLacks for an attribute of a group.
func GroupAttributeLacks(name, value string) string { return lacksOf(groupAttributes, name, value) }

func lacksOf(known map[string]attribute, name, value string) string {
	switch a, ok := known[name]; {
	case !ok:
		return "it is not known"
	case a.lacking != nil:
		return a.lacking(value)
	}
	return ""
}
