package console

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

func TestMessagePage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		body := strings.Repeat("compressed by the producer ", 500)
		sent := r.send(body, "colour", "red")
		r.giveUp(sent)
		r.get("message?id="+sent.OffsetMsgID).want(200, body, "colour red", "billing dead letter", "stored on")
		if got := r.get("body?id=" + sent.OffsetMsgID).Body.String(); got != body {
			t.Errorf("downloaded %.50q", got)
		}
	})
}

func TestMessageFromAnEarlierAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		must(r.pair.Broker.Store().Put(t.Context(), &message.Message{
			Topic: "Orders", Body: []byte("taken over"), StoreHost: netip.MustParseAddrPort("127.0.0.1:1"), Properties: message.NewProperties("UNIQ_KEY", "U"),
		}))
		r.logEnd()
		r.get(r.get("messages?topic=Orders").all(`href="(message\?[^"]*)`)[0]).want(200, "taken over", "billing waiting")
	})
}

func TestShowBody(t *testing.T) {
	deep := strings.Repeat("[", 5000) + strings.Repeat("]", 5000)
	for _, tc := range []struct {
		flag             message.SysFlag
		body, text, kind string
	}{
		{0, `{"a":1}`, "{\n  \"a\": 1\n}", "7 B, JSON"},
		{0, deep, deep, "KiB"},
		{0, "a\x00", "00000000  61 00", "binary"},
		{0, strings.Repeat("\xff", 1<<20), "00000000  ff", "only the beginning"},
		{0, strings.Repeat("é", 1<<20), "éé", "only the beginning"},
		{message.Compressed, "no zlib", "no zlib", "cannot be decompressed"},
	} {
		text, kind := showBody(&message.Message{SysFlag: tc.flag, Body: []byte(tc.body)}, msgtext.MaxPlainBody)
		if !strings.HasPrefix(text, tc.text) || !strings.Contains(kind.String(), tc.kind) || len(text) > 4*shownText {
			t.Errorf("%.20q: %.20q, %q", tc.body, text, kind)
		}
	}
}
