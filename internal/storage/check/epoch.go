package check

import (
	"fmt"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
)

// checkEpoch checks the epoch file of the controller mode, or its .bak.
func (c *checker) checkEpoch() error {
	s := c.sink()
	defer s.flush()
	const file = "epochFileCheckpoint"
	data, ok := c.slurp(s, filepath.Join(c.dir, file), checkpoint.MaxEpochFileSize, ruleEpoch)
	bak, haveBak := c.slurp(s, filepath.Join(c.dir, file+".bak"), checkpoint.MaxEpochFileSize, ruleEpoch)
	var err error
	if ok {
		if err = c.epochs(data); err == nil {
			return nil
		}
	}
	switch {
	case !ok && !haveBak:
	case haveBak && c.epochs(bak) == nil:
		if !ok {
			err = fmt.Errorf("missing")
		}
		s.add(ruleEpoch, file, 0, "%v; its .bak is sound", err)
	case !ok:
		s.add(ruleEpoch, file+".bak", 0, "%v, and there is no main file", c.epochs(bak))
	default:
		s.add(ruleEpoch, file, 0, "%v, and there is no sound .bak", err)
	}
	return nil
}

// epochs returns the first fault in the content of an epoch file.
func (c *checker) epochs(data []byte) error {
	line, start := 0, int64(-1)
	for l := range checkpoint.EpochLines(data) {
		if line++; l.Damage != "" {
			return fmt.Errorf("line %d, %s: %s", line, quoteShort(l.Text), l.Damage)
		}
		start = l.Start
	}
	if start > c.log.end {
		return fmt.Errorf("the last epoch begins at %d, behind the end of the log at %d", start, c.log.end)
	}
	return nil
}
