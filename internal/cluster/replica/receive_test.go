package replica

import (
	"bufio"
	"bytes"
	"io"
	"math/rand/v2"
	"testing"
)

// tape is a log that keeps its bytes and counts its appends.
type tape struct {
	Log
	bytes   []byte
	appends int
}

func (l *tape) Append(at offset, p []byte) error {
	l.bytes = append(l.bytes[:at], p...)
	l.appends++
	return nil
}

// The frames are empty, short or longer than the buffer, and reads end anywhere.
func TestFramesThatArriveTogetherShareAnAppend(t *testing.T) {
	const frames = 1000
	source := rand.NewChaCha8([32]byte{})
	rng := rand.New(source)
	var want, stream []byte
	for i := range frames {
		data := make([]byte, rng.IntN(40)*101)
		if i%200 == 99 {
			data = make([]byte, receiveBuffer-2+i/200)
		}
		source.Read(data)
		stream = append(classic.appendHeader(stream, header{at: offset(len(want)), size: int32(len(data))}), data...)
		want = append(want, data...)
	}
	var reads []io.Reader
	for rest := bytes.NewBuffer(stream); rest.Len() > 0; {
		reads = append(reads, bytes.NewReader(rest.Next(rng.IntN(50_000))))
	}
	log, in := new(tape), bufio.NewReaderSize(io.MultiReader(reads...), receiveBuffer)
	r := &receiver{conn: &conn{in: in}, protocol: classic, log: log, state: new(upstream)}
	for h, err := classic.readHeader(in); err == nil; h, err = classic.readHeader(in) {
		if err := r.store(h); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(log.bytes, want) || log.appends > frames/4 {
		t.Errorf("%d appends made %d bytes of %d; equal: %v", log.appends, len(log.bytes), len(want), bytes.Equal(log.bytes, want))
	}
}
