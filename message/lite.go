package message

import "strings"

// PropLiteTopic names the lite topic of a message. The message's own topic is the parent.
const PropLiteTopic = "__LITE_TOPIC"

const (
	liteSep    = "$"
	litePrefix = LightPrefix + liteSep
)

// LiteQueue returns the name of the light queue that holds a lite topic. With an empty name,
// it returns the prefix that all lite topics of the parent share.
func LiteQueue(parent, name string) string { return litePrefix + parent + liteSep + name }

// ParseLiteQueue undoes LiteQueue. ok is false for any other queue.
func ParseLiteQueue(queue string) (parent, name string, ok bool) {
	rest, ok := strings.CutPrefix(queue, litePrefix)
	parent, name, _ = strings.Cut(rest, liteSep)
	if !ok || parent == "" || name == "" {
		return "", "", false
	}
	return parent, name, true
}

// EntersLightQueues reports whether a new record of topic gets a place in the light queues that it
// names. It is stricter than AllowsLightQueues: a dead letter has had its place already, and a half
// message gets one when its transaction is committed.
func EntersLightQueues(topic string) bool {
	const abandonedHalfTopic = "TRANS_CHECK_MAX_TIME_TOPIC"
	return AllowsLightQueues(topic) && !strings.HasPrefix(topic, DLQPrefix) && topic != HalfTopic && topic != abandonedHalfTopic
}
