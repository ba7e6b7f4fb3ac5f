package cli

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/base/certs/certstest"
)

// If tls.server.mode=enforcing were ignored, the server would be open.
func TestTLSSettings(t *testing.T) {
	cert, key := certstest.Write(t)
	cert, key = filepath.ToSlash(cert), filepath.ToSlash(key)
	own := "tls.server.certPath=" + cert + "\ntls.server.keyPath=" + key + "\n"
	for text, want := range map[string]string{
		own:                               "optional",
		own + "tls.server.mode=ENFORCING": "required",
		own + "tls.server.mode=disabled":  "off",
		own + "tls.test.mode.enable=true": "off",
		own + "tls.enable=true":           "optional, also outgoing",
		own + "useTLS=true":               "optional, also outgoing",
		own + "tls.server.need.client.auth=require\ntls.server.trustCertPath=" + cert:                                                                    "mutual",
		"tls.config.file=" + filepath.ToSlash(writeFile(t, "tls.properties", own+"tls.server.mode=enforcing")):                                           "required",
		"tls.server.certPath=../base/certs/testdata/server.crt\ntls.server.keyPath=../base/certs/testdata/server-aes.key\ntls.server.keyPassword=server": "optional",

		own + "tls.server.mode=enforce":             "tls.server.mode=enforce: must be permissive or enforcing or disabled",
		own + "tls.server.need.client.auth=require": "tls.server.need.client.auth=require needs the CA certificates",
		own + "tls.server.authClient=true":          "tls.server.authClient=true has no effect",
		"tls.test.mode.enable=false":                "tls.test.mode.enable=false needs a certificate",
		"tls.server.certPath=" + cert:               "tls.server.certPath and tls.server.keyPath go together",
		"tls.config.file=/none/tls.properties":      "tls.config.file: open",
	} {
		o, _, err := serveOptions(t, "--config", writeFile(t, "b.conf", text))
		got := fmt.Sprint(err)
		if err == nil {
			if got = o.protection().TLS; o.Connections.ClientTLS != nil {
				got += ", also outgoing"
			}
		}
		if got != want && (err == nil || !strings.HasPrefix(got, want)) {
			t.Errorf("%s:\n got %s\nwant %s", text, got, want)
		}
	}
}
