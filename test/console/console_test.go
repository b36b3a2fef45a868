//go:build integration

package console

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"gamed/games"
	"gamed/internal/base/wait"
	"gamed/internal/cli/catalog"
	"gamed/internal/config"
	"gamed/internal/node"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// start runs a node on free loopback ports until the test ends.
func start(t *testing.T, name string, join ...string) *node.Node {
	t.Helper()
	cfg := config.Default()
	cfg.Node = name
	cfg.Join = join
	cfg.Heartbeat = time.Second
	cfg.Listen = "127.0.0.1:0"
	cfg.Mesh = "127.0.0.1:0"
	cfg.Gossip = "127.0.0.1:0"
	cfg.Admin = "127.0.0.1:0"

	n, err := node.New(node.Options{Config: cfg, Games: catalog.Of(games.All()...), Version: "v1.0.0", Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan error, 1)
	go func() { done <- n.Run(context.Background()) }()
	t.Cleanup(func() { n.Kill(); <-done })
	return n
}

// play keeps one player busy until its connection ends.
func play(t *testing.T, addr, name string, pause time.Duration) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Error(err)
		return
	}

	t.Cleanup(func() { _ = c.Close() })
	fmt.Fprintf(c, "[1,{\"v\":1,\"name\":%q}]\n[3,1,\"chat:lobby\",\"join\",{}]\n", name)
	go func() {
		for in := bufio.NewScanner(c); in.Scan(); {
			if line := in.Text(); len(line) > 3 && line[:3] == "[6," {
				fmt.Fprintf(c, "[7%s\n", line[2:])
			}
		}
	}()

	go func() {
		for ref := 2; ; ref++ {
			time.Sleep(pause) // the pace of a person; the test does not wait for it
			if _, err := fmt.Fprintf(c, "[3,%d,\"bank:\",\"deposit\",{\"amount\":1}]\n", ref); err != nil {
				return
			}
		}
	}()
}

// browser opens the console of a node in a browser.
func browser(t *testing.T, admin string) context.Context {
	t.Helper()
	tier.RequireProgram(t, "chromium", "chromium")
	ctx, cancel := chromedp.NewExecAllocator(t.Context(),
		append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath("chromium"), chromedp.NoSandbox,
			chromedp.WSURLReadTimeout(testkit.Timeout))...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	run(ctx, t, chromedp.EmulateViewport(1280, 900), chromedp.Navigate("http://"+admin+"/"))
	return ctx
}

func run(ctx context.Context, t *testing.T, steps ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	if err := chromedp.Do(ctx, steps...); err != nil {
		t.Fatal(err)
	}
}

// await polls a JavaScript expression until it is true, and returns how long that took.
func await(ctx context.Context, t *testing.T, limit time.Duration, what, expression string) time.Duration {
	t.Helper()
	begun := time.Now()
	err := wait.Poll(ctx, testkit.Deadline(limit), func() error {
		ok, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("!!("+expression+")"))
		if err == nil && !ok {
			return errors.New("the expression is false")
		}
		return err
	})
	if err != nil {
		page, _ := chromedp.Run(ctx, chromedp.Evaluate[string]("document.body.innerText.slice(0, 1500)"))
		t.Fatalf("waited %v for %s (%v); page text:\n%s", limit, what, err, page)
	}
	return time.Since(begun)
}

// look checks the layout at the width of a phone and of a desktop, in light and dark colours. It takes screenshots if -artifacts asks for
// them.
func look(ctx context.Context, t *testing.T, name string) {
	t.Helper()
	for _, width := range []int64{390, 1280} {
		run(ctx, t, chromedp.EmulateViewport(width, 900))
		await(ctx, t, 5*time.Second, fmt.Sprintf("a page without sideways scrolling at %d px", width),
			"document.documentElement.scrollWidth <= innerWidth")
		for _, theme := range []string{"light", "dark"} {
			if tier.ArtifactDir(t) == "" {
				continue
			}
			if _, err := chromedp.Run(ctx, chromedp.Evaluate[string](fmt.Sprintf("theme(%q), %q", theme, theme))); err != nil {
				t.Fatal(err)
			}
			time.Sleep(600 * time.Millisecond) // the change of colours is animated
			png, err := chromedp.Run(ctx, chromedp.FullScreenshot(100))
			if err == nil {
				err = os.WriteFile(filepath.Join(tier.ArtifactDir(t), fmt.Sprintf("%s-%d-%s.png", name, width, theme)), png, 0o644)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}

// checkLists searches, pages and follows links in the lists of 40 players and their room. It leaves a player's details on the page.
func checkLists(ctx context.Context, t *testing.T) {
	t.Helper()
	// expect repeats an action until the list has these names. A busy node may leave a list incomplete.
	expect := func(kind, action, want string) {
		t.Helper()
		await(ctx, t, 10*time.Second, kind+" "+want, fmt.Sprintf(`(() => {
			const list = $("live-%s"), part = (s) => list.querySelector(s);
			const names = [...list.querySelectorAll("a")].map((a) => a.text.replace("player-", "")).join();
			const search = (text) => { part("input").value = text; part("form").requestSubmit(); };
			if (names === %q) return !(window.actedAt = 0);
			if (Date.now() - (window.actedAt ?? 0) > 5000) { window.actedAt = Date.now(); %s; }
		})()`, kind, want, action))
	}

	const firstPage = "2,20,21,22,23,24,25,26,27,28"
	expect("players", `search("er-2")`, firstPage)
	expect("players", `part(".next").disabled ? search("er-2") : part(".next").click()`, "29")
	expect("players", `part(".previous").disabled ? search("er-2") : part(".previous").click()`, firstPage)
	expect("rooms", `search("chat:")`, "chat:lobby")

	// The room has stored nothing, and the page says so. The player comes last, so that the page has its buttons afterwards.
	for _, link := range []struct{ kind, want string }{{"rooms", "chat"}, {"players", "balance"}} {
		await(ctx, t, 5*time.Second, "an empty result", "($('found').replaceChildren(), true)")
		await(ctx, t, 10*time.Second, "the state behind the link", fmt.Sprintf(`(() => {
			if (document.querySelector("#found pre")?.textContent.includes(%q)) return !(window.actedAt = 0);
			if (Date.now() - window.actedAt > 10000) { window.actedAt = Date.now(); document.querySelector("#live-%s a").click(); }
		})()`, link.want, link.kind))
	}
}

// The page must show the state of the whole cluster: when it is healthy, after a kill, and in a network partition.
func TestConsole_ShowsClusterState(t *testing.T) {
	first := start(t, "gamed-1")
	nodes := []*node.Node{first}
	for _, name := range []string{"gamed-2", "gamed-3", "gamed-4", "gamed-5"} {
		nodes = append(nodes, start(t, name, first.Addrs().Gossip))
	}

	ctx := browser(t, first.Addrs().Admin)
	level := func(l string) string { return "document.body.dataset.level === '" + l + "'" }
	state := func(node, state string) string {
		return fmt.Sprintf("[...document.querySelectorAll('.node')].some(n => n.textContent.startsWith(%q) && n.classList.contains(%q))",
			node, state)
	}
	await(ctx, t, 20*time.Second, "five healthy nodes", level("well")+" && document.querySelectorAll('.node.alive').length === 5")

	await(ctx, t, 10*time.Second, "events about nodes, and none about tables",
		"/joined the cluster/.test($('events').textContent) && !/table installed/.test($('events').textContent)")

	for i := range 40 {
		play(t, nodes[i%5].Addrs().Players, fmt.Sprintf("player-%d", i), time.Duration(100+5*i)*time.Millisecond)
	}

	await(ctx, t, 10*time.Second, "40 players in the totals",
		"document.getElementById('sums').textContent.includes('40players') || document.getElementById('sums').textContent.includes('players40')")
	if tier.ArtifactDir(t) != "" {
		time.Sleep(25 * time.Second) // time for the charts to get some data
	}

	run(ctx, t, chromedp.SendKeys("#key", "player-1\r"))
	await(ctx, t, 5*time.Second, "the player's details", "document.getElementById('found').textContent.includes('chat:lobby')")
	await(ctx, t, 5*time.Second, "the button for the state", "(document.querySelector('#found pre').previousSibling.click(), true)")
	await(ctx, t, 5*time.Second, "the player's account", "document.querySelector('#found pre').textContent.includes('balance')")
	checkLists(ctx, t)
	look(ctx, t, "well")

	await(ctx, t, 5*time.Second, "the button for a ban", "(window.prompt = () => '2', document.getElementById('player-ban').click(), true)")
	await(ctx, t, 30*time.Second, "the ban", "document.querySelector('#found pre').textContent.includes('until')")
	await(ctx, t, 30*time.Second, "the banned player, who is offline", "$('found').textContent.includes('offline') || (showEntity(), false)")

	// A refresh must not take the focus from a person who uses the keyboard.
	await(ctx, t, 5*time.Second, "a button",
		"(window.numbers = document.querySelector('.node dl'), document.querySelector('.node button').focus(), true)")
	await(ctx, t, 10*time.Second, "the focus after a refresh", "!numbers.isConnected && document.activeElement.textContent === 'Drain'")

	nodes[4].Kill()
	took := await(ctx, t, 10*time.Second, "the killed node", "!"+state("gamed-5", "alive"))
	tier.CheckTime(t, "a killed node is shown", took, 3*time.Second)
	await(ctx, t, 10*time.Second, "a warning", level("warning"))
	look(ctx, t, "killed")

	for _, a := range []int{0, 1} {
		for _, b := range []int{2, 3} {
			nodes[a].Cluster().Cut(nodes[b].Addrs().Node, true)
			nodes[b].Cluster().Cut(nodes[a].Addrs().Node, true)
		}
	}

	await(ctx, t, 15*time.Second, "the network partition", level("critical")+" && document.querySelectorAll('.node.alive').length === 2")
	look(ctx, t, "split")

	// A frozen node leaves requests open. The page must not keep showing its last verdict.
	await(ctx, t, 5*time.Second, "a fetch stub that never responds",
		"window.fetch = (_, o) => new Promise((_, fail) => o.signal?.addEventListener('abort', fail))")
	await(ctx, t, 15*time.Second, "the frozen node", "document.title.includes('does not respond')")
}
