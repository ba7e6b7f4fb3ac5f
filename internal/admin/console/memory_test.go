package console

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

func TestVisitsDrawOnTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := base.NewBudget(64 << 20)
		r := newRig(t, Options{Memory: memory}).orders()
		r.send(strings.Repeat("long ", 20_000))
		others, shown := memory.Owe(64<<20), make(chan page)
		go func() { shown <- r.get("messages?topic=Orders") }()
		synctest.Wait()
		if memory.Stats().Waiting == 0 {
			t.Error("the page does not wait for memory")
		}
		others.Return()
		(<-shown).want(http.StatusOK, "long long")
	})
}

func TestListKeepsOnlyThePreviewOfABody(t *testing.T) {
	for _, body := range []string{strings.Repeat("a  b\n", 1000), "\x00" + strings.Repeat("a", 2047), ""} {
		m := &message.Message{Body: []byte(body)}
		want := previewOf(m, 1<<20)
		new(Console).keepPreview(m)
		if got := previewOf(m, 1<<20); got != want || len(m.Body) > 2*previewLength {
			t.Errorf("got %q from %d bytes, want %q", got, len(m.Body), want)
		}
	}
}
