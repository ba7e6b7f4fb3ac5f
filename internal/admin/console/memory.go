package console

import (
	"bytes"
	"cmp"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

// A weight says what a page holds while it is made.
type weight int

const (
	tables   weight = iota // of topics, groups or clients
	previews               // messages of which it shows the beginning
	mixed                  // tables, and previews if their memory is free
	bodies                 // whole messages, one response at a time
)

const (
	// What a visit borrows. The size of the responses that it will get is unknown.
	tablesMemory, messagesMemory = 4 << 20, 24 << 20
	// visitPatience is how long a visit waits for memory.
	visitPatience = 20 * time.Second
	// mixedPatience is how long a mixed page waits for the memory of its previews.
	mixedPatience = 2 * time.Second
)

// borrow waits for the memory of a visit. The console as a whole gets only a borrower's share of
// the budget, since the broker that it asks may need the rest to respond. Pages with tables have
// a share of their own, so that they do not wait for a long export.
func (v *visit) borrow(w weight, patience time.Duration) (*base.Loan, error) {
	n, as := int64(messagesMemory), &v.c.forMessages
	if w == tables || w == mixed {
		n, as = tablesMemory, &v.c.forTables
	}
	memory := v.c.opts.Memory
	return memory.Borrow(v.ctx().Done(), as, min(n, memory.Size()/3), patience)
}

// maxPlain returns up to how many bytes the bodies of one response are decompressed.
func (c *Console) maxPlain() int64 {
	return min(cmp.Or(c.opts.Memory.Size()/4, msgtext.MaxPlainBody), msgtext.MaxPlainBody)
}

// keepPreview replaces a body by what a list shows of it. A list has dozens of messages.
func keepPreview(m *message.Message) {
	if m.SysFlag&message.NeedUnwrap != 0 { // the client has yet to split this batch into its messages
		return
	}
	body, damaged := beginningOf(m, inRow.bytes)
	m.Body = bytes.Clone(body)
	if !damaged {
		m.SysFlag = m.SysFlag.WithCompression(message.CompressionNone)
	}
}
