package metadata

// TopicAttributeLacks says why an attribute of a topic has no effect on this broker.
// It returns "" for one that is honoured.
func TopicAttributeLacks(name, value string) string { return lacksOf(topicAttributes, name, value) }

// GroupAttributeLacks is TopicAttributeLacks for an attribute of a group.
func GroupAttributeLacks(name, value string) string { return lacksOf(groupAttributes, name, value) }

func lacksOf(known map[string]attribute, name, value string) string {
	if a, ok := known[name]; ok {
		return a.lacks(value)
	}
	return "it is not known"
}
