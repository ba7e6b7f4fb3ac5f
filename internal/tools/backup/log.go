package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// This file reads a commit log, from a store's files or from a restore point. Both are an io.ReaderAt
// whose offsets are positions in the log.

var errExpired = errors.New("the file is missing, or retention has just removed it")

// logFiles is the log of a store that may be running. It keeps no file open, so that retention can free a full disk.
type logFiles struct {
	fs       vfs.FS
	dirs     []string
	fileSize int64
}

func logFilesOf(o store.Options) logFiles {
	return logFiles{o.FS, slices.Concat(o.CommitLogDirs, o.ReadOnlyCommitLogDirs), o.CommitLogFileSize}
}

// with calls use with the file that holds a position.
func (l logFiles) with(pos int64, use func(vfs.File) error) error {
	name := mappedfile.FileName(pos - pos%l.fileSize)
	for _, dir := range l.dirs {
		f, err := l.fs.Open(filepath.Join(dir, name), vfs.ReadOnly)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		defer f.Close()
		return use(f)
	}
	return fmt.Errorf("%s: %w", filepath.Join(l.dirs[0], name), errExpired)
}

// ReadAt reads within one file.
func (l logFiles) ReadAt(p []byte, pos int64) (int, error) {
	if err := l.with(pos, func(f vfs.File) error { return base.ReadPadded(f, p, pos%l.fileSize) }); err != nil {
		return 0, err
	}
	return len(p), nil
}

// record identifies what stands at a position. It returns the zero Record for a negative one.
func (l logFiles) record(pos int64) (Record, error) {
	if pos < 0 {
		return Record{}, nil
	}
	head := make([]byte, max(message.MaxHeaderSize, message.MinRecordSize))
	if _, err := l.ReadAt(head, pos); err != nil {
		return Record{}, err
	}
	h, _ := message.ParseHeader(head) // other bytes have another hash
	sum := sha256.Sum256(head[:message.MinRecordSize])
	return Record{pos, h.StoreTimestamp, hex.EncodeToString(sum[:16])}, nil
}

// has reports whether the log has a record.
func (l logFiles) has(r Record) (bool, error) {
	if r.Hash == "" {
		return false, nil
	}
	own, err := l.record(r.Position)
	if errors.Is(err, errExpired) {
		return false, nil
	}
	return own.Hash == r.Hash, err
}

// lastBefore returns the position of the last valid record of a store before an end of its log, or -1.
func lastBefore(ctx context.Context, s *store.Store, end message.PhysicalOffset) (int64, error) {
	at, err := s.Replication().LastBefore(end)
	if err == nil || errors.Is(err, store.ErrClosed) {
		return int64(at), err
	}
	// There is corruption near the end, which must not keep the rest from being copied.
	log, last := logFilesOf(s.Options()), int64(-1)
	first, _ := s.Range()
	for from, back := int64(end), int64(1<<20); last < 0 && from > int64(first); back *= 4 {
		from = max(int64(first), int64(end)-back)
		err := walk(ctx, log, log.fileSize, from, int64(end), func(it logwalk.Item, v *message.View) bool {
			if v != nil {
				last = it.From
			}
			return true
		})
		if err != nil {
			return 0, err
		}
	}
	return last, nil
}

// pointLog is the log of a restore point. It keeps the piece that it has read last.
type pointLog struct {
	point   *Point
	read    func(Piece) ([]byte, error)
	piece   Piece
	content []byte
}

func (b *Backup) logOf(ctx context.Context, c *Point) *pointLog {
	return &pointLog{point: c, read: func(p Piece) ([]byte, error) { return b.readPart(ctx, p.Frame, p.To-p.From) }}
}

func (l *pointLog) ReadAt(p []byte, pos int64) (n int, err error) {
	for n < len(p) {
		at := pos + int64(n)
		if at < l.piece.From || at >= l.piece.To {
			piece, err := l.point.pieceAt(at)
			if err != nil {
				return n, err
			}
			content, err := l.read(piece)
			if err != nil {
				return n, err
			}
			l.piece, l.content = piece, content
		}
		n += copy(p[n:], l.content[at-l.piece.From:])
	}
	return n, nil
}

// pieces returns the blocks and pieces of a restore point that overlap a part of its log.
func (c *Point) pieces(from, to int64) (list []Piece) {
	for from < to {
		p, err := c.pieceAt(from)
		base.Assert(err == nil, "%v", err)
		list, from = append(list, p), p.To
	}
	return list
}

// walk calls visit for each record and each corrupt range of a log between two positions, until
// it returns false. v is nil for corruption.
func walk(ctx context.Context, log io.ReaderAt, fileSize, from, to int64, visit func(it logwalk.Item, v *message.View) bool) error {
	// All of the range is log, so an earlier store time after corruption is that of a correction.
	w := logwalk.Walker{Options: logwalk.Options{Check: logwalk.Checksums, KeepStale: true}}
	for start := from - from%fileSize; start < to; start += fileSize {
		limit := min(start+fileSize, to)
		w.Reset(&logwalk.File{Src: io.NewSectionReader(log, start, fileSize), Size: limit - start}, start, fileSize)
		w.Pos, w.Limit = max(start, from), limit
		for w.Pos < limit {
			it, v := w.Next(ctx), &w.View
			switch it.Kind {
			case logwalk.Failed:
				return it.Reason
			case logwalk.Blank:
				continue
			case logwalk.End, logwalk.Limit:
				it.To, w.Pos, v = limit, limit, nil
			case logwalk.Damage:
				v = nil
			}
			if !visit(it, v) {
				return nil
			}
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// maxFindings bounds the corrupt places that are listed.
const maxFindings = 100

// findDamage describes the corrupt records of a log between two positions.
func findDamage(ctx context.Context, log io.ReaderAt, fileSize, from, to int64) (findings []string, err error) {
	err = walk(ctx, log, fileSize, from, to, func(it logwalk.Item, v *message.View) bool {
		if v == nil && len(findings) < maxFindings {
			findings = append(findings, describeDamage(it))
		}
		return true
	})
	return findings, err
}

func describeDamage(it logwalk.Item) string {
	return fmt.Sprintf("the store's commit log is corrupt from %d to %d: %s", it.From, it.To, cmp.Or(it.Why(), "no record begins there"))
}
