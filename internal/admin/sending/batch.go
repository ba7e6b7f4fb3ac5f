package sending

import (
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/message"
)

// The bounds of a batch. Fewer messages gain little over a flight, and larger bodies are compressed if they go alone.
const (
	minBatch, maxBatch          = 16, 512
	maxBatchBytes, maxBatchBody = 128 << 10, 4096
)

// BatchLength returns how many of the first bodies should go as one Outgoing, if all have the topic and the properties of m.
// total is the number of messages that are being sent. A batch goes to one queue, so it takes no more than a queue's share.
func (s *Sender) BatchLength(m *message.Message, bodies [][]byte, total int) int {
	t := s.topics[m.Topic]
	if t == nil || !t.takesBatches || s.goesAlone || admin.IsOfGroup(m.Topic) {
		return 1
	}
	for name := range m.Properties.All() { // many others have no effect in a batch
		if name != message.PropTags && name != message.PropKeys && name != message.PropShardingKey {
			return 1
		}
	}
	queues := int(admin.NewTopicConfig(m.Topic).WriteQueueNums)
	if t.route != nil {
		queues = max(t.route.CountWriteQueues(), 1)
	}
	n, size := 0, 0
	for n < min(len(bodies), total/queues, maxBatch) && size < maxBatchBytes && len(bodies[n]) <= maxBatchBody {
		n, size = n+1, size+len(bodies[n])+len(m.Properties)
	}
	if n < minBatch {
		return 1
	}
	return n
}

// WithoutRejectedBatches returns the outcomes of a flight without the rejected batches at its end, which count as not
// sent. The Sender then makes no further batch, which finds the message that the broker does not take.
func (s *Sender) WithoutRejectedBatches(outcomes []Outcome) []Outcome {
	for last := len(outcomes) - 1; last >= 0 && outcomes[last].IsOfBatch && outcomes[last].Err != nil && !outcomes[last].IsDoubtful; last-- {
		outcomes, s.goesAlone = outcomes[:last], true
	}
	return outcomes
}

func withBodies(m message.Message, bodies [][]byte) []*message.Message {
	all, batch := make([]message.Message, len(bodies)), make([]*message.Message, len(bodies))
	for i, body := range bodies {
		m.Body = body
		all[i], batch[i] = m, &all[i]
	}
	return batch
}

// AppendEach appends an outcome for each of the n messages of an Outgoing.
func (o Outcome) AppendEach(dst []Outcome, n int) []Outcome {
	ids, offsetIDs := o.MsgID, o.OffsetMsgID
	for range n {
		if n > 1 {
			o.MsgID, ids, _ = strings.Cut(ids, ",")
			o.OffsetMsgID, offsetIDs, _ = strings.Cut(offsetIDs, ",")
		}
		dst = append(dst, o)
		o.QueueOffset++
	}
	return dst
}
