package access

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"hash"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// Credentials are the keys that requests are signed with (upstream:
// SessionCredentials).
type Credentials struct {
	AccessKey     string
	SecretKey     string
	SecurityToken string // of temporary credentials, else ""
	// BindCode signs the request code too, as one more field. RocketMQ accepts that, and
	// Gantry then rejects the signature on another kind of request. It limits what a
	// false broker can do with the requests that it receives.
	BindCode bool
}

// String leaves the secrets out.
func (cr Credentials) String() string { return cr.AccessKey }

const (
	fieldAccessKey     = "AccessKey"
	fieldSecurityToken = "SecurityToken"
	fieldSignature     = "Signature"

	// fieldCode sorts directly behind the access key. Its value begins with codeMark.
	fieldCode = "AccessKeyFor"
	codeMark  = " only for request "
)

// Sign returns a signed copy of req, or req itself if there is no access key.
func (cr Credentials) Sign(req *remoting.Command) *remoting.Command {
	if cr.AccessKey == "" {
		return req
	}
	cmd := *req
	cmd.Ext = WithoutCredentials(req.Ext)
	cmd.Ext.Set(fieldAccessKey, cr.AccessKey)
	if cr.SecurityToken != "" {
		cmd.Ext.Set(fieldSecurityToken, cr.SecurityToken)
	}
	if cr.BindCode {
		cmd.Ext.Set(fieldCode, codeValue(cmd.Code))
	}
	cmd.Ext.Set(fieldSignature, signature(newMAC(cr.SecretKey), signedValues(cmd.Ext, fieldSignature), cmd.Body))
	return &cmd
}

// WithoutCredentials returns a copy of ext that may be passed on to a third party.
func WithoutCredentials(ext remoting.Fields) remoting.Fields {
	return slices.DeleteFunc(slices.Clone(ext), func(f remoting.Field) bool {
		return f.Name == fieldAccessKey || f.Name == fieldSecurityToken || f.Name == fieldSignature || f.Name == fieldCode
	})
}

// signedValues joins the values of the fields, ordered by name.
func signedValues(ext remoting.Fields, except string) []byte {
	sorted := append(make(remoting.Fields, 0, 24), ext...)
	slices.SortFunc(sorted, func(a, b remoting.Field) int { return compareUTF16(a.Name, b.Name) })
	values := make([]byte, 0, 256)
	for _, f := range sorted {
		if f.Name != fieldSignature && f.Name != except {
			values = append(values, f.Value...)
		}
	}
	return values
}

// compareUTF16 orders text as Java does: characters beyond U+FFFF, whose UTF-8 begins
// with 0xF0 or more, come before U+E000 to U+FFFF, which begin with 0xEE or 0xEF.
func compareUTF16(a, b string) int {
	for i := range min(len(a), len(b)) {
		if x, y := int(a[i]), int(b[i]); min(x, y) >= 0xEE && (x >= 0xF0) != (y >= 0xF0) {
			return y - x
		} else if x != y {
			return x - y
		}
	}
	return len(a) - len(b)
}

func newMAC(secret string) hash.Hash { return hmac.New(sha1.New, []byte(secret)) }

func signature(mac hash.Hash, values, body []byte) string {
	return base64.StdEncoding.EncodeToString(digest(mac, values, body))
}

// digest leaves mac ready for the next use.
func digest(mac hash.Hash, parts ...[]byte) []byte {
	defer mac.Reset()
	for _, p := range parts {
		mac.Write(p)
	}
	return mac.Sum(nil)
}

// isSigned reports whether cmd was signed with the key of mac. Java clients up to 4.9.3 send
// _UNIQUE_KEY_QUERY unsigned, and client-go does so with SecurityToken.
func isSigned(cmd *remoting.Command, mac hash.Hash) bool {
	given := cmd.Ext.Value(fieldSignature)
	for _, unsigned := range [...]string{fieldSignature, "_UNIQUE_KEY_QUERY", fieldSecurityToken} {
		if _, ok := cmd.Ext.Get(unsigned); !ok {
			continue
		}
		if values := signedValues(cmd.Ext, unsigned); equal(given, signature(mac, values, cmd.Body)) {
			return !isForOtherCode(cmd, values)
		}
	}
	return false
}

func codeValue(code int32) string { return codeMark + strconv.Itoa(int(code)) + "." }

// isForOtherCode looks for the value of fieldCode in the signed bytes: names are not
// signed, so it could have been moved to other fields or to the body.
func isForOtherCode(cmd *remoting.Command, values []byte) bool {
	const longestValue = len(codeMark + "-2147483648.")
	signed := append(values, cmd.Body[:min(len(cmd.Body), longestValue)]...)
	signed = signed[len(cmd.Ext.Value(fieldAccessKey)):]
	return bytes.HasPrefix(signed, []byte(codeMark)) && !bytes.HasPrefix(signed, []byte(codeValue(cmd.Code)))
}

func equal(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// parseAuthorization reads the header of a gRPC call:
//
//	MQv2-HMAC-SHA1 Credential=NAME[/…], SignedHeaders=x-mq-date-time, Signature=HEX
//
// A malformed header has no name.
func parseAuthorization(header string) (name string, sum []byte) {
	_, pairs, _ := strings.Cut(header, " ")
	for pair := range strings.SplitSeq(pairs, ",") {
		switch key, value, ok := strings.Cut(strings.TrimSpace(pair), "="); {
		case !ok:
			return "", nil
		case key == "Credential":
			name, _, _ = strings.Cut(value, "/")
		case key == "Signature":
			var err error
			if sum, err = hex.DecodeString(value); err != nil {
				sum = nil
			}
		}
	}
	return name, sum
}

// isRecent reports whether the date of a gRPC call is within a day of now. The
// margin is that wide because Java clients write local time and append Z.
func isRecent(dateTime string) bool {
	for _, layout := range [...]string{"20060102T150405Z", time.RFC3339} {
		if t, err := time.Parse(layout, dateTime); err == nil {
			return time.Since(t).Abs() <= 24*time.Hour
		}
	}
	return false
}
