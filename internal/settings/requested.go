package settings

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"unicode"

	"github.com/gantrymq/gantry/internal/storage/retention"
	"github.com/gantrymq/gantry/remoting"
)

// This file has the checks of a value that an administrator asks a running broker for. The broker and
// the tools share them, so that a form rejects what the broker would.

// meanings has the checks of the settings whose kind accepts more than has a meaning.
var meanings = map[string]func(text string) error{
	"brokerIP1": CheckHost,
	"brokerIP2": CheckHost,
	"brokerPermission": func(text string) error {
		if n, _ := strconv.Atoi(text); n >= int(remoting.PermPriority) { // its kind has parsed it
			return errors.New("is no permission: 4 allows pulls, 2 sends, and 6 both")
		}
		return nil
	},
	"deleteWhen": func(text string) (err error) {
		if text != "" { // the default
			_, err = retention.ParseHours(text)
		}
		return err
	},
	"haAllowedAddresses": func(text string) error {
		_, err := ParseNetworks(text)
		return err
	},
}

// CheckValue returns an error for a text that is no value of a setting that changes at run time.
// A server may reject more, since some settings depend on others.
func CheckValue(name, text string) error {
	r := findRow(func(r *row) bool { return r.name == name && r.mode == live && r.stored() })
	if r == nil {
		return nil
	}
	_, err := r.parse(text)
	if check := meanings[name]; err == nil && check != nil {
		err = check(text)
	}
	if err != nil {
		return badValue(name, text, err)
	}
	return nil
}

// CheckHost returns an error unless text is an IP address or may be a name.
func CheckHost(text string) error {
	isForeign := func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`:/;,[]"'#${}`, r) }
	if _, notIP := netip.ParseAddr(text); notIP != nil && strings.ContainsFunc(text, isForeign) {
		return fmt.Errorf("%q is not a host: brokerIP1 and brokerIP2 take one name or IP address, without a port", text)
	}
	return nil
}

// ParseNetworks reads the value of haAllowedAddresses.
func ParseNetworks(list string) (prefixes []netip.Prefix, err error) {
	for item := range strings.FieldsFuncSeq(list, func(r rune) bool { return strings.ContainsRune(";, ", r) }) {
		p, err := netip.ParsePrefix(item)
		if ip, notIP := netip.ParseAddr(item); notIP == nil {
			p, err = ip.Prefix(ip.BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("haAllowedAddresses: %q is neither an IP address nor a network such as 10.0.0.0/8", item)
		}
		prefixes = append(prefixes, p)
	}
	return prefixes, nil
}
