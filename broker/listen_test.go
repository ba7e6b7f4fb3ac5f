package broker

import (
	"net/netip"
	"testing"
)

func TestAdvertisedHost(t *testing.T) {
	for _, bind := range []string{"10.0.0.5", "example.org", "::1", "127.0.0.1"} {
		if got, err := AdvertisedHost(bind); err != nil || got != bind {
			t.Errorf("%s: %s, %v", bind, got, err)
		}
	}
	for _, bind := range []string{"", "0.0.0.0", "::"} {
		got, err := AdvertisedHost(bind)
		if ip, perr := netip.ParseAddr(got); err != nil || perr != nil || ip.IsUnspecified() {
			t.Errorf("%q: %s, %v", bind, got, err)
		}
	}
}
