package proxy

import (
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

func TestHasDefaults(t *testing.T) {
	for body, want := range map[string]bool{
		`{}`: true,
		`{"groupRetryPolicy":{"type":"CUSTOMIZED"}}`:  true,
		`{"groupRetryPolicy":{"type":"EXPONENTIAL"}}`: false,
		`{"consumeMessageOrderly":true}`:              false,
		`{"retryMaxTimes":1}`:                         false,
	} {
		var g remoting.GroupConfig
		if err := remoting.DecodeBody([]byte(body), &g); err != nil || hasDefaults(&g) != want {
			t.Errorf("%s: want %v, %v", body, want, err)
		}
	}
}
