package grpcapi

import (
	"fmt"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// maxItems bounds the items of all lists and maps in a request. An item of two bytes
// takes over a hundred once it is decoded, which happens before authentication.
const maxItems = 2 * maxEntries * maxProperties

// A boundedCodec refuses requests with more than maxItems items.
type boundedCodec struct{ encoding.CodecV2 }

func (c boundedCodec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(proto.Message)
	if !ok || data.Len() <= 2*maxItems {
		return c.CodecV2.Unmarshal(data, v)
	}
	buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buf.Free()
	if n := countItems(buf.ReadOnlyData(), m.ProtoReflect().Descriptor()); n > maxItems {
		return fmt.Errorf("the lists of the request have %d items, at most %d", n, maxItems)
	}
	return proto.Unmarshal(buf.ReadOnlyData(), m)
}

// countItems counts the items of lists and maps in an encoded message, up to the first
// malformed field. No message of the service contains itself, so the depth is small.
func countItems(data []byte, of protoreflect.MessageDescriptor) (n int) {
	for {
		number, typ, size := protowire.ConsumeField(data)
		if size < 0 {
			return n
		}
		if field := of.Fields().ByNumber(number); field != nil && typ == protowire.BytesType {
			if field.Cardinality() == protoreflect.Repeated {
				n++
			}
			if field.Message() != nil {
				_, _, tagSize := protowire.ConsumeTag(data)
				value, _ := protowire.ConsumeBytes(data[tagSize:])
				n += countItems(value, field.Message())
			}
		}
		data = data[size:]
	}
}
