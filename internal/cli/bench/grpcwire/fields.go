package grpcwire

import (
	"fmt"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Sends, deliveries and acks are encoded and read field by field, without an allocation. The
// guard counts those of its whole process, and protobuf's would hide the broker's.

// Field numbers of RocketMQ's .proto files.
const (
	fieldStatus, fieldDelivered                    = 1, 2        // of responses
	fieldCode, fieldText                           = 1, 2        // of Status
	fieldMessages                                  = 1           // of SendMessageRequest
	fieldSystem, fieldBody                         = 3, 4        // of Message
	fieldKeys, fieldID, fieldBornTime, fieldHandle = 2, 3, 7, 12 // of SystemProperties
	fieldSeconds, fieldNanos                       = 1, 2        // of Timestamp
	fieldEntries                                   = 3           // of AckMessageRequest
	fieldEntryID, fieldEntryHandle                 = 1, 2        // of AckMessageEntry
)

// encode is for what is encoded once. The server rejects what could not be encoded.
func encode(m proto.Message) []byte {
	b, _ := proto.Marshal(m)
	return b
}

// appendField appends a field whose value is the parts, one after the other.
func appendField(dst []byte, number protowire.Number, parts ...[]byte) []byte {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	dst = protowire.AppendVarint(protowire.AppendTag(dst, number, protowire.BytesType), uint64(size))
	for _, part := range parts {
		dst = append(dst, part...)
	}
	return dst
}

func appendNumber(dst []byte, number protowire.Number, n int64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(dst, number, protowire.VarintType), uint64(n))
}

// field returns the value of a field without its length, or the bytes of a number. It returns
// nil if the message has no such field, or is malformed before it.
func field(message []byte, wanted protowire.Number) []byte {
	for {
		number, typ, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if number == wanted {
			_, _, tagSize := protowire.ConsumeTag(message)
			value := message[tagSize:size]
			if typ == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			return value
		}
		message = message[size:]
	}
}

// refusal returns the error that a Status reports. A missing one is an error too.
func refusal(status []byte) error {
	code, _ := protowire.ConsumeVarint(field(status, fieldCode))
	if c := pb.Code(code); c != pb.Code_OK && c != pb.Code_MESSAGE_NOT_FOUND {
		return fmt.Errorf("the server responds %v: %s", c, field(status, fieldText))
	}
	return nil
}
