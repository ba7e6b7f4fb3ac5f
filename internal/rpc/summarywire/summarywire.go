// Package summarywire has the requests with which a Gantry broker reports on all its topics or
// groups at once. RocketMQ needs a request or two for each topic and each group.
//
// Bodies are JSON. Times are ms since 1970.
package summarywire

// Bounds of GANTRY_GET_TOPIC_SUMMARIES.
const (
	MaxBody   = 1 << 20 // bytes
	MaxTopics = 2000    // whose names always fit
)

// A Topic is an entry of the response to GANTRY_GET_TOPIC_SUMMARIES, whose body lists topic names.
// Topics that do not exist are left out.
type Topic struct {
	Name          string `json:"topic"`
	Messages      int64  `json:"messages"`
	Bytes         int64  `json:"bytes"`         // in the log, estimated from the sizes of the newest records
	LastTimestamp int64  `json:"lastTimestamp"` // 0: it has no messages
}

// FieldAges, if "true" in GANTRY_GET_GROUP_SUMMARIES, asks for Group.Age, which needs reads of the disk.
const FieldAges = "ages"

// A Group is an entry of the response to GANTRY_GET_GROUP_SUMMARIES.
type Group struct {
	Name   string   `json:"group"`
	Topics []string `json:"topics"` // in which it has offsets, sorted
	Lag    int64    `json:"lag"`    // as in the metrics
	Age    int64    `json:"ageMs"`  // of the oldest message that waits
	TPS    float64  `json:"tps"`
	Limit  Limit    `json:"limit,omitempty"`
}

// A Limit says that the broker itself keeps a group from the messages that wait for it. It is "" if
// the group gets all that it asks for.
type Limit string

// The limits.
const (
	Paused      Limit = "paused"
	RateLimited Limit = "rate-limited"
)

// MaxQueues bounds the entries of ownfield.Lags, so that they fit into a header.
const MaxQueues = 20_000

// A Queue is an entry of ownfield.Lags.
type Queue struct {
	ID    int32 `json:"queueId"`
	Lag   int64 `json:"lag"`
	Age   int64 `json:"ageMs"`
	Limit Limit `json:"limit,omitempty"`
}

// FieldKey is the key or unique key in GANTRY_LIST_TOPICS_WITH_KEY. The response lists the names of the
// topics that have a message with it, or whose index cannot be read.
const FieldKey = "key"
