package grpcapi

import (
	"fmt"
	"testing"
)

func FuzzHandles(f *testing.F) {
	f.Add("0 1000 30000 2 0 broker-a 2 0 3258976")
	f.Add("1 200 62 6964")
	f.Fuzz(func(t *testing.T, text string) {
		if r, err := parseReceipt(seal(text, "G", "T"), "G", "T"); err == nil {
			equal(t, "receipt", must(parseReceipt(r.format(), "G", "T")), r)
		}
		if broker, o, err := parseTransactionID(seal(text, "", "T"), "T"); err == nil {
			equal(t, "transaction", fmt.Sprint(parseTransactionID(formatTransactionID(broker, o), "T")), fmt.Sprint(broker, o, nil))
		}
	})
}
