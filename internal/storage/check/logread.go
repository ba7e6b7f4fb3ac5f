package check

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// logReader reads the log at any position. Only c needs to be set.
type logReader struct {
	logwalk.Reader
	c    *checker
	sink *sink // for read errors
}

// recordInfo is a record without its body.
type recordInfo struct {
	message.Header
	topic string
	props message.Properties
}

func (r recordInfo) isDeadLetter() bool { return strings.HasPrefix(r.topic, message.DLQPrefix) }

func (l *logReader) close() {
	l.Close()
	if l.sink != nil {
		l.sink.flush()
	}
}

// enter opens the file that holds phy.
func (l *logReader) enter(phy int64) error {
	if l.Open == nil {
		l.Files, l.sink = l.c.log.files, cmp.Or(l.sink, l.c.sink())
		l.Open = func(g segment) (*logwalk.File, error) {
			if in := l.c.open(l.sink, g.Path(l.c.log.dirs...)); in != nil {
				return in.File, nil
			}
			return nil, fmt.Errorf("the file with position %d cannot be opened", g.Start)
		}
	}
	return l.Enter(phy)
}

// look reads the record at phy without checking CRCs. The error says why there
// is none; it is not reported.
func (l *logReader) look(phy int64) (recordInfo, error) {
	err := l.enter(phy)
	if err == nil {
		err = l.Outline(phy)
	}
	if err != nil {
		return recordInfo{}, err
	}
	return recordInfo{l.View.Header, l.View.Topic(), l.View.Props()}, nil
}
