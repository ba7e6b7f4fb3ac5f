package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/admin/sending"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

// records are the messages of an export as they stand in it. Parsing them takes
// longer than storing them, so it is done ahead, on all cores.
type records struct{ *msgtext.Records }

// isCSVName reports whether a file's name says that it is CSV.
func isCSVName(name string) bool { return strings.EqualFold(filepath.Ext(name), ".csv") }

// lineError is what is wrong with a line before it is a message.
type lineError struct{ error }

// record is one line.
type record struct {
	line       int
	bytes      int64 // of the input, up to its end
	text       []byte
	m          message.Ext
	err        error // why the message is not stored
	isDoubtful bool  // it may be stored in spite of err
	wasPut     bool  // err is the outcome of that
}

// waits reports whether the message has yet to be put.
func (r *record) waits() bool { return r.err == nil && !r.wasPut }

// recordBatch is some records.
type recordBatch struct {
	list  []record
	err   error // that ended reading, behind the list; io.EOF
	ready chan struct{}
}

const (
	batchRecords = 256
	batchBytes   = 1 << 20
	// batchesAhead lets the parsers prepare a whole flight while the one before is sent.
	batchesAhead = 16
)

// each calls store with the records from line first on, in order, and as many at a time as have
// arrived. It returns the first error of reading or of store. It closes src, which ends reading.
func (r records) each(ctx context.Context, src io.Closer, first int, store func([]*record) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer func() {
		cancel()
		src.Close() // reading may wait for ever
		group.Wait()
	}()
	workers := runtime.GOMAXPROCS(0)
	work, order := make(chan *recordBatch, batchesAhead), make(chan *recordBatch, batchesAhead)
	group.Go(func() {
		defer close(order)
		defer close(work)
		for ctx.Err() == nil {
			b := r.read(first)
			for _, to := range []chan<- *recordBatch{work, order} {
				select {
				case to <- b:
				case <-ctx.Done():
					return
				}
			}
			if b.err != nil {
				return
			}
		}
	})
	for range workers {
		group.Go(func() {
			for b := range work {
				for i := range b.list {
					if x := &b.list[i]; x.err == nil {
						if x.m, x.err = r.Parse(x.text); x.err != nil {
							x.err = lineError{x.err}
						}
					}
				}
				close(b.ready)
			}
		})
	}
	var arrived []*record
	size := 0
	for b := range order {
		select {
		case <-b.ready:
		case <-ctx.Done():
			return ctx.Err()
		}
		for i := range b.list {
			arrived, size = append(arrived, &b.list[i]), size+len(b.list[i].text)
		}
		if len(order) > 0 && len(arrived) < batchesAhead*batchRecords && size < sending.MaxFlightBytes {
			continue
		}
		if err := store(arrived); err != nil {
			return err
		}
		arrived, size = nil, 0
		if b.err == io.EOF {
			return nil
		}
		if b.err != nil {
			return b.err
		}
	}
	return ctx.Err()
}

// read reads a batch: what there is without waiting, but at least one record.
func (r records) read(first int) *recordBatch {
	b := &recordBatch{list: make([]record, 0, batchRecords), ready: make(chan struct{})}
	size := 0
	for len(b.list) == 0 || len(b.list) < batchRecords && size < batchBytes && r.Buffered() {
		line, err := r.Next()
		if err != nil && !errors.Is(err, msgtext.ErrLineTooLong) {
			if err != io.EOF {
				err = fmt.Errorf("read %s %d: %w", r.Unit, r.Number(), err)
			}
			b.err = err
			break
		}
		if r.Number() < first {
			continue
		}
		size += len(line)
		b.list = append(b.list, record{line: r.Number(), bytes: r.Bytes(), text: bytes.Clone(line), err: err})
	}
	return b
}
