package remotingapi_test

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
)

// Peers of the last release send these requests and read these responses. A line of the file has a request's
// code, fields and body, and after the arrow the response's code, remark, fields and body.
func TestOwnRequestsKeepTheirEncoding(t *testing.T) {
	pinned := string(must(os.ReadFile("testdata/own_requests.txt")))
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		for want := range strings.Lines(pinned) {
			request, _, _ := strings.Cut(want, " -> ")
			head, body, _ := strings.Cut(request, " | ")
			words := regexp.MustCompile(`[ =]`).Split(head, -1)
			resp := r.AskFields(int32(must(strconv.Atoi(words[0]))), body, words[1:]...)
			if got := fmt.Sprintf("%s -> %d %q %v %q\n", request, resp.Code, resp.Remark, resp.Ext, resp.Body); got != want {
				t.Errorf("\ngot  %swant %s", got, want)
			}
		}
	})
}
