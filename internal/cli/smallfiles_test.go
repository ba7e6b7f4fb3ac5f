package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestHugeFileInPlaceOfASmallOne(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	huge := filepath.Join(t.TempDir(), "huge")
	if err := errors.Join(os.WriteFile(huge, nil, 0o600), os.Truncate(huge, 5<<30)); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"admin apply -c DefaultCluster -f FILE",
		"admin updateTopicList -c DefaultCluster -f FILE",
		"admin updateSubGroupList -c DefaultCluster -f FILE",
		"send T --body x --tls-ca FILE",
		"send T --body x --tls-cert FILE --tls-key FILE",
		"send T --body x --tls-cert a --tls-key b --tls-key-password-file FILE",
	} {
		inBubble(t, func(t *testing.T) {
			args := strings.Fields(line)
			for i := range args {
				args[i] = strings.Replace(args[i], "FILE", huge, 1)
			}
			got := newBench(t).runIn(t.Context(), "", args...)
			if got.code == exitOK || !strings.Contains(got.stderr, huge+": it is larger than the limit") {
				t.Errorf("%s: %+v", line, got)
			}
		})
	}
}
