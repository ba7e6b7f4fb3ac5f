package recordcrc

import (
	"encoding/binary"
	"hash/crc32"
)

// A CRC-32 is a polynomial over GF(2), modulo that of IEEE, whose top bit is the coefficient of x⁰.
// The CRC of a followed by b is the CRC of a times x to the number of bits in b, plus the CRC of b.
// So a body needs only one pass, although two CRCs cover it.

// one is the polynomial 1.
const one = 1 << 31

var (
	// shifted[i][b] is the byte b times x to the power of 8·(i+1).
	shifted [4][256]uint32
	// powers[i][b] is the Shift for b·256ⁱ bytes.
	powers [4][256]uint32
)

func init() {
	for b := range 256 {
		p := uint32(b)
		for i := range shifted {
			p = crc32.IEEETable[byte(p)] ^ p>>8
			shifted[i][b] = p
		}
	}
	step := uint32(one >> 8)
	for i := range powers {
		p := uint32(one)
		for b := range 256 {
			powers[i][b], p = p, multiply(p, step)
		}
		step = p
	}
}

// timesX32 multiplies p by x³².
func timesX32(p uint32) uint32 {
	return shifted[3][byte(p)] ^ shifted[2][byte(p>>8)] ^ shifted[1][byte(p>>16)] ^ shifted[0][p>>24]
}

// multiply returns the product of two polynomials. It multiplies integers that have only every
// fourth bit of them, so that the carries fall into bits that it discards.
func multiply(a, b uint32) uint32 {
	const m0, m1, m2, m3 = 0x1111111111111111, 0x2222222222222222, 0x4444444444444444, 0x8888888888888888
	x, y := uint64(a), uint64(b)
	x0, x1, x2, x3 := x&m0, x&m1, x&m2, x&m3
	y0, y1, y2, y3 := y&m0, y&m1, y&m2, y&m3
	product := (x0*y0 ^ x1*y3 ^ x2*y2 ^ x3*y1) & m0
	product |= (x0*y1 ^ x1*y0 ^ x2*y3 ^ x3*y2) & m1
	product |= (x0*y2 ^ x1*y1 ^ x2*y0 ^ x3*y3) & m2
	product |= (x0*y3 ^ x1*y2 ^ x2*y1 ^ x3*y0) & m3
	product <<= 1 // x⁰ is the top bit again
	return uint32(product>>32) ^ timesX32(uint32(product))
}

// A Shift stands for the length of the second of two byte strings whose CRCs are joined.
type Shift uint32

// ShiftBy returns the Shift for n bytes, which is below 2³¹.
func ShiftBy(n int) Shift {
	p := powers[0][byte(n)]
	for i := 1; n>>(8*i) > 0; i++ {
		p = multiply(p, powers[i][byte(n>>(8*i))])
	}
	return Shift(p)
}

// Join returns the CRC-32 of two byte strings, one after the other, from the CRC-32 of each.
func (s Shift) Join(first, second uint32) uint32 { return multiply(first, uint32(s)) ^ second }

// Update is crc32.Update for IEEE. The standard library takes what remains after the last 16 bytes
// one byte at a time, which costs as much as a hundred others.
func Update(sum uint32, p []byte) uint32 {
	const block, leastBlocks = 16, 4
	if len(p) >= leastBlocks*block {
		n := len(p) &^ (block - 1)
		sum, p = crc32.Update(sum, crc32.IEEETable, p[:n]), p[n:]
	}
	sum = ^sum
	for ; len(p) >= 4; p = p[4:] {
		sum = timesX32(sum ^ binary.LittleEndian.Uint32(p))
	}
	for _, b := range p {
		sum = shifted[0][byte(sum)^b] ^ sum>>8
	}
	return ^sum
}
