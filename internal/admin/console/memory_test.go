package console

import (
	"net/http"
	"reflect"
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
	for _, body := range []string{strings.Repeat("a  é\n", 10_000), "\x00" + strings.Repeat("a", 1<<20), ""} {
		m := &message.Message{Body: []byte(body)}
		want := viewOf(m, inRow)
		keepPreview(m)
		if got := viewOf(m, inRow); !reflect.DeepEqual(got, want) || cap(m.Body) > 2*inRow.bytes {
			t.Errorf("got %q from %d bytes, want %q", got.Kind, len(m.Body), want.Kind)
		}
	}
}
