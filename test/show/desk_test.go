//go:build integration && unix

package show

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// catchDownloads puts the text of each download into saved.csv or saved.json.
func (d *device) catchDownloads() {
	d.text(`window.saved = {}, URL.createObjectURL = ((real) => (blob) => {
		const kind = blob.type.match(/csv|json/);
		return kind ? (blob.text().then((text) => saved[kind] = text), "#") : real(blob);
	})(URL.createObjectURL)`)
}

func (d *device) download(button, kind string) string {
	d.t.Helper()
	d.catchDownloads()
	d.pressInEditor(button)
	d.awaitTrue("Boolean(saved." + kind + ")")
	return d.text("saved." + kind)
}

// offersOnly waits until the desk has this main button, and at most three other ones.
func (d *device) offersOnly(id string) {
	d.t.Helper()
	d.awaitTrue(fmt.Sprintf(`((all) => all.length <= 4 && String(all.filter((b) => b.matches(".go")).map((b) => b.id)) === %q)(
		[...document.querySelectorAll("button:not(#choices *)")].filter((b) => b.checkVisibility()))`, id))
}

func TestEditor_ImportsAndDownloads(t *testing.T) {
	long(t)
	dir := t.TempDir()
	write(t, dir, "sun.png", drawSunset(t, 200))
	write(t, dir, "bad.json", `{"questions": [`)
	write(t, dir, "bank.csv", "question,a,b,c,correct\n"+strings.Repeat("Largest ocean?,Atlantic,Pacific,Indian,1\n", 30))
	browser := startBrowser(t)
	host := visit(browser, t, "host", startEvening(t, dir, nil, "--listen", "127.0.0.1:0", "--logo", "sun.png"), 360, 640)
	host.shows("Try a sample quiz")
	host.text("confirm = () => true")
	write(t, dir, "template.csv", host.download("#template", "csv"))

	host.upload("#files", dir, "bank.csv")
	host.shows("Which answer is correct?", "Atlantic", "Pacific")
	look("doubt", host)
	host.pressInEditor(`#readings [value="from-0"]`)
	host.shows("✓  Pacific", "· 30 questions")
	host.pressInEditor("#drawQuestions")
	host.shows("· 10 questions", "✓  Pacific")
	look("drawn", host)

	host.upload("#files", dir, "template.csv")
	host.shows("· 5 questions", "✓  Jupiter", "✓  23", "✓  29")
	host.upload("#files", dir, "bad.json")
	host.shows("ends too early", "· 5 questions")
	host.pressInEditor("#questionList .change")
	host.upload("#questionPicture", dir, "sun.png")
	host.awaitTrue("questionPreview.naturalWidth > 0")
	host.pressInEditor("#saveQuestion")
	host.openLobby()

	// Each upload gives a picture a new id, so the comparison uses its content.
	const content = `(({ files, ...quiz }) => JSON.stringify(quiz, (_, value) => files[value] ?? value))(JSON.parse(saved.json))`
	host.press("#edit")
	write(t, dir, "quiz.json", host.download("#saveQuiz", "json"))
	want := host.text(content)
	host.upload("#files", dir, "quiz.json")
	host.openLobby()
	other := visit(browser, t, "host2", startLocalShowIn(t, dir, "quiz.json", "--data-dir", "other")["Host"], 360, 640)
	for _, d := range []*device{host, other} {
		d.press("#edit")
		d.download("#saveQuiz", "json")
		if got := d.text(content); got != want || strings.Count(got, "iVBORw0KGgo") != 2 {
			t.Errorf("%s: downloaded quiz = %s, want %s with two PNG files", d.name, got, want)
		}
	}
}

// The question is open for two minutes, so its result shows that it has not waited for the closed tab.
func TestDesk_LeadsBrandedSample(t *testing.T) {
	long(t)
	dir := t.TempDir()
	write(t, dir, "logo.png", drawSunset(t, 400))
	write(t, dir, "bad.png", "no picture")
	link := startEvening(t, dir, nil, "--listen", "127.0.0.1:0", "--time", "2m", "--read", "0", "--flat", "--prize", "10")
	pages, _, _ := strings.Cut(link, "host.html")
	browser := startBrowser(t)
	host := visit(browser, t, "host", link, 360, 640)
	host.pressInEditor("#sample")
	host.openLobby()
	t.Run("a player closes the tab", func(t *testing.T) { visit(browser, t, "gone", pages, 360, 640).enterName("Gone") })
	screen := visit(browser, t, "screen", pages+"screen.html", 1920, 1080)

	ann := visit(browser, t, "ann", pages, 360, 640)
	ann.enterName("Anm")
	ann.press("#changeName")
	ann.do(chromedp.KeyEvent("Annabel\r"))
	ann.shows("You are in, Annabel.")
	ann.addGuests("Zoë", "Bo")
	host.shows("Annabel", "Zoë", "Bo")
	host.offersOnly("start")
	host.fill("#search", "zoe")
	host.shows("Found: 1")
	host.hides("Annabel")
	host.confirm("#matches .danger")
	host.shows("Found: 0")

	host.press("#brand")
	host.do(chromedp.SetUploadFiles("#logoFile", []string{dir + "/bad.png"}))
	host.shows("bad.png cannot be read")
	host.do(chromedp.SetUploadFiles("#logoFile", []string{dir + "/logo.png"}))
	host.awaitTrue("logo.naturalWidth > 0")
	host.text(`brandColor.value = "#008000", brandColor.onchange()`)
	for _, d := range []*device{host, screen, ann} {
		d.awaitTrue(`logo.naturalWidth > 0 && /rgb\(0, \d+, 0\)/.test(getComputedStyle(document.body).backgroundColor)`)
	}
	look("branded", host, screen, ann)
	host.press("#closeBrand")
	host.press("#hideRanks")
	look("menu", host)

	host.text("start.focus()")
	host.do(chromedp.KeyEvent("\r"))
	ann.shows("Jupiter")
	ann.awaitTrue(`["color", "clipPath"].every((key) =>
		new Set([...choices.children].map((b) => getComputedStyle(b.firstChild)[key])).size > 3)`)
	screen.awaitTrue("clock.textContent > 0 && clock.offsetHeight > 200")
	look("question", screen, ann)
	ann.choose(3)
	ann.shows("Right!", "+1,000")
	ann.awaitTrue("parseFloat(getComputedStyle(verdict).fontSize) > 32")
	ann.hides("You are number")
	screen.shows("✓")
	screen.hides("Annabel")
	host.offersOnly("next")
	host.awaitTrue("document.activeElement === next")

	host.confirm("#finish")
	host.offersOnly("approve")
	host.awaitTrue(`finalists.innerText.includes("Annabel") && finalists.getBoundingClientRect().bottom < dock.offsetTop`)
	host.confirm("#approve")
	screen.shows("Congratulations", "Annabel")
	host.offersOnly("edit")
}

func TestPages_CrowdsTiesAndGaps(t *testing.T) {
	pages := serveScriptedPages(t)
	d := visit(startBrowser(t), t, "host", pages+"screen.html#token", 1920, 1080)
	const over = `{ opened_at: 1, phase: "over", kind: "points", of: 1, q: 1, players: 9, winners: { count: 2 } }`
	d.shows("gamed", "Why?")
	for _, tied := range []int{2, 4, 7} {
		d.text(fmt.Sprintf(`hostStatus.stage = { ...%s,
			best: [..."abcdefgh"].map((nick, i) => ({ player: nick, nick, points: 5, rank: i < %d ? 1 : i + 1 })) }`, over, tied))
		d.awaitTrue(fmt.Sprintf(`((looks) => looks.length === %d && new Set(looks).size === 1)(
			[...document.querySelectorAll('[data-rank="1"]')].map((e) => e.offsetHeight + getComputedStyle(e).backgroundColor))`, tied))
	}

	d.do(chromedp.EmulateViewport(360, 640), chromedp.Navigate(pages+"host.html#token"))
	d.shows("Why?")
	d.text(`Object.assign(hostStatus, { winners: {}, stage: { phase: "lobby", of: 1, players: 5000 },
		names: Array.from({ length: 100 }, (_, i) => ({ player: "p" + i, nick: "Player " + i })) })`)
	d.shows("5,000 players", "Search for the others")
	d.awaitTrue(`document.querySelector("main").scrollHeight < 2 * innerHeight && start.offsetWidth > innerWidth / 2`)

	d.catchDownloads()
	d.text(`Object.assign(hostStatus, { export: true, stage: ` + over + ` }), window.replies = { export: { csv: "player", incomplete: true },
		questions: { of: 1, questions: [{ text: "Why?", choices: ["So", "No"], answer: 0, seconds: 9 }] } }`)
	d.press("#export")
	d.shows("The results are incomplete")
	d.text("confirm = (text) => !(window.asked = text)")
	d.press("#edit")
	d.pressInEditor("#reuse")
	d.pressInEditor("#openShow")
	d.awaitTrue(`asked.includes("incomplete") && !editorBody.disabled && !window.opened`)
}
