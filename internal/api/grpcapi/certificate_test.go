package grpcapi

import (
	"bytes"
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSelfSigned(t *testing.T) {
	var warnings bytes.Buffer
	dir, log := filepath.Join(t.TempDir(), "grpc"), slog.New(slog.NewTextHandler(&warnings, nil))
	load := func() *x509.Certificate { return must(SelfSigned(dir, log, "mq.example")).Certificates[0].Leaf }
	first := load()
	equal(t, "host", first.VerifyHostname("mq.example"), nil)
	equal(t, "kept", load().Equal(first), true)
	equal(t, "warnings", warnings.String(), "")
	key := filepath.Join(dir, "key.pem")
	must(0, os.WriteFile(key, []byte("damaged"), 0o600))
	equal(t, "replaced", load().Equal(first), false)
	equal(t, "warned", strings.Contains(warnings.String(), "temporary certificate"), true)
	equal(t, "the damaged file", string(must(os.ReadFile(key))), "damaged")
}
