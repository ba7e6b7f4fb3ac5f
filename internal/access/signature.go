package access

import (
	"crypto/hmac"
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"slices"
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
}

// String leaves the secrets out.
func (cr Credentials) String() string { return cr.AccessKey }

const (
	fieldAccessKey     = "AccessKey"
	fieldSecurityToken = "SecurityToken"
	fieldSignature     = "Signature"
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
	cmd.Ext.Set(fieldSignature, signature(cr.SecretKey, &cmd, fieldSignature))
	return &cmd
}

// WithoutCredentials returns a copy of ext that may be passed on to a third party.
func WithoutCredentials(ext remoting.Fields) remoting.Fields {
	return slices.DeleteFunc(slices.Clone(ext), func(f remoting.Field) bool {
		return f.Name == fieldAccessKey || f.Name == fieldSecurityToken || f.Name == fieldSignature
	})
}

// signature covers the values of the fields, ordered by name, and the body.
func signature(secret string, cmd *remoting.Command, except ...string) string {
	sorted := append(make(remoting.Fields, 0, 24), cmd.Ext...)
	slices.SortFunc(sorted, func(a, b remoting.Field) int { return strings.Compare(a.Name, b.Name) })
	values := make([]byte, 0, 256)
	for _, f := range sorted {
		if !slices.Contains(except, f.Name) {
			values = append(values, f.Value...)
		}
	}
	return base64.StdEncoding.EncodeToString(digest(secret, values, cmd.Body))
}

func digest(secret string, parts ...[]byte) []byte {
	mac := hmac.New(sha1.New, []byte(secret))
	for _, p := range parts {
		mac.Write(p) //nolint:errcheck // never fails
	}
	return mac.Sum(nil)
}

// isSigned reports whether cmd was signed with secret. Java clients up to 4.9.3 send
// _UNIQUE_KEY_QUERY unsigned, and client-go does so with SecurityToken.
func isSigned(cmd *remoting.Command, secret string) bool {
	given := cmd.Ext.Value(fieldSignature)
	for _, unsigned := range [...]string{fieldSignature, "_UNIQUE_KEY_QUERY", fieldSecurityToken} {
		if _, ok := cmd.Ext.Get(unsigned); ok && equal(given, signature(secret, cmd, fieldSignature, unsigned)) {
			return true
		}
	}
	return false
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
