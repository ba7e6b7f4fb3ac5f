package replica

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"strings"
	"testing"
)

// recorded pairs frames of RocketMQ 5.4.0 with ours.
var recorded = map[string][]byte{
	"00000000000000f4":                    classic.appendAck(nil, 244),
	"00000000000000f4 000000f4":           classic.appendHeader(nil, header{at: 244, size: 244}),
	"00000001 0000 0000 0000000000000002": appendHandshake(nil, handshake{id: 2}),
	"00000002 0000000000000450":           controlled.appendAck(nil, 1104),

	"00000001 0000000c 0000000000000450 00000001 00000001 0000000000000000":         appendHandshakeResponse(nil, 1104, epochs{{1, 0}}),
	"00000002 00000450 0000000000000000 00000001 0000000000000000 0000000000000450": controlled.appendHeader(nil, header{0, 1104, Epoch{1, 0}, 1104}),
}

func TestFramesAreJavas(t *testing.T) {
	for want, got := range recorded {
		if hex.EncodeToString(got) != strings.ReplaceAll(want, " ", "") {
			t.Errorf("got %x, want %s", got, want)
		}
	}
}

func TestJoinEndsAtAFrameThatDoesNotContinue(t *testing.T) {
	epoch := Epoch{1, 0}
	two := string(controlled.appendHeader([]byte("ab"), header{12, 3, epoch, 9})) + "cde"
	frame := func(h header) string { return string(controlled.appendHeader(nil, h)) + "f" }
	for name, third := range map[string]string{
		"nothing":       "",
		"half a header": frame(header{15, 1, epoch, 15})[:35],
		"half a frame":  frame(header{15, 2, epoch, 15}),
		"a heartbeat":   frame(header{15, 0, epoch, 15}),
		"a bad size":    frame(header{15, -1, epoch, 15}),
		"a gap":         frame(header{16, 1, epoch, 15}),
		"another epoch": frame(header{15, 1, Epoch{2, 15}, 15}),
		"another state": "\x01" + frame(header{15, 1, epoch, 15})[1:],
	} {
		h, b := header{10, 2, epoch, 8}, []byte(two+third)
		used := controlled.join(&h, b)
		if h != (header{10, 5, epoch, 9}) || string(b[:5]) != "abcde" || string(b[used:]) != third {
			t.Errorf("before %s: %+v from %d bytes of %q", name, h, used, b)
		}
	}
}

func FuzzFrames(f *testing.F) {
	for _, frame := range recorded {
		f.Add(frame)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		in := func() *bufio.Reader { return bufio.NewReader(bytes.NewReader(data)) }
		same := func(from int, again []byte, err error) {
			if err == nil && !bytes.HasPrefix(data[from:], again[from:]) {
				t.Errorf("read as %x", again)
			}
		}
		for _, d := range []protocol{classic, controlled} {
			end, err := d.readAck(in())
			same(0, d.appendAck(nil, end), err)
			h, err := d.readHeader(in())
			same(0, d.appendHeader(nil, h), err)
			h.size = 0
			if used := d.join(&h, bytes.Clone(data)); int(h.size) > used || used > len(data) {
				t.Errorf("joined %d bytes from %d", h.size, used)
			}
		}
		h, err := readHandshake(in())
		same(0, appendHandshake(nil, h), err)
		list, err := readHandshakeResponse(in())
		same(20, appendHandshakeResponse(nil, 0, list), err)
	})
}
