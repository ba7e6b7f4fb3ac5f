package archived

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// The folders in which a Java broker keeps compaction topics.
const (
	javaLogs   = "compaction/compactionLog"
	javaQueues = "compaction/compactionCq"
)

// noPosition replaces the position of a record from a compaction log. It is one in that log, and
// a consumer's send-back would name another message with it.
const noPosition = -1

// A javaFile is a file of a compaction log.
type javaFile struct {
	path string
	logwalk.Segment
}

// javaFiles lists the queue's compaction log, with what a run that was cut short has left.
func (q *queue) javaFiles() (files []javaFile, err error) {
	dir := filepath.Join(q.s.Dir(), javaLogs, q.name, strconv.Itoa(int(q.id)))
	for _, dir := range []string{dir, filepath.Join(dir, "compacting"), filepath.Join(dir, "replicating")} {
		entries, err := q.s.fs.List(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			if start, ok := logwalk.ParseName(strings.TrimSuffix(e.Name, ".delete")); ok && !e.IsDir() {
				files = append(files, javaFile{filepath.Join(dir, e.Name), logwalk.Segment{Start: start, Size: e.Size}})
			}
		}
	}
	return files, nil
}

// hasJavaLog reports whether a Java broker has left a compaction log of the queue.
func (q *queue) hasJavaLog() (bool, error) {
	if !q.compacts {
		return false, nil
	}
	files, err := q.javaFiles()
	return len(files) > 0, err
}

// A javaCursor is the next record of a file.
type javaCursor struct {
	javaFile
	walker logwalk.Walker
	record archive.Record
	ended  bool
}

// advance reads the first record from an offset on.
func (c *javaCursor) advance(from message.QueueOffset) error {
	for {
		item := c.walker.Step()
		switch v := &c.walker.View; {
		case item.Kind == logwalk.Blank, item.Kind == logwalk.End, item.Kind == logwalk.Limit:
			c.ended = true
			return nil
		case item.Kind != logwalk.Record:
			return base.Corruptf(c.path, item.From-c.Start, "%s; move the file elsewhere to abandon its messages", item.Why())
		case v.QueueOffset >= from:
			c.record = archive.Record{Offset: v.QueueOffset, Count: 1, Bytes: bytes.Clone(v.Record())}
			message.Patch(c.record.Bytes, v.QueueOffset, noPosition, v.StoreTimestamp)
			if v.HasPropertyCRC() { // it has been wrong since Java's compaction changed the position
				message.SealCRC(c.record.Bytes)
			}
			return nil
		}
	}
}

// javaRecords yields the records of the compaction log from one offset to before another, each once.
func (q *queue) javaRecords(from, to message.QueueOffset) iter.Seq2[archive.Record, error] {
	return func(yield func(archive.Record, error) bool) {
		files, err := q.javaFiles()
		cursors := make([]*javaCursor, 0, len(files))
		for i := 0; i < len(files) && err == nil; i++ {
			var f *logwalk.File
			if f, err = logwalk.Open(q.s.fs, files[i].path, nil); err == nil {
				defer f.Close()
				c := &javaCursor{javaFile: files[i], record: archive.Record{Offset: -1}}
				c.walker.Options = logwalk.Options{Check: message.CheckOptions{BodyCRC: true}, Bodies: true}
				c.walker.Reset(f, c.Start, c.Size)
				cursors = append(cursors, c)
			}
		}
		for err == nil && from < to {
			var lowest *javaCursor
			for _, c := range cursors {
				if !c.ended && c.record.Offset < from {
					err = errors.Join(err, c.advance(from))
				}
				if !c.ended && (lowest == nil || c.record.Offset < lowest.record.Offset) {
					lowest = c
				}
			}
			if err == nil && (lowest == nil || lowest.record.Offset >= to || !yield(lowest.record, nil)) {
				return
			}
			if err == nil {
				from = lowest.record.Next()
			}
		}
		if err != nil {
			yield(archive.Record{}, fmt.Errorf("take over the compaction log of %s: %w", q, err))
		}
	}
}

// RemoveJavaLogs removes the compaction logs of deleted topics.
func (s *Store) RemoveJavaLogs(topics []string) (err error) {
	if _, missing := s.fs.Stat(filepath.Join(s.Dir(), javaLogs)); missing != nil {
		return nil
	}
	for _, topic := range topics {
		if !base.IsPlainName(topic) {
			continue
		}
		for _, dir := range []string{javaQueues, javaLogs} {
			dir = filepath.Join(s.Dir(), dir)
			if _, missing := s.fs.Stat(filepath.Join(dir, topic)); missing == nil {
				err = errors.Join(err, vfs.RemoveAll(s.fs, filepath.Join(dir, topic)), s.fs.SyncDir(dir))
			}
		}
	}
	return err
}
