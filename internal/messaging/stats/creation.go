package stats

import "time"

var (
	descTopicCreation = desc("topic_create_execution_time_milliseconds", "Time of an administrator's request that creates or changes topics.", "invocation_status", "is_system")
	descGroupCreation = desc("consumer_group_create_execution_time_milliseconds", "Time of an administrator's request that creates or changes groups.", "invocation_status")
)

// creationBounds are bucket bounds in ms, as upstream's.
var creationBounds = []float64{10, 100, 1000, 3000, 5000}

// creations are the times of one kind of request.
type creations struct{ succeeded, failed tally }

func (r *creations) add(took time.Duration, err error) {
	if err == nil {
		r.succeeded.add(took.Milliseconds(), creationBounds)
	} else {
		r.failed.add(took.Milliseconds(), creationBounds)
	}
}

// TopicsUpdated counts a request that has created or changed topics, or failed with err.
func (s *Counters) TopicsUpdated(system bool, took time.Duration, err error) {
	if system {
		s.systemTopicUpdates.add(took, err)
	} else {
		s.topicUpdates.add(took, err)
	}
}

// GroupsUpdated is TopicsUpdated for groups.
func (s *Counters) GroupsUpdated(took time.Duration, err error) { s.groupUpdates.add(took, err) }

func (c collector) creations() {
	for status, of := range map[string]func(*creations) *tally{
		"success": func(r *creations) *tally { return &r.succeeded },
		"failure": func(r *creations) *tally { return &r.failed },
	} {
		c.tally(descTopicCreation, of(&c.Counters.topicUpdates), creationBounds, status, yes(false))
		c.tally(descTopicCreation, of(&c.Counters.systemTopicUpdates), creationBounds, status, yes(true))
		c.tally(descGroupCreation, of(&c.Counters.groupUpdates), creationBounds, status)
	}
}
