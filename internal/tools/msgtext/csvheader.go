package msgtext

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"github.com/gantrymq/gantry/internal/base/spelling"
)

const (
	// separators may stand between cells. The header decides which one does.
	separators = ",;\t|"
	// maxTitleLines bounds the lines above the header.
	maxTitleLines = 100
)

// column is a column of a table that is read.
type column struct {
	name string // as export spells it; "" for a column that is not imported
	// The header has blanks on that side of the name, so blanks there are layout.
	padLeft, padRight bool
}

// text returns the value of a cell. Blanks around a bare cell are dropped,
// except around a body, which keeps those that its header does not have.
func (c column) text(in cell) string {
	if !in.quoted && (c.name != "body" || c.padLeft) {
		in.text = strings.TrimLeftFunc(in.text, unicode.IsSpace)
	}
	if !in.quoted && (c.name != "body" || c.padRight) {
		in.text = strings.TrimRightFunc(in.text, unicode.IsSpace)
	}
	return in.text
}

// importColumns are the columns that import knows.
var importColumns = append([]string{"tags", "keys"}, csvColumns...)

// columnName returns the column that a header cell means, whatever its case,
// blanks and underscores, or "".
func columnName(title string) string {
	title = strings.ToLower(strings.Join(strings.FieldsFunc(title, func(r rune) bool {
		return unicode.IsSpace(r) || strings.ContainsRune("_-#\ufeff\u200b", r)
	}), ""))
	for _, name := range importColumns {
		if strings.EqualFold(name, title) {
			return name
		}
	}
	return map[string]string{"tag": "tags", "key": "keys", "queue": "queueId"}[title]
}

// splitHeader returns the cells and the separator of a line that names the
// columns which a message needs. For any other line it returns no cells.
func splitHeader(line []byte) ([]cell, byte) {
	for _, separator := range []byte(separators) {
		cells, _ := splitCells(line, separator)
		has := make(map[string]bool)
		for _, c := range cells {
			has[columnName(c.text)] = true
		}
		if has["json"] || has["topic"] && (has["body"] || has["bodyBase64"]) {
			return cells, separator
		}
	}
	return nil, 0
}

// NewCSV reads up to the header. Columns may be in any order, and fewer than
// AppendCSV writes. An empty file is a table without messages.
func NewCSV(lines *Lines) (*CSV, error) {
	c := &CSV{lines: lines}
	title := ""
	for lines.Number() <= maxTitleLines {
		line, err := lines.next()
		if err == io.EOF && title == "" {
			return c, nil
		}
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", lines.Number(), err)
		}
		cells, separator := splitHeader(line)
		if cells == nil {
			title = cmp.Or(title, string(bytes.TrimSpace(line)))
			continue
		}
		if title != "" {
			c.Notes = append(c.Notes, fmt.Sprintf("the header is line %d; the lines above it are not imported", lines.Number()))
		}
		c.separator, c.header = separator, bytes.Clone(bytes.TrimSpace(line))
		if err := c.nameColumns(cells); err != nil {
			return nil, fmt.Errorf("line %d: %w", lines.Number(), err)
		}
		return c, nil
	}
	if strings.HasPrefix(title, "PK\x03\x04") || strings.ContainsRune(title, 0) {
		return nil, errors.New(`the file is no text: save it as "CSV UTF-8"`)
	}
	return nil, fmt.Errorf("no header names the columns topic and body, separated by comma, semicolon, tab or |; the file begins with %.80q", title)
}

func (c *CSV) nameColumns(header []cell) error {
	for strings.TrimSpace(header[len(header)-1].text) == "" {
		header = header[:len(header)-1]
	}
	missing := slices.Clone(importColumns)
	var unknown []string
	for _, h := range header {
		name, title := columnName(h.text), strings.TrimSpace(h.text)
		switch i := slices.Index(missing, name); {
		case i >= 0:
			missing = slices.Delete(missing, i, i+1)
		case name != "":
			return fmt.Errorf("two columns are named %s: remove one", name)
		default:
			unknown = append(unknown, title)
		}
		c.columns = append(c.columns, column{name, !strings.HasPrefix(h.text, title), !strings.HasSuffix(h.text, title)})
	}
	for _, title := range unknown {
		if meant := spelling.Closest(title, missing); meant != "" {
			return fmt.Errorf("no column is named %q: write %s, or rename it further if it is not to be imported", title, meant)
		}
	}
	if len(unknown) > 0 {
		c.Notes = append(c.Notes, fmt.Sprintf("columns that are not imported: %.40q", unknown))
	}
	return nil
}
