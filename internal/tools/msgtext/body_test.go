package msgtext

import (
	"testing"

	"github.com/gantrymq/gantry/message"
)

// Levels 21 and 22 of zstd announce windows of 64 and 128 MiB, however short the body is.
func TestInflateZstdWindows(t *testing.T) {
	for windowLog, opens := range map[byte]bool{26: true, 27: true, 28: false} {
		frame := []byte{0x28, 0xB5, 0x2F, 0xFD, 0, (windowLog - 10) << 3, 2<<3 | 1, 0, 0, 'h', 'i'}
		got, err := Inflate(frame, message.CompressionZstd, MaxPlainBody)
		if (err == nil && string(got) == "hi") != opens {
			t.Errorf("window of 2^%d bytes: %q, %v", windowLog, got, err)
		}
	}
}
