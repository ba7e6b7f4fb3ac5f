package message

import (
	"bytes"
	"encoding/binary"
	"math"
	"net/netip"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/recordcrc"
)

// MaxHeaderSize is the length of everything before the body when both hosts are
// IPv6. ParseHeader needs that many bytes of a record, or all of a shorter one.
const MaxHeaderSize = fixedSize + 2*hostV6

// Kind says what lies at a position of the commit log.
type Kind uint8

// The kinds of Header.
const (
	KindEnd    Kind = iota // eight zero bytes: nothing was written here
	KindRecord             // a message
	KindBlank              // the rest of the file is unused
)

// Header is the fixed part of a record. For KindBlank only Size is set, for
// KindEnd nothing.
type Header struct {
	Kind                      Kind
	Size                      int32 // of the record; of a blank: the rest of the file
	Magic                     uint32
	BodyCRC                   uint32
	QueueID                   int32
	Flag                      int32
	QueueOffset               QueueOffset
	PhysicalOffset            PhysicalOffset // as the record says
	SysFlag                   SysFlag
	BornTimestamp             int64
	StoreTimestamp            int64
	ReconsumeTimes            int32
	PreparedTransactionOffset PhysicalOffset
	BodyOffset                int32 // from the start of the record
	BodyLen                   int32
}

// HasBodyCRC reports whether the record has a checksum of its body. An empty
// body has none. Neither has a record whose field is 0: some brokers store and
// acknowledge the messages of a batch with the 0 that clients send.
func (h Header) HasBodyCRC() bool { return h.BodyLen > 0 && h.BodyCRC != 0 }

// ParseHeader reads the fixed part of the record, blank or end that b begins with;
// b may be as short as the fixed part, or longer than the record. It checks what
// the fixed part alone can tell: the magic, that the size has room for the fields
// and the body, and that the ports are in range. Compare Size with the file before
// allocating by it. Errors are *FormatError.
func ParseHeader(b []byte) (h Header, err error) {
	if err := h.parse(b); err != nil {
		return Header{}, err
	}
	return h, nil
}

// parse is ParseHeader into a zero Header. Copying the result would cost more than parsing.
func (h *Header) parse(b []byte) error {
	be := binary.BigEndian
	if len(b) < BlankSize {
		return badFormat(fieldSize, int64(len(b)), "bytes left, fewer than", BlankSize)
	}
	size := int32(be.Uint32(b[posSize:]))
	magic := be.Uint32(b[posMagic:])
	switch magic {
	case MagicV1, MagicV2:
	case MagicBlank:
		if size < BlankSize {
			return badFormat(fieldSize, int64(size), "of a blank, below the minimum of", BlankSize)
		}
		h.Kind, h.Size, h.Magic = KindBlank, size, magic
		return nil
	case 0:
		if size == 0 {
			return nil
		}
		fallthrough
	default:
		return badFormat(fieldMagic, int64(magic), "is that of no record", 0)
	}

	if size < MinRecordSize {
		return badFormat(fieldSize, int64(size), "below the minimum of", MinRecordSize)
	}
	if len(b) < posBornHost {
		return badFormat(fieldSize, int64(len(b)), "bytes left, fewer than", MinRecordSize)
	}
	h.Kind = KindRecord
	h.Size = size
	h.Magic = magic
	h.BodyCRC = be.Uint32(b[posBodyCRC:])
	h.QueueID = int32(be.Uint32(b[posQueueID:]))
	h.Flag = int32(be.Uint32(b[posFlag:]))
	h.QueueOffset = QueueOffset(be.Uint64(b[posQueueOffset:]))
	h.PhysicalOffset = PhysicalOffset(be.Uint64(b[posPhysical:]))
	h.SysFlag = SysFlag(be.Uint32(b[posSysFlag:]))
	h.BornTimestamp = int64(be.Uint64(b[posBornTime:]))
	born, store := bornSize(h.SysFlag), storeSize(h.SysFlag)
	body := fixedSize + born + store
	if len(b) < body {
		return badFormat(fieldSize, int64(len(b)), "bytes left, fewer than", int64(body))
	}
	h.BodyOffset = int32(body)

	at := posBornHost + born
	if port := int32(be.Uint32(b[at-4:])); port < 0 || port > math.MaxUint16 {
		return badFormat(fieldBornPort, int64(port), "is not within 0 and", math.MaxUint16)
	}
	h.StoreTimestamp = int64(be.Uint64(b[at:]))
	at += 8 + store
	if port := int32(be.Uint32(b[at-4:])); port < 0 || port > math.MaxUint16 {
		return badFormat(fieldStorePort, int64(port), "is not within 0 and", math.MaxUint16)
	}
	h.ReconsumeTimes = int32(be.Uint32(b[at:]))
	h.PreparedTransactionOffset = PhysicalOffset(be.Uint64(b[at+4:]))
	h.BodyLen = int32(be.Uint32(b[at+12:]))

	// At least the two length fields and a topic of one byte follow the body.
	room := int64(size) - int64(body) - int64(topicHead(magic)) - 1 - 2
	if room < 0 {
		return badFormat(fieldSize, int64(size), "below the minimum of", int64(size)-room)
	}
	if h.BodyLen < 0 || int64(h.BodyLen) > room {
		return badFormat(fieldBodyLength, int64(h.BodyLen), "is not within 0 and", room)
	}
	return nil
}

// IsMagic reports whether b begins with the magic of a message's record, v1 or
// v2. A search for records looks at the four bytes behind each possible size.
func IsMagic(b []byte) bool {
	if len(b) < 4 {
		return false
	}
	m := binary.BigEndian.Uint32(b)
	return m == MagicV1 || m == MagicV2
}

func topicHead(magic uint32) int {
	if magic == MagicV2 {
		return 2
	}
	return 1
}

// View is a record in place. Its methods that return byte slices return parts of
// the record: they and the view are valid until that buffer changes. A View is
// made by Check; the zero View has no record.
type View struct {
	Header
	rec      []byte
	topicAt  int32
	topicLen int32
	propsAt  int32
	propsLen int32
}

// parse reads a complete record; every field is inside rec afterwards.
func (v *View) parse(rec []byte) error {
	h := &v.Header
	if err := h.parse(rec); err != nil {
		return err
	}
	if h.Kind != KindRecord {
		return badFormat(fieldMagic, int64(h.Magic), "is that of no record", 0)
	}
	if int64(h.Size) != int64(len(rec)) {
		return badFormat(fieldSize, int64(h.Size), "differs from the number of bytes,", int64(len(rec)))
	}
	be := binary.BigEndian
	at := int(h.BodyOffset) + int(h.BodyLen) // ParseHeader left room for the fields behind
	topicLen := 0
	if h.Magic == MagicV2 {
		topicLen = int(int16(be.Uint16(rec[at:])))
		at += 2
	} else {
		topicLen = int(int8(rec[at]))
		at++
	}
	if room := len(rec) - at - 2; topicLen < 1 || topicLen > room {
		return badFormat(fieldTopicLength, int64(topicLen), "is not within 1 and", int64(room))
	}
	v.topicAt, v.topicLen = int32(at), int32(topicLen)
	at += topicLen
	propsLen := int(int16(be.Uint16(rec[at:])))
	at += 2
	if rest := len(rec) - at; propsLen != rest {
		return badFormat(fieldPropsLength, int64(propsLen), "differs from the rest of the record,", int64(rest))
	}
	v.propsAt, v.propsLen = int32(at), int32(propsLen)
	v.rec = rec
	if base.IsPlainName(stringOf(v.TopicBytes())) {
		return nil
	}
	if !utf8.Valid(v.TopicBytes()) {
		return &FormatError{Field: fieldTopic, Reason: "is not UTF-8"}
	}
	// A topic never holds a zero byte. No checksum covers it, so a zero is the sign
	// of a write torn inside it.
	if bytes.IndexByte(v.TopicBytes(), 0) >= 0 {
		return &FormatError{Field: fieldTopic, Reason: "contains a zero byte"}
	}
	return nil
}

// CheckOptions says what Check does beyond structure and position.
type CheckOptions struct {
	// BodyCRC verifies the checksum of the body; an empty body has none.
	BodyCRC bool
	// PropertyCRC verifies the checksum of the whole record where it has one, and then
	// that of the body needs no pass of its own. Records without it pass. A record
	// does not lose it by a changed byte in the property that holds it.
	PropertyCRC bool
	// RequirePropertyCRC verifies it and rejects records without (RocketMQ:
	// forceVerifyPropCRC).
	RequirePropertyCRC bool
	// Strict rejects records that upstream's parser fails on because of a property
	// that is no number: see View.ParserError. Upstream loses such a record, and
	// what follows it. Set it for verifying, not for reading.
	Strict bool
	// AllowMissingBodyCRC lets BodyCRC pass a record whose CRC field is 0: see
	// Header.HasBodyCRC. The store and its tools read with it.
	AllowMissingBodyCRC bool
}

// Check tells whether rec, exactly the bytes from one record's start to its
// end, is a valid record that belongs at position at, and returns the view of
// it. Errors are *FormatError. Nothing is allocated for a valid record.
func Check(rec []byte, at PhysicalOffset, opt CheckOptions) (v View, err error) {
	err = v.Check(rec, at, opt)
	return v, err
}

// Check is the function of that name with v as its result, which saves a copy for each
// of many records.
func (v *View) Check(rec []byte, at PhysicalOffset, opt CheckOptions) error {
	*v = View{}
	err := v.check(rec, at, opt)
	if err != nil {
		*v = View{}
	}
	return err
}

func (v *View) check(rec []byte, at PhysicalOffset, opt CheckOptions) error {
	if err := v.parse(rec); err != nil {
		return err
	}
	if v.PhysicalOffset != at {
		return badFormat(fieldPhysical, int64(v.PhysicalOffset), "differs from the position,", int64(at))
	}
	if err := v.checkSums(opt); err != nil {
		return err
	}
	if opt.Strict {
		return v.ParserError()
	}
	return nil
}

// checkSums verifies the checksums. Where both are wrong it reports that of the body, which says more.
func (v *View) checkSums(opt CheckOptions) error {
	covered, tail := v.rec[:len(v.rec)-crcTailSize], v.rec[len(v.rec)-crcTailSize:]
	mayHaveCRC := (opt.PropertyCRC || opt.RequirePropertyCRC) && recordcrc.MayBeTail(tail)
	var sum uint32
	if mayHaveCRC {
		sum = recordcrc.Update(0, covered)
		if recordcrc.Matches(tail, sum) {
			return nil
		}
	}
	if opt.BodyCRC && v.BodyLen > 0 && (v.BodyCRC != 0 || !opt.AllowMissingBodyCRC) {
		if crc := BodyCRC(v.Body()); crc != v.BodyCRC {
			return badFormat(fieldBodyCRC, int64(v.BodyCRC), "differs from that of the body,", int64(crc))
		}
	}
	if mayHaveCRC {
		r := recordcrc.Record{Sum: sum, Tail: tail, IsProperty: v.HasPropertyCRC(), Size: int(v.Size), BodyAt: int(v.BodyOffset), BodyLen: int(v.BodyLen)}
		if r.Verdict() != recordcrc.Absent {
			return &FormatError{Field: fieldPropsCRC, Reason: r.Mismatch()}
		}
	}
	if props := v.PropsBytes(); opt.PropertyCRC && recordcrc.IsZeroed(props) {
		return &FormatError{Field: fieldPropsCRC, Reason: "is lost: the properties end in zeros"}
	}
	if opt.RequirePropertyCRC {
		return &FormatError{Field: fieldPropsCRC, Reason: "is missing, and forceVerifyPropCRC requires it"}
	}
	return nil
}

// HasPropertyCRC reports whether the record ends in a property CRC.
func (v *View) HasPropertyCRC() bool {
	p := v.PropsBytes()
	n := len(p) - crcTailSize
	isSeparated := n == 0 || (n > 0 && p[n-1] == pairSep)
	return isSeparated && recordcrc.IsTail(p[n:])
}

// ParserError returns the *FormatError that names the property upstream's
// parser fails on, or nil. It is of interest for stores written by others: an
// Encoder accepts no such message.
func (v *View) ParserError() error {
	p := v.props()
	var base, delay string
	num, ok := p.Get(PropInnerNum) // rarely present; cheaper than parsing all properties
	if ok {
		base, _ = p.Get(PropInnerBase)
	}
	topic := stringOf(v.TopicBytes())
	if topic == ScheduleTopic {
		delay, _ = p.Get(PropDelay)
	}
	if err := checkNumbers(topic, num, base, delay); err != nil {
		return err
	}
	return nil
}

// Decode copies a complete record into a message. It checks the structure, not
// the checksums and not the position.
func Decode(rec []byte) (Ext, error) {
	var v View
	if err := v.parse(rec); err != nil {
		return Ext{}, err
	}
	return v.Decode(), nil
}

// hostAt reads an address whose port ParseHeader has checked.
func hostAt(b []byte, v6 bool) netip.AddrPort {
	if v6 {
		return netip.AddrPortFrom(netip.AddrFrom16([16]byte(b)), uint16(binary.BigEndian.Uint32(b[16:])))
	}
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(b)), uint16(binary.BigEndian.Uint32(b[4:])))
}
