package handler

// FieldSaveOffsets is Gantry's addition to QUERY_CONSUMER_OFFSET. With the value "true"
// the broker saves its consumer offsets before it answers. Java brokers ignore it.
const FieldSaveOffsets = "gantrySaveOffsets"
