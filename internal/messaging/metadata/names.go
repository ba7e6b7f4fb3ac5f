package metadata

import (
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/erasure"
	"github.com/gantrymq/gantry/message"
)

// Names of system topics. Package message has those that the store uses.
const (
	TemplateTopic          = "TBW102" // the model for topics that a send creates
	SelfTestTopic          = "SELF_TEST_TOPIC"
	BenchmarkTopic         = "BenchmarkTest"
	OffsetMovedTopic       = "OFFSET_MOVED_EVENT"
	TransCheckMaxTimeTopic = "TRANS_CHECK_MAX_TIME_TOPIC"
	TraceTopic             = "RMQ_SYS_TRACE_TOPIC"
	CheckpointTopic        = "CHECKPOINT_TOPIC"
	RevivePrefix           = message.SystemPrefix + "REVIVE_LOG_"   // and the cluster: notes about popped messages
	EndedRetriesTopic      = message.SystemPrefix + "ended_retries" // marks of seeks and purges; see package retries

	rocksDBHalfTopic   = "RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC"
	rocksDBOpHalfTopic = "RMQ_SYS_ROCKSDB_TRANS_OP_HALF_TOPIC"

	syncMemberPrefix = message.SystemPrefix + "SYNC_BROKER_MEMBER_"
	replySuffix      = "_REPLY_TOPIC"
)

// Lengths of names in bytes.
const (
	MaxTopicLength      = 127
	MaxRetryTopicLength = 255 // topics of retries and dead letters
	MaxGroupLength      = 120
)

// Bounds of what one broker keeps.
const (
	// MaxQueueNums bounds the queues of a stored topic, and so queue ids.
	MaxQueueNums = 1 << 17
	// MaxNewQueueNums bounds the queues that an administrator gives a topic. With more, the list of
	// their offsets can outgrow a frame, and a name server may reject the topic.
	MaxNewQueueNums = 1 << 16
	MaxTopics       = 1 << 18
	MaxGroups       = 1 << 18
)

// InvalidError says why a name, an attribute or a configuration was rejected, in
// words for the remark of INVALID_PARAMETER; upstream's own where it has some.
type InvalidError struct{ Reason string }

func (e *InvalidError) Error() string { return e.Reason }

func invalid(parts ...string) error { return &InvalidError{strings.Join(parts, "")} }

// legalNames is upstream's text for what names consist of.
const legalNames = ", contains illegal characters, allowing only ^[%|a-zA-Z0-9_-]+$"

func legal(name string) bool { return name == "" || base.IsPlainName(name) }

// servable reports whether a name from a file is one that requests can name.
func servable(name string) bool {
	if strings.HasPrefix(name, message.RetryPrefix) { // %RETRY%group+topic holds retries of pops
		name = strings.Replace(name, "+", "_", 1)
	}
	return name != "" && len(name) <= MaxRetryTopicLength && legal(name)
}

// ValidTopic checks the name of a topic. Errors are *InvalidError
// (upstream: TopicValidator.validateTopic).
func ValidTopic(name string) error {
	limit := MaxTopicLength
	if strings.HasPrefix(name, message.RetryPrefix) || strings.HasPrefix(name, message.DLQPrefix) {
		limit = MaxRetryTopicLength
	}
	switch {
	case strings.TrimSpace(name) == "":
		return invalid("The specified topic is blank.")
	case !legal(name):
		return invalid("The specified topic: ", name, legalNames)
	case len(name) <= limit:
		return nil
	case limit == MaxTopicLength:
		return invalid("The specified topic: ", name, ", is longer than topic max length: ", strconv.Itoa(limit))
	}
	return invalid("The specified topic is DLQ or Retry topic: ", name, ", and it's longer than topic max length: ", strconv.Itoa(limit))
}

// ValidStoredTopic is ValidTopic for a message that is stored already. It also accepts the
// topics that only a broker makes, whose names hold that of a cluster or a group.
func ValidStoredTopic(name string) error {
	if IsReviveTopic(name) || strings.HasPrefix(name, message.RetryPrefix) || strings.HasPrefix(name, message.DLQPrefix) {
		return nil
	}
	return ValidTopic(name)
}

// ValidGroup checks the name of a new group of consumers or producers
// (upstream: TopicValidator.validateGroup). Errors are *InvalidError.
func ValidGroup(name string) error {
	switch {
	case strings.TrimSpace(name) == "":
		return invalid("The specified group is blank.")
	case !legal(name):
		return invalid("The specified group: ", name, legalNames)
	case len(name) > MaxGroupLength:
		return invalid("The specified group: ", name, ", is longer than group max length: ", strconv.Itoa(MaxGroupLength))
	}
	return nil
}

// IsForbiddenForSend reports whether clients may not send to a topic.
func IsForbiddenForSend(topic string) bool {
	switch topic {
	case message.ScheduleTopic, message.HalfTopic, message.OpHalfTopic, rocksDBHalfTopic, rocksDBOpHalfTopic,
		TransCheckMaxTimeTopic, SelfTestTopic, OffsetMovedTopic, message.TimerTopic, EndedRetriesTopic, erasure.Topic:
		return true
	}
	return IsReviveTopic(topic)
}

// IsReviveTopic reports whether topic is the revive topic of some cluster.
func IsReviveTopic(topic string) bool { return strings.HasPrefix(topic, RevivePrefix) }

// systemTopics are those of every broker.
var systemTopics = []string{
	TemplateTopic, message.ScheduleTopic, BenchmarkTopic, message.HalfTopic, TraceTopic, message.OpHalfTopic,
	TransCheckMaxTimeTopic, SelfTestTopic, OffsetMovedTopic, CheckpointTopic, rocksDBHalfTopic, rocksDBOpHalfTopic,
}

// IsSystemTopic reports whether a topic is a system topic at every broker.
func IsSystemTopic(name string) bool {
	return slices.Contains(systemTopics, name) || strings.HasPrefix(name, message.SystemPrefix)
}

// RetryTopic is the topic of a group's retries.
func RetryTopic(group string) string { return message.RetryPrefix + group }

// IsRetryTopic reports whether topic holds the retries of a consumer group.
func IsRetryTopic(topic string) bool { return strings.HasPrefix(topic, message.RetryPrefix) }

// DLQTopic is the topic of a group's dead letters.
func DLQTopic(group string) string { return message.DLQPrefix + group }
