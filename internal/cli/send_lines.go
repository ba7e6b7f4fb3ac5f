package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/admin/sending"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/message"
)

// sendLines sends the lines of the standard input. Those that have arrived leave together, and none waits for more.
func (s *sendRun) sendLines(ctx context.Context) error {
	in := s.a.input(ctx, "messages, one per line,")
	defer in.Close()
	waiting := waitingLines{run: s}
	in.beforeWait = func() error { return waiting.send(ctx) }
	// The decoder waits for three bytes, so it would hold back a first line such as "1" of a terminal or a
	// slow pipe. Text that begins with ASCII does not need it. An error of Peek comes again at the next read.
	text := bufio.NewReader(in)
	if first, err := text.Peek(1); err == nil && first[0] >= utf8.RuneSelf {
		text = bufio.NewReader(human.NewTextReader(text))
	}
	// A line is sent as it is, white space included. The limit stops input
	// without line ends before it fills the memory.
	lines := bufio.NewScanner(text)
	lines.Split(splitLines())
	lines.Buffer(nil, message.DefaultMaxMessageSize+len("\r\n")+1)
	n, empty := 1, 0
	// After an error of the input, the scanner still returns the part of a line that it has.
	for ; waiting.err == nil && lines.Scan() && lines.Err() == nil; n++ {
		if len(lines.Bytes()) == 0 {
			empty++
		} else {
			waiting.add(ctx, n, lines.Bytes())
		}
	}
	if err := waiting.send(ctx); err != nil {
		return err
	}
	if empty > 0 {
		s.a.note("skipped %s, because a message needs a body", base.Plural(empty, "empty line"))
	}
	err := lines.Err()
	if errors.Is(err, bufio.ErrTooLong) {
		err = bodyTooLarge(message.DefaultMaxMessageSize)
	}
	if err != nil {
		return fmt.Errorf("line %d: %w", n, err)
	}
	return nil
}

// splitLines splits at LF and CRLF. A lone CR is part of a message, unless the
// input has no LF where its first message would have to end.
func splitLines() bufio.SplitFunc {
	var sawLF, onlyCR bool
	return func(data []byte, atEOF bool) (int, []byte, error) {
		if !sawLF && !onlyCR {
			sawLF = bytes.IndexByte(data, '\n') >= 0
			onlyCR = !sawLF && (atEOF || len(data) > message.DefaultMaxMessageSize+len("\r\n"))
		}
		if onlyCR {
			if line, _, ok := bytes.Cut(data, []byte{'\r'}); ok {
				return len(line) + 1, line, nil
			}
		}
		return bufio.ScanLines(data, atEOF)
	}
}

// waitingLines are the lines that were read and not sent yet.
type waitingLines struct {
	run     *sendRun
	bodies  [][]byte
	numbers []int
	size    int
	err     error // nothing is sent after it
}

// lineCost is about what a message takes beyond its body.
const lineCost = 64

func (w *waitingLines) add(ctx context.Context, number int, line []byte) {
	w.bodies, w.numbers = append(w.bodies, bytes.Clone(line)), append(w.numbers, number)
	w.size += len(line) + lineCost
	if w.size >= sending.MaxFlightBytes {
		_ = w.send(ctx) // w.err keeps it
	}
}

// send sends and prints all, up to the first error.
func (w *waitingLines) send(ctx context.Context) error {
	for sent := 0; sent < len(w.bodies) && w.err == nil; {
		outcomes := w.sendSome(ctx, w.bodies[sent:])
		numbers := w.numbers[sent:][:len(outcomes)]
		sent += len(outcomes)
		printErr := w.run.report(outcomes)
		if i := slices.IndexFunc(outcomes, func(o sending.Outcome) bool { return o.Err != nil }); i >= 0 {
			var later laterLines
			for j := i + 1; j < len(outcomes); j++ {
				later.add(numbers[j], outcomes[j].Err == nil, outcomes[j].IsDoubtful)
			}
			later.tell(w.run.a, "line")
			w.err = fmt.Errorf("line %d: %w", numbers[i], outcomes[i].Err)
		} else if printErr != nil {
			w.err = fmt.Errorf("all up to line %d is stored: %w", numbers[len(numbers)-1], printErr)
		}
	}
	w.bodies, w.numbers, w.size = w.bodies[:0], w.numbers[:0], 0
	return w.err
}

// sendSome sends one flight, and returns an outcome for each of the first bodies.
func (w *waitingLines) sendSome(ctx context.Context, bodies [][]byte) (each []sending.Outcome) {
	var lengths []int
	outcomes := w.run.sender.SendSome(ctx, func(yield func(sending.Outgoing) bool) {
		for n := 0; len(bodies) > 0; bodies = bodies[n:] {
			m := sending.Outgoing{Message: w.run.message(bodies[0])}
			if n = w.run.sender.BatchLength(&m.Message, bodies, len(w.bodies)); n > 1 {
				m.Bodies = bodies[:n]
			}
			lengths = append(lengths, n)
			if !yield(m) {
				return
			}
		}
	})
	for i, o := range w.run.sender.WithoutRejectedBatches(outcomes) {
		each = o.AppendEach(each, lengths[i])
	}
	return each
}

// laterLines are the lines that had left when an earlier one failed, by their numbers.
type laterLines struct{ stored, doubtful []int }

func (l *laterLines) add(number int, isStored, isDoubtful bool) {
	if isStored {
		l.stored = append(l.stored, number)
	} else if isDoubtful {
		l.doubtful = append(l.doubtful, number)
	}
}

// tell names the lines, if there are any. unit is what their numbers count.
func (l *laterLines) tell(a *app, unit string) {
	if len(l.stored) > 0 {
		a.note("these %ss had left before the failure, and are stored: %s", unit, numberRanges(l.stored))
	}
	if len(l.doubtful) > 0 {
		a.note("these %ss had left before the failure, and may be stored: %s", unit, numberRanges(l.doubtful))
	}
}

// numberRanges returns ascending numbers as in "3, 5-9".
func numberRanges(numbers []int) string {
	var ranges []string
	for len(numbers) > 0 {
		n := 1
		for n < len(numbers) && numbers[n] == numbers[0]+n {
			n++
		}
		text := strconv.Itoa(numbers[0])
		if n > 1 {
			text += "-" + strconv.Itoa(numbers[n-1])
		}
		ranges, numbers = append(ranges, text), numbers[n:]
	}
	return strings.Join(ranges, ", ")
}
