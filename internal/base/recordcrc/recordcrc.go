// Package recordcrc writes and judges the CRC of a whole commit log record (RocketMQ:
// enabledAppendPropCRC). The CRC is the record's last property, here called its tail, and covers
// every byte before it:
//
//	0                       8     9                             19    20
//	+-----------------------+-----+-----------------------------+-----+
//	| "__CRC32#"            | 01  | ten digits                  | 02  |
//	+-----------------------+-----+-----------------------------+-----+
//
// The number is a CRC-32 (IEEE) without its top bit, with the least significant digit first. The
// package knows no other field of a record. docs/internals/format/commitlog.md has the rules.
package recordcrc

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

const (
	// Name is the name of the property.
	Name = "__CRC32#"
	// Size is the length of the tail.
	Size = posDigits + digits + 1
	// Mask removes the top bit: stored CRCs are non-negative Java ints.
	Mask = 0x7FFFFFFF

	nameSep, pairSep = 0x01, 0x02
	posDigits        = len(Name) + 1
	digits           = 10
)

// Put writes the tail for bytes whose CRC-32 is sum.
func Put(tail []byte, sum uint32) {
	t := (*[Size]byte)(tail)
	copy(t[:], Name+"\x01")
	sum &= Mask
	low, high := sum%1e8, sum/1e8
	// The four pairs of digits of low lie in 16 bits each, where one multiplication divides all by ten.
	pairs := uint64(low%100) | uint64(low/100%100)<<16 | uint64(low/1e4%100)<<32 | uint64(low/1e6)<<48
	tens := (pairs * 103 >> 10) & 0x000F000F000F000F
	binary.LittleEndian.PutUint64(t[posDigits:], (pairs-10*tens)|tens<<8|0x3030303030303030)
	t[posDigits+8], t[posDigits+9], t[Size-1] = byte('0'+high%10), byte('0'+high/10), pairSep
}

// Matches reports whether tail is the one for bytes whose CRC-32 is sum.
func Matches(tail []byte, sum uint32) bool {
	var want [Size]byte
	Put(want[:], sum)
	return want == [Size]byte(tail)
}

// IsTail reports whether tail has the name and the separators of the property.
func IsTail(tail []byte) bool {
	return string(tail[:posDigits]) == Name+"\x01" && tail[Size-1] == pairSep
}

// MayBeTail reports whether the last bytes of a record have the name of the property or its
// number. One changed byte leaves one of them, so no other record needs its CRC computed.
func MayBeTail(tail []byte) bool {
	return string(tail[:len(Name)]) == Name || (tail[len(Name)] == nameSep && Number(tail) >= 0)
}

// IsZeroed reports whether the properties of a record end in a zero byte, as no writer ends them. A sector
// that reads as zeros may have taken the CRC and more, so that counts as a Wrong CRC, and not as none.
func IsZeroed(props []byte) bool { return len(props) > 0 && props[len(props)-1] == 0 }

// Number returns the number in a tail, or -1 if one of its digits is none.
func Number(tail []byte) int64 {
	n := int64(0)
	for i := posDigits + digits - 1; i >= posDigits; i-- {
		if tail[i] < '0' || tail[i] > '9' {
			return -1
		}
		n = n*10 + int64(tail[i]-'0')
	}
	return n
}

// A Verdict says what the last bytes of a record prove.
type Verdict int

// The verdicts.
const (
	// Absent: the record has no CRC.
	Absent Verdict = iota
	// Right: the record is as it was written.
	Right
	// Wrong: the record ends in the property, with another number. It is corrupt, or its writer has
	// copied the property from another record.
	Wrong
	// Changed: the CRC would be right but for one byte outside the body, or but for the property's
	// name and separators. A copied property looks like that by chance once in 20 000 times or so.
	Changed
)

// A Record is what the verdict on a record depends on.
type Record struct {
	Sum  uint32 // the CRC-32 of all bytes before the tail
	Tail []byte
	// IsProperty says that the tail is a property of its own. Otherwise it is the end of another value.
	// Some Java brokers write batches so, but a sender can also make up such a value.
	IsProperty bool
	// The length of the record with its tail, and the place of its body.
	Size, BodyAt, BodyLen int
}

// Mismatch says what is wrong with the CRC, in words that follow its name.
func (r Record) Mismatch() string {
	stored, sum := Number(r.Tail), int64(r.Sum&Mask)
	if stored < 0 || stored == sum {
		return fmt.Sprintf("is malformed: %q", string(r.Tail))
	}
	return fmt.Sprintf("%d differs from that of the record, %d", stored, sum)
}

// Verdict judges a record for whose tail MayBeTail holds.
func (r Record) Verdict() Verdict {
	var want [Size]byte
	Put(want[:], r.Sum)
	differing := 0
	for i := range want {
		if want[i] != r.Tail[i] {
			differing++
		}
	}
	switch {
	case differing == 0:
		return Right
	case differing == 1 || Number(r.Tail) == int64(r.Sum&Mask):
		return Changed
	case !IsTail(r.Tail):
		return Absent
	case r.differsInOneByte():
		return Changed
	case r.IsProperty:
		return Wrong
	}
	return Absent
}

// differsInOneByte reports whether another value of one byte outside the body gives the stored CRC.
// A CRC is linear: such a change alters it by that byte's difference, times x for each bit from the
// byte on. So dividing the difference of the CRCs by x, again and again, leads back to a single byte.
func (r Record) differsInOneByte() bool {
	stored := Number(r.Tail)
	if stored < 0 || stored > Mask {
		return false
	}
	for _, topBit := range []uint32{0, ^uint32(Mask)} {
		diff := r.Sum ^ uint32(stored) ^ topBit
		for at := r.Size - Size - 1; at >= 0; at-- {
			for range 8 {
				carry := diff >> 31
				diff = (diff^(crc32.IEEE&-carry))<<1 | carry
			}
			isInBody := at >= r.BodyAt && at < r.BodyAt+r.BodyLen
			if diff <= 0xFF && !isInBody {
				return true
			}
		}
	}
	return false
}
