package controller

import (
	"testing"

	"github.com/gantrymq/gantry/internal/access"
)

func TestEveryHandlerHasAnAccessRule(t *testing.T) {
	for _, code := range new(Server).handlers().Codes() {
		if !access.HasRule(code) {
			t.Errorf("code %d has no row in internal/access/requests.go", code)
		}
	}
}
