package command

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// shape describes the encoding of a message type: the wire type of each field and, for
// messages, their shape.
//
// It is used to find unknown fields in the encoded bytes. That is four to six times as fast as
// protoreflect on the decoded message.
type shape struct {
	fields []shapeField // by field number
}

type shapeField struct {
	level uint32 // the format level that brought it; 0: there is no such field
	wire  protowire.Type
	sub   *shape // for messages
}

// entryShape returns the shape of a log entry. It is built at first use, after the generated
// code has registered its descriptors.
var entryShape = sync.OnceValue(func() *shape {
	return shapeOf((*Entry)(nil).ProtoReflect().Descriptor(), map[protoreflect.FullName]*shape{})
})

// shapeOf builds the shape of a message. made has the existing ones, because messages can be
// recursive.
func shapeOf(d protoreflect.MessageDescriptor, made map[protoreflect.FullName]*shape) *shape {
	if s, ok := made[d.FullName()]; ok {
		return s
	}
	s := &shape{}
	made[d.FullName()] = s
	fields := d.Fields()
	for i := range fields.Len() {
		fd := fields.Get(i)
		if fd.IsMap() || fd.IsPacked() {
			// command.proto has neither. A map has no defined order, and a packed field has two
			// encodings.
			panic(fmt.Sprintf("command: field %s is a map or packed: commands must not have those", fd.FullName()))
		}
		for len(s.fields) <= int(fd.Number()) {
			s.fields = append(s.fields, shapeField{})
		}
		f := shapeField{level: levelOf(fd), wire: wireType(fd.Kind())}
		if fd.Message() != nil {
			f.sub = shapeOf(fd.Message(), made)
		}
		s.fields[fd.Number()] = f
	}
	return s
}

// wireType returns the wire type of a kind.
func wireType(k protoreflect.Kind) protowire.Type {
	switch k {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.DoubleKind, protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		return protowire.Fixed64Type
	case protoreflect.FloatKind, protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
		return protowire.Fixed32Type
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	}
	return protowire.VarintType
}

// check returns ErrUnknown if b has a field that isn't in the shape at a format level, or has another wire type.
func (s *shape) check(b []byte, level uint32) error {
	for len(b) > 0 {
		number, wire, n := protowire.ConsumeTag(b)
		if n < 0 {
			return fmt.Errorf("%w: %v", ErrMalformed, protowire.ParseError(n))
		}
		b = b[n:]
		if int(number) >= len(s.fields) {
			return fmt.Errorf("field %d: %w", number, ErrUnknown)
		}
		if f := s.fields[number]; f.level == 0 || f.level > level || f.wire != wire {
			return fmt.Errorf("field %d: %w", number, ErrUnknown)
		}
		n = protowire.ConsumeFieldValue(number, wire, b)
		if n < 0 {
			return fmt.Errorf("%w: %v", ErrMalformed, protowire.ParseError(n))
		}
		if sub := s.fields[number].sub; sub != nil {
			value, _ := protowire.ConsumeBytes(b)
			if err := sub.check(value, level); err != nil {
				return err
			}
		}
		b = b[n:]
	}
	return nil
}
