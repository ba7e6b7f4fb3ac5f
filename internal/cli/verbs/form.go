package verbs

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

// A Form says how much of a message is printed without --json. The zero Form prints all fields.
type Form struct{ bodyOnly, oneLine, ownProperties bool }

// FormFlags declares the flags that choose a Form.
func FormFlags(cmd *cobra.Command) *Form {
	f := new(Form)
	cmd.Flags().BoolVar(&f.bodyOnly, "body-only", false, "print only each body and a line end, as for jq")
	cmd.Flags().BoolVar(&f.oneLine, "oneline", false, "print each message in one line: time, queue:offset, tag, keys and body")
	cmd.MarkFlagsMutuallyExclusive("body-only", "oneline")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if isJSON, _ := cmd.Flags().GetBool("json"); isJSON && f.bodyOnly {
			return Usagef("--body-only and --json exclude each other")
		}
		return nil
	}
	return f
}

// StreamFormFlags is FormFlags for a command that prints messages as they come. Its Form
// leaves out the system properties, unless the command has -v.
func StreamFormFlags(cmd *cobra.Command) *Form {
	f := FormFlags(cmd)
	check := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		isVerbose, _ := cmd.Flags().GetBool("verbose")
		f.ownProperties = !isVerbose
		return check(cmd, args)
	}
	return f
}

// Append appends the lines of a message, with times in loc. A body alone keeps its bytes, except
// for a terminal, which its control characters could steer.
func (f Form) Append(dst []byte, m *message.Ext, loc *time.Location, forTerminal bool) []byte {
	switch {
	case f.oneLine:
		return append(dst, oneLine(m, loc)...)
	case !f.bodyOnly && f.ownProperties:
		own := *m
		own.Properties = m.Properties.DeleteFunc(reading.IsSystemProperty)
		return msgtext.AppendText(dst, &own, false, loc)
	case !f.bodyOnly:
		return msgtext.AppendText(dst, m, false, loc)
	case !forTerminal:
		return append(append(dst, admin.PlainBody(m)...), '\n')
	}
	for line := range bytes.SplitSeq(admin.PlainBody(m), []byte{'\n'}) {
		dst = append(append(dst, msgtext.Printable(string(line))...), '\n')
	}
	return dst
}

// oneLine returns time, queue and offset, tag, keys and the whole body. The fields before the body
// have no spaces, so that cut and awk can take them apart.
func oneLine(m *message.Ext, loc *time.Location) string {
	word := func(text string) string { return strings.ReplaceAll(msgtext.Printable(cmp.Or(text, "-")), " ", ",") }
	keys, _ := m.Properties.Get(message.PropKeys)
	head := fmt.Sprintf("%s %d:%d %s %s", m.StoreTime().In(loc).Format("2006-01-02T15:04:05"), m.QueueID, m.QueueOffset, word(m.Tags()), word(keys))
	body := admin.PlainBody(m)
	if !utf8.Valid(body) {
		return fmt.Sprintf("%s 0x%x\n", head, body)
	}
	return fmt.Sprintf("%s %s\n", head, msgtext.Printable(string(body)))
}
