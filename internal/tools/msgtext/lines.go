package msgtext

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"unicode"

	"github.com/gantrymq/gantry/internal/human"
)

// ErrLineTooLong is the error of a line above the limit; the next call continues
// behind it.
var ErrLineTooLong = errors.New("the line is longer than the limit")

// ErrEndless is the error of a record that is more than maxOverrun above the limit. Its end is not
// looked for, because the input may be of another kind and have none, so no call may follow.
var ErrEndless = errors.New("it is far longer than the limit and has not ended; check that the input is text with one message a line")

// maxOverrun is how many bytes beyond the limit are skipped to reach the next record.
const maxOverrun = 32 << 20

// Lines reads text line by line in constant memory. Lines end with LF or CRLF,
// and with a lone CR if the first line does. One goroutine uses it.
type Lines struct {
	// Wanted is the number of the first record that the caller will use. Earlier ones are
	// skipped whatever their length.
	Wanted int

	r      *bufio.Reader
	limit  int
	buf    []byte
	n      int
	bytes  int64
	onlyLF bool // a lone CR is part of a line
	// isUTF16 says that U+FFFD may be the decoder's replacement of a broken character.
	isUTF16 bool
}

// NewLines reads lines of at most limit bytes from r.
func NewLines(r io.Reader, limit int) *Lines {
	const size = 64 << 10 // the decoder alone would read the file in small pieces
	raw := bufio.NewReaderSize(r, size)
	first, _ := raw.Peek(1) // an error comes again at the next read
	return &Lines{r: bufio.NewReaderSize(human.NewTextReader(raw), size), limit: limit, isUTF16: len(first) == 1 && first[0] >= 0xFE}
}

// Next returns the next line that is not blank, without surrounding white
// space and valid until the next call. The last one may lack its end. io.EOF:
// there is none; ErrLineTooLong: it is above the limit.
func (l *Lines) Next() ([]byte, error) {
	for {
		line, err := l.next()
		if line = bytes.TrimSpace(line); len(line) > 0 || err != nil {
			return line, err
		}
	}
}

// Number is that of the line that Next returned, from 1.
func (l *Lines) Number() int { return l.n }

// Bytes is how much has been read of the input, in whole lines.
func (l *Lines) Bytes() int64 { return l.bytes }

// Buffered reports whether more of the input has been read than was returned,
// so that the next call may do without waiting for it.
func (l *Lines) Buffered() bool { return l.r.Buffered() > 0 }

func (l *Lines) next() (line []byte, err error) {
	l.n++
	l.buf = l.buf[:0]
	size := int64(0)
	for {
		part, err := l.readSlice()
		size += int64(len(part))
		if size <= int64(l.limit) {
			l.buf = append(l.buf, part...)
		}
		switch {
		case l.isEndless(l.n, size):
			return nil, ErrEndless
		case err == bufio.ErrBufferFull:
			continue
		case err == io.EOF && size > 0:
			err = nil // the next call finds the end again
		}
		l.bytes += size
		if err == nil && size > int64(l.limit) {
			err = ErrLineTooLong
		}
		if err != nil {
			return nil, err
		}
		return l.buf, nil
	}
}

// isEndless reports whether to give up a record of which size bytes have been read.
func (l *Lines) isEndless(number int, size int64) bool {
	return size > int64(l.limit)+maxOverrun && number >= l.Wanted
}

// readSlice is bufio's ReadSlice for any end of a line. A lone CR becomes LF.
func (l *Lines) readSlice() ([]byte, error) {
	if l.onlyLF {
		return l.r.ReadSlice('\n')
	}
	if _, err := l.r.Peek(1); err != nil {
		return nil, err
	}
	part, _ := l.r.Peek(l.r.Buffered())
	end := bytes.IndexAny(part, "\r\n")
	if end != 0 { // the text first, its end with the next call
		if end > 0 {
			part = part[:end]
		}
		l.r.Discard(len(part))
		return part, bufio.ErrBufferFull
	}
	if part[0] == '\r' {
		pair, err := l.r.Peek(2)
		if err != nil && err != io.EOF {
			return nil, err
		}
		if string(pair) != "\r\n" {
			l.r.Discard(1)
			return []byte{'\n'}, nil
		}
	}
	l.onlyLF = l.n == 1
	return l.r.ReadSlice('\n')
}

// head returns the beginning of the input without consuming it: what has arrived
// when the first line with a letter is whole, or a full buffer.
func (l *Lines) head() ([]byte, error) {
	for {
		_, err := l.r.Peek(l.r.Buffered() + 1)
		text, _ := l.r.Peek(l.r.Buffered())
		letter := bytes.IndexFunc(text, unicode.IsLetter)
		if err != nil && err != io.EOF && err != bufio.ErrBufferFull {
			return nil, err
		}
		if err != nil || letter >= 0 && bytes.ContainsAny(text[letter:], "\r\n") {
			return text, nil
		}
	}
}
