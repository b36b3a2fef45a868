//go:build integration

package demo

import (
	"bytes"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

func TestPages_DuelAndOdds(t *testing.T) {
	t.Parallel()
	out := background(t, t.TempDir(), "gamed", "dev", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0")
	pages := printed(t, out, `(http\S+/)duel/`)
	players := printed(t, out, `"players":"(.*?)"`)
	v := visit(t, pages+"duel/", 390, 640)
	shows := func(text string) {
		t.Helper()
		v.until(fmt.Sprintf("(document.body.innerText + document.querySelector('canvas')?.ariaLabel).includes(%q)", text))
	}
	shows("You are at 100,")

	v.do(chromedp.Evaluate[chromedp.Void](`(async () => {
		const bob = (await import("../gamed.js")).connect("ws://` + players + `", {name: "bob"});
		(await bob.join((await bob.call("duel:", "find")).topic)).call("move", {dx: -1});
		dispatchEvent(new KeyboardEvent("keydown", {key: "ArrowLeft"}));
	})()`))

	shows("You are at 0, 166. An enemy is within reach")
	v.do(chromedp.Click("#strike"))
	shows("hit bob")
	v.shot("duel")

	feed, err := net.Dial("tcp", printed(t, background(t, "", "gamed", "ingest", "--listen", "127.0.0.1:0", "--addr", players),
		`"ingest":"(.*?)"`))
	if err != nil {
		t.Fatal(err)
	}
	defer feed.Close()

	send := func(line, want string) {
		answer := make([]byte, 200)
		feed.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprintln(feed, line)
		if n, err := feed.Read(answer); !bytes.HasPrefix(answer, []byte(want)) {
			t.Fatalf("reply to %s = %q, %v; want prefix %q", line, answer[:n], err, want)
		}
	}

	send(`{"match":"final","seq":1,"kind":"goal","minute":23}`, "ok 1")
	v.do(chromedp.Navigate(pages + "odds/?match=final"))
	shows("Minute 23")
	v.do(chromedp.Click("#bets button"))
	shows("Bet 1 stands")
	v.shot("odds")
	send(`{"match":"final","seq":2,"kind":"end"}`, "ok 2")
	send(`{"match":"final","seq":3,"kind":"goal"}`, "error")
	shows("You have won")
	v.do(chromedp.Navigate(pages + "odds/"))
	shows("Minute ")
}

func TestPages_Cards(t *testing.T) {
	t.Parallel()
	out := background(t, t.TempDir(), "gamed", "dev", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0")
	pages := printed(t, out, `(http\S+/)cards/`)
	players := printed(t, out, `"players":"(.*?)"`)
	v := visit(t, pages+"cards/", 390, 700)
	shows := func(text string) {
		t.Helper()
		v.until(fmt.Sprintf("document.body.innerText.includes(%q)", text))
	}
	shows("1000 coins")
	v.shot("lobby")
	v.do(chromedp.Click(`[data-stake="50"]`))
	shows("Looking for an opponent")

	v.do(chromedp.Evaluate[chromedp.Void](`(async () => {
		const bob = (await import("../gamed.js")).connect("ws://` + players + `", {name: "bob"});
		const play = (topic, {playable, move}) => playable.length && bob.call(topic, "play", {card: playable[0], move});
		bob.on("push", ({event, payload: {topic}}) => event === "matched" && bob.join(topic, {sync: ({state}) => play(topic, state)}));
		bob.call("cards:", "queue", {stake: 50});
	})()`))

	for left := 5; left > 0; left-- {
		v.until(fmt.Sprintf("document.querySelectorAll('button.card').length === %d && !!document.querySelector('button.card:enabled')", left))
		if left == 3 {
			v.shot("turn")
		}
		v.do(chromedp.Evaluate[chromedp.Void]("document.querySelector('button.card:enabled').click()"))
	}

	shows("100 coins.")
	v.until("/rating (1516|1484)/.test(document.body.innerText)")
	v.shot("over")
	v.do(chromedp.Navigate(pages + "cards/?watch=cards:invented"))
	shows("was never opened")
}
