package remoting

// QueueEndsRequest is the header of 60100 GANTRY_GET_QUEUE_ENDS. A replica that has the commit
// log from First to End asks for the ends of the queues without a record in that part.
type QueueEndsRequest struct {
	First, End int64
	// The response begins after this queue, the last one of the previous response.
	AfterTopic   string
	AfterQueueID int32
}

func (h *QueueEndsRequest) fields(v *fieldVisitor) {
	v.i64("first", &h.First)
	v.i64("end", &h.End)
	v.optStr("afterTopic", &h.AfterTopic)
	v.optI32("afterQueueId", &h.AfterQueueID, 0)
}

// QueueEnds is the response to 60100 GANTRY_GET_QUEUE_ENDS.
type QueueEnds struct {
	Ends []QueueEnd // sorted by topic and queue id
	More bool
}

func (b *QueueEnds) members(o *object) {
	list(o, "ends", &b.Ends)
	o.boolean("more", &b.More)
}

// QueueEnd is the offset that the next message of a queue gets.
type QueueEnd struct {
	Topic   string
	QueueID int32
	Offset  int64
	Batch   bool
}

func (b *QueueEnd) members(o *object) {
	o.boolean("batch", &b.Batch)
	o.i64("offset", &b.Offset)
	o.i32("queueId", &b.QueueID)
	o.str("topic", &b.Topic)
}
