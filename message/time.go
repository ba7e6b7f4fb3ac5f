package message

import (
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// BornTime returns BornTimestamp as a time; 0 gives the zero Time.
func (m *Message) BornTime() time.Time { return base.Time(m.BornTimestamp) }

// StoreTime returns StoreTimestamp as a time; 0 gives the zero Time.
func (m *Ext) StoreTime() time.Time { return base.Time(m.StoreTimestamp) }

// BornTime returns BornTimestamp as a time; 0 gives the zero Time.
func (h *Header) BornTime() time.Time { return base.Time(h.BornTimestamp) }

// StoreTime returns StoreTimestamp as a time; 0 gives the zero Time.
func (h *Header) StoreTime() time.Time { return base.Time(h.StoreTimestamp) }
