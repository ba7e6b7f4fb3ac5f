package ops

import (
	"testing"

	"github.com/gantrymq/gantry/message"
)

// TestMessageKind: as upstream tells them, the first that fits.
func TestMessageKind(t *testing.T) {
	for _, tc := range []struct {
		props []string
		want  Kind
	}{
		{nil, Normal},
		{[]string{"KEYS", "DELAY TRAN_MSG __SHARDINGKEY"}, Normal},
		{[]string{"MODEL", "DELAY"}, Normal},
		{[]string{"TRAN_MSG", "false"}, Normal},
		{[]string{"TRAN_MSG", "TRUE", "DELAY", "1"}, Transaction},
		{[]string{"__SHARDINGKEY", "k", "DELAY", "1"}, FIFO},
		{[]string{"DELAY", "1"}, Delay},
		{[]string{"TIMER_DELAY_SEC", "1"}, Delay},
		{[]string{"TIMER_DELIVER_MS", "1"}, Delay},
		{[]string{"__STARTDELIVERTIME", "1"}, Delay},
	} {
		props := message.NewProperties(tc.props...).Reserved()
		if got := messageKind(&props); got != tc.want {
			t.Errorf("%q: %v, want %v", tc.props, got, tc.want)
		}
	}
}
