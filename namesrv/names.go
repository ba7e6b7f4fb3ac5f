package namesrv

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
)

// Bounds of names from peers, in bytes. Upstream's own bounds are 127 for a topic
// and 255 for a retry topic; it has none for the others.
const (
	maxTopicLen = 255
	maxNameLen  = 255 // brokers, clusters, zones
	maxAddrLen  = 300
)

// checkName rejects a name that is empty, too long, or has control characters, which
// would reach logs and terminals. The broker checks other characters.
func checkName(what, name string, limit int) error {
	switch {
	case name == "":
		return malformed.In(what, fmt.Errorf("%s is empty", what))
	case len(name) > limit:
		return malformed.In(what, fmt.Errorf("%s of %d bytes, the limit is %d", what, len(name), limit))
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return malformed.In(what, fmt.Errorf("%s %q has control characters", what, name))
	}
	return nil
}

// checkAddr rejects addresses that clients cannot dial, and those with
// characters that some of them split lists of addresses by. An IPv6 address may
// lack its brackets, as Java clients do not need them.
func checkAddr(what, addr string) error {
	i := strings.LastIndexByte(addr, ':')
	port, err := strconv.ParseUint(addr[i+1:], 10, 16)
	if i <= 0 || len(addr) > maxAddrLen || err != nil || port == 0 || strings.ContainsFunc(addr[:i], notHost) {
		return malformed.In(what, fmt.Errorf("%s %s is not host:port", what, quoteClipped(addr)))
	}
	return nil
}

func notHost(r rune) bool {
	return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune(".-_:%[]", r))
}

// clipped is the start of a text from a peer, for a remark.
func clipped(s string) string { return base.Clip(s, 300) }

func quoteClipped(s string) string { return strconv.Quote(clipped(s)) }
