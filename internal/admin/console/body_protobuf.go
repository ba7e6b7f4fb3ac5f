package console

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/gantrymq/gantry/internal/human"
)

var errNoField = errors.New("no field of Protobuf")

// A wireField is a field of Protobuf whose value is still encoded.
type wireField struct {
	number protowire.Number
	kind   protowire.Type
	value  []byte
}

// nextField splits the first field from b. It rejects the obsolete groups, since bytes that look
// like one are nearly always another format.
func nextField(b []byte) (f wireField, rest []byte, err error) {
	number, kind, n := protowire.ConsumeTag(b)
	if n < 0 {
		return f, nil, protowire.ParseError(n)
	}
	if !number.IsValid() || kind == protowire.StartGroupType {
		return f, nil, errNoField
	}
	b = b[n:]
	n = protowire.ConsumeFieldValue(number, kind, b)
	if n < 0 {
		return f, nil, protowire.ParseError(n)
	}
	return wireField{number, kind, b[:n]}, b[n:], nil
}

// isProtobuf reports whether b consists of fields. If b is cut, it may end within a field. Random
// bytes often begin like one long field, so two whole fields must come before that.
func isProtobuf(b []byte, cut bool) bool {
	for fields := 0; len(b) > 0; fields++ {
		var err error
		if _, b, err = nextField(b); err != nil {
			return cut && fields >= 2 && errors.Is(err, io.ErrUnexpectedEOF)
		}
	}
	return true
}

// isPrintableProtobuf reports whether a text is more likely a message. Short words such as "hi" are valid
// messages too. But the tags of field 1 are a tab, a line feed and a carriage return, with which few texts begin.
func isPrintableProtobuf(text []byte) bool {
	return len(text) > 0 && text[0] < ' ' && isProtobuf(text, false)
}

// protobufTree returns the whole fields at the beginning of b, by their numbers.
func protobufTree(b []byte, depth int, budget *nodeBudget) node {
	n := node{Open: "{", Close: "}"}
	for {
		f, rest, err := nextField(b)
		if err != nil || !budget.take() {
			return n
		}
		child := f.node(depth, budget)
		child.Name = strconv.Itoa(int(f.number))
		n.Children, b = append(n.Children, child), rest
	}
}

// node returns the likeliest reading of f. Only a schema could tell which one is right.
func (f wireField) node(depth int, budget *nodeBudget) node {
	switch f.kind {
	case protowire.VarintType:
		v, _ := protowire.ConsumeVarint(f.value)
		return node{Value: fmt.Sprint(int64(v)), Class: "numeral", Note: fmt.Sprint("int · sint ", protowire.DecodeZigZag(v))}
	case protowire.Fixed32Type:
		v, _ := protowire.ConsumeFixed32(f.value)
		return node{Value: fmt.Sprint(math.Float32frombits(v)), Class: "numeral", Note: fmt.Sprint("float · fixed32 ", v)}
	case protowire.Fixed64Type:
		v, _ := protowire.ConsumeFixed64(f.value)
		return node{Value: fmt.Sprint(math.Float64frombits(v)), Class: "numeral", Note: fmt.Sprint("double · fixed64 ", v)}
	}
	content, _ := protowire.ConsumeBytes(f.value)
	text := isText(content)
	switch {
	case depth < maxTreeDepth && (text && isPrintableProtobuf(content) || !text && isProtobuf(content, false)):
		return protobufTree(content, depth+1, budget)
	case text:
		return node{Value: quoted(string(content)), Class: "string"}
	}
	const shown = 64 // bytes
	return node{Value: shorten(fmt.Sprintf("% .*x", shown+1, content), 3*shown), Class: "literal", Note: "bytes · " + human.Size(int64(len(content)))}
}
