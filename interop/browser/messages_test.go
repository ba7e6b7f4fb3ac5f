package browser

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

const (
	firstBody   = "tbody:first-of-type td.body summary"
	applyFilter = "[role=search] button"
)

// holds fails the test unless a condition in JavaScript is true.
func (b *tab) holds(condition string) *tab {
	b.t.Helper()
	if !run(b, chromedp.Evaluate[bool](condition)) {
		b.t.Fatalf("%s is false: %s", condition, b.text())
	}
	return b
}

func (b *tab) lacks(text string) *tab {
	b.t.Helper()
	if shown := b.text(); strings.Contains(shown, text) {
		b.t.Fatalf("the page shows %q: %s", text, shown)
	}
	return b
}

// TestLookingAtMessages opens rows, filters a topic, and follows it live.
func TestLookingAtMessages(t *testing.T) {
	s := serve(t)
	s.send("Orders", 3, "--tag", "paid", "--key", "order-104711", "--property", "region=eu")
	s.run(s.command("send", "Orders", "--body", "\x08\x2a\x12\x05Grace"))
	b := newTab(t, s.Console)

	b.await("topic?name=Orders", "Grace").lacks("Protobuf").tick(firstBody).see("protobuf", "Retention 3 days", "Messages per 2 min", "read as Protobuf", "1: 42 int")
	b.fill("tag", "paid").fill("property", "region=eu").fill("text", "4701").follow(applyFilter).lacks("Grace").lacks("4702")
	b.tick(firstBody).see("json", `"customer": "Ada Lovelace"`, "region eu", "Searched 4 messages")
	b.holds(`new Set([".name", ".string", ".numeral"].map(c => getComputedStyle(document.querySelector(".tree " + c)).color)).size == 3`)
	b.tick(".tree > details > summary").lacks(`"customer": "Ada Lovelace"`)

	const markup = `<img src=x><script>document.title="run"</script>`
	b.open("topic?name=Orders&tag=paid").follow("[href^=tail]").fill("text", "half typed")
	s.run(s.command("send", "Orders", "--body", "unwanted"))
	s.run(s.command("send", "Orders", "--tag", "paid", "--body", markup))
	b.watch(markup)
	b.lacks("unwanted").holds(`document.querySelector("[name=text]").value == "half typed"`).tick(firstBody)
	s.run(s.command("send", "Orders", "--tag", "paid", "--body", "meanwhile"))
	b.see("tail", "paused while a row is open", "4701").lacks("meanwhile").tick(firstBody).watch("meanwhile")
	b.holds(`document.querySelectorAll("td.body").length == 5`)
	b.tick("#tail-pause").see("paused", "paused Resume").holds(`document.querySelector("[name=text]").value == "half typed"`).tick("#tail-pause")
	b.holds(`document.head.append(Object.assign(document.createElement("script"), {text: "window.ran = true"})); !window.ran`)

	check(t, s.process.Kill())
	b.watch("cannot refresh")
}
