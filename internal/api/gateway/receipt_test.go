package gateway

import (
	"fmt"
	"testing"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
)

var usualReceipt = Receipt{
	Group: "billing", Topic: "orders", At: 3258976,
	Handle: popwire.Handle{Start: 1000, PopTime: 1.8e12, Invisible: 30000, ReviveQueue: 2, Broker: "broker-a", QueueID: 3, Offset: 1002},
}

func FuzzHandles(f *testing.F) {
	f.Add("0 1000 30000 2 0 broker-a 2 0 3258976")
	f.Add("1 200 62 6964")
	f.Fuzz(func(t *testing.T, text string) {
		if r, err := ParseReceipt(seal(text, "G", "T"), "G", "T"); err == nil {
			equal(t, "receipt", must(ParseReceipt(r.String(), "G", "T")), r)
		}
		if broker, o, err := parseTransactionID(seal(text, "", "T"), "T"); err == nil {
			equal(t, "transaction", fmt.Sprint(parseTransactionID(TransactionID(broker, o), "T")), fmt.Sprint(broker, o, nil))
		}
	})
}

// During a rolling upgrade, servers must accept each other's handles.
func TestReceiptHandleKeepsItsText(t *testing.T) {
	const text = "1000 1800000000000 30000 2 0 broker-a 3 1002 3258976 4275288104"
	equal(t, "handle", usualReceipt.String(), text)
	equal(t, "receipt", must(ParseReceipt(text, "billing", "orders")), usualReceipt)
	equal(t, "allocations", testing.AllocsPerRun(100, func() { must(ParseReceipt(text, "billing", "orders")) }), 0)
}

func TestLiteTopicOutlivesTheHandle(t *testing.T) {
	want := usualReceipt
	want.Lite = "lite"
	buf := want.AppendTo(nil)
	got := must(ParseReceipt(aliasString(buf), want.Group, want.Topic))
	clear(buf)
	equal(t, "receipt", got, want)
}
