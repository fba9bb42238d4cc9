package pb

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Codec is the protobuf codec for package connect, with a limit on the fields of a message. Two bytes can stand
// for a nested message that takes a hundred, so a limit on the size is not enough.
type Codec struct {
	// MaxFields returns the limit for a type of message. Nested fields count, too.
	MaxFields func(proto.Message) int
}

// Name implements connect.Codec.
func (Codec) Name() string { return "proto" }

// Marshal implements connect.Codec.
func (c Codec) Marshal(m any) ([]byte, error) { return c.MarshalAppend(nil, m) }

// MarshalAppend lets connect reuse its buffers.
func (Codec) MarshalAppend(dst []byte, m any) ([]byte, error) {
	return proto.MarshalOptions{}.MarshalAppend(dst, m.(proto.Message))
}

// Unmarshal implements connect.Codec.
func (c Codec) Unmarshal(b []byte, into any) error {
	m := into.(proto.Message)
	if limit := c.MaxFields(m); len(b) > 2*limit && fieldsLeft(b, m.ProtoReflect().Descriptor(), limit) < 0 {
		return fmt.Errorf("too many fields: the limit is %d; use smaller batches, or fewer queues", limit)
	}
	return proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(b, m)
}

// fieldsLeft subtracts the fields of a message from left, including nested ones. It stops below zero, and
// where the decoder will fail. No message of the protocol contains itself.
func fieldsLeft(b []byte, d protoreflect.MessageDescriptor, left int) int {
	for ; len(b) > 0 && left >= 0; left-- {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			break
		}
		if f := d.Fields().ByNumber(number); f != nil && f.Message() != nil && kind == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(b)
			nested, _ := protowire.ConsumeBytes(b[tagSize:])
			left = fieldsLeft(nested, f.Message(), left)
		}
		b = b[size:]
	}
	return left
}
