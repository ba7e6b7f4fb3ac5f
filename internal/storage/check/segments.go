package check

import (
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs"
)

type segment = logwalk.Segment

// segmentName is the file name of a start position.
func segmentName(start int64) string { return mappedfile.FileName(start) }

// listSegments lists the files of one queue, sorted by start, and reports
// names that do not belong: as name those that look like a wrong segment name,
// as leftovers all others. Directories in skip are passed over in silence.
func (c *checker) listSegments(s *sink, name *rule, dirs []string, skip ...string) []segment {
	list := func(dir string) []vfs.Entry { return c.list(s, dir) }
	return logwalk.List(dirs, list, func(dir int, e vfs.Entry) {
		switch file := c.show(filepath.Join(dirs[dir], e.Name)); {
		case e.IsDir() && slices.Contains(skip, e.Name):
		case e.IsDir():
			s.add(ruleLeftover, file, 0, "a folder among the files; brokers before 5.1 do not start with it")
		case !e.IsRegular():
			s.add(ruleLeftover, file, 0, "not a file of its own (%v); it is not followed", e.Mode.Type())
		case logwalk.Numeric(e.Name):
			s.add(name, file, 0, "the name is not 20 ASCII digits of a possible position")
		default:
			s.add(ruleLeftover, file, 0, "a foreign file; a Java broker does not start with it")
		}
	})
}

// checkSegments reports names that are no multiple of the file size, wrong
// lengths and names given twice. It returns the files that can be used, cut to
// what fits between their neighbours, and the gaps between them.
func (c *checker) checkSegments(s *sink, name, length *rule, dirs []string, segs []segment, fileSize int64) (usable []segment, gaps []span) {
	all := s
	for i, g := range segs {
		if s = all; i == len(segs)-1 && c.live {
			s = c.movingSink() // the broker may be creating it
			defer func(last *sink) { all.take(last) }(s)
		}
		file := c.show(g.Path(dirs...))
		if g.Start%fileSize != 0 {
			s.add(name, file, 0, "the name is no multiple of the file size %d", fileSize)
			if len(usable) > 0 && g.Start < usable[len(usable)-1].Start+fileSize {
				continue
			}
		}
		if len(usable) > 0 && g.Start == usable[len(usable)-1].Start {
			s.add(name, file, 0, "the same name is also in another folder: %s", c.show(usable[len(usable)-1].Path(dirs...)))
			continue
		}
		switch {
		case g.Size == fileSize:
		case g.Size == 0 && i == len(segs)-1:
			s.addAs(length, Warning, file, 0, "the last file is empty; brokers before 5.1.3 do not start with it, later ones remove it")
		case g.Size > fileSize:
			s.add(length, file, 0, "%d bytes long instead of %d; what is behind is not looked at", g.Size, fileSize)
			g.Size = fileSize
		default:
			s.add(length, file, 0, "%d bytes long instead of %d", g.Size, fileSize)
		}
		if n := len(usable); n > 0 {
			if prev := usable[n-1].Start + fileSize; g.Start > prev {
				gaps = append(gaps, span{From: prev, To: g.Start})
			}
		}
		usable = append(usable, g)
	}
	return usable, gaps
}

// countRegular counts the regular files of a listing.
func countRegular(entries []vfs.Entry) int {
	n := 0
	for _, e := range entries {
		if e.IsRegular() {
			n++
		}
	}
	return n
}
