//go:build integration && unix

package show

import (
	"bytes"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"gamed/internal/testkit"
)

const longName = "Maximiliane von Wolkenstein-Ow"

// lookAtAllSizes calls look at the sizes of a small phone, a typical phone and a projector. Then it restores each device's size.
func lookAtAllSizes(phase string, devices ...*device) {
	for _, d := range devices {
		d.t.Helper()
		var width, height int64
		_, err := fmt.Sscan(d.text("innerWidth + ' ' + innerHeight"), &width, &height)
		testkit.Must(d.t, err)
		for _, size := range [][2]int64{{320, 568}, {390, 664}, {1920, 1080}} {
			d.resize(size[0], size[1])
			look(fmt.Sprint(phase, "-", size[0]), d)
		}
		d.resize(width, height)
	}
}

func (d *device) resize(width, height int64) {
	d.t.Helper()
	d.do(chromedp.EmulateViewport(width, height))
	d.awaitTrue(fmt.Sprintf("innerWidth === %d && dispatchEvent(new Event('resize'))", width))
}

func (d *device) hides(text string) {
	d.t.Helper()
	d.awaitTrue(fmt.Sprintf("!document.body.innerText.includes(%q)", text))
}

// addGuests lets guests join from this page's tab, which costs less than a window for each. They answer "A" at once.
func (d *device) addGuests(nicks ...string) {
	d.t.Helper()
	d.text(fmt.Sprintf(`import("../gamed.js").then(async ({ connect }) => {
		for (const nick of %q.split(",")) {
			const { token } = await (await fetch("../guest", { method: "POST" })).json();
			const game = connect(["ws://" + location.host], { token });
			await game.join("trivia:show", { question: ({ q }) => game.call("trivia:show", "answer", { q, choice: 0, took_ms: 100000 }) });
			await game.call("trivia:show", "nick", { nick });
		}
	})`, strings.Join(nicks, ",")))
}

func drawSunset(t *testing.T, sunX int) string {
	picture := image.NewRGBA(image.Rect(0, 0, 800, 600))
	for y := range 600 {
		for x := range 800 {
			picture.Set(x, y, color.RGBA{R: uint8(y / 3), G: 120, B: 200, A: 255})
			if (x-sunX)*(x-sunX)+(y-300)*(y-300) < 150*150 {
				picture.Set(x, y, color.RGBA{R: 255, G: 200, A: 255})
			}
		}
	}

	var file bytes.Buffer
	testkit.Must(t, png.Encode(&file, picture))
	return file.String()
}

func TestLobby_InBrowsers(t *testing.T) {
	long(t)
	links := startLocalShow(t, "--blocked-words", "troll", "--title", "The long Friday night quiz")
	browser := startBrowser(t)
	host := visit(browser, t, "host", links["Host"], 390, 664)
	screen := visit(browser, t, "screen", links["Big screen"], 1920, 1080)
	ann := visit(browser, t, "ann", links["Players"], 390, 664)
	ann.shows("Your name")
	for _, try := range [][2]string{{"Sh1t", "does not allow"}, {"\u3164", "up to 30 letters"}, {"A troll", "does not allow"}} {
		ann.text(fmt.Sprintf(`enter[0].value = %q, enter.requestSubmit(), enter.reset()`, try[0]))
		ann.shows(try[1])
	}
	lookAtAllSizes("0-join", ann)
	ann.enterName(longName)

	ann.addGuests(longName, strings.Repeat("W", 30), "अनुष्का", "محمد", "Bo", "Quizzly Bears", "Zoë", "The Know-It-Owls", "Rude")
	tag := ann.text(`tag.textContent.match(/#\w+/)`)
	host.shows("Rude", tag)
	screen.shows("Rude", tag, "10 players")
	lookAtAllSizes("1-lobby", host, screen, ann)

	host.confirm(`[aria-label="Remove Rude"]`)
	screen.hides("Rude")
	host.hides("Rude")
	host.text(`prompt = () => "Annabel"`)
	host.press(fmt.Sprintf(`[aria-label="Rename %s %s"]`, longName, tag))
	ann.shows("You are in, Annabel")
	screen.shows("Annabel", "9 players")

	host.press("#lock")
	screen.shows("is locked")
	late := visit(browser, t, "late", links["Players"], 390, 664)
	late.shows("has locked this show")
	ann.do(chromedp.Reload())
	ann.shows("You are in")
	host.awaitTrue(`lock.textContent === "Let players in"`)
	host.press("#lock")
	screen.shows("Scan to play")
	late.press("#back")
	late.enterName("Latecomer")

	host.press("#start")
	screen.shows("Question 1 of 3", "127.0.0.1")
	screen.awaitTrue("smallCode.naturalWidth > 0 && smallCode.offsetHeight > 150")
}

// The questions are open for two minutes, so each result shows that all have answered.
func TestPaceAndStageInBrowsers(t *testing.T) {
	long(t)
	dir := t.TempDir()
	write(t, dir, "left.png", drawSunset(t, 200))
	write(t, dir, "right.png", drawSunset(t, 600))
	arcticTern, _, _ := strings.Cut(strings.Split(questions, "\n")[3], ",120,")
	write(t, dir, "questions.csv", "Question,A,B,C,D,Correct,Explanation,Picture,Picture description\n"+
		"Where is the sun?,Left,Right,Above,Below,A,It is setting in the west.,left.png,A sun in the sky\n"+
		arcticTern+",A,,right.png,\nNever asked?,Yes,No,,,A,,,\n")
	links := startLocalShowIn(t, dir, "questions.csv", "--time", "2m", "--read", "2s", "--prize", "100", "--title", "The Friday night quiz")
	browser := startBrowser(t)
	host := visit(browser, t, "host", links["Host"], 390, 664)
	screen := visit(browser, t, "screen", links["Big screen"], 1920, 1080)
	ann := visit(browser, t, "ann", links["Players"], 390, 664)
	ann.enterName(longName)
	ann.addGuests(longName, strings.Repeat("W", 30), "Bo", "Quizzly Bears", "Zoë")
	host.shows("Zoë")

	checkPictureIsLoadedAhead(ann)

	// Pausing freezes the reading time. The click is retried, because a stoppage on a busy machine delays the start.
	host.text("start.click(), pause.click(), window.pausing = setInterval(() => resume.hidden ? pause.click() : clearInterval(pausing), 50)")
	for _, d := range []*device{host, screen, ann} {
		d.shows("Where is the sun?", "paused")
		d.hides("Above")
	}
	ann.awaitTrue(`picture.naturalWidth > 0 && picture.alt === "A sun in the sky" && picture.offsetHeight > 180`)
	ann.awaitTrue(`picture.src.startsWith("blob:")`)
	screen.awaitTrue("picture.naturalWidth > 0 && picture.offsetWidth > 800")
	lookAtAllSizes("2-reading", host, screen, ann)
	host.press("#resume")
	ann.shows("Above")
	ann.awaitTrue("clock.textContent > 20")
	host.shows("5 of 6")
	screen.shows("Above")
	lookAtAllSizes("3-question", host, screen, ann)
	ann.choose(1)
	ann.shows("Right!")
	host.shows("Next question")
	screen.awaitTrue("leaders.children.length === 5 && parseFloat(getComputedStyle(leaders).fontSize) > 45")
	lookAtAllSizes("4-result", host, screen, ann)

	// The host taps one spot repeatedly, and then presses each irreversible button without confirming.
	host.text(`(() => {
		const { x, y, width, height } = next.getBoundingClientRect();
		window.asked = 0;
		window.confirm = () => (asked++, false);
		window.tapping = setInterval(() => document.elementFromPoint(x + width / 2, y + height / 2).click(), 50);
	})()`)
	host.shows("Question 2 of 3", "5 of 6")
	host.text(`clearInterval(tapping), ["close", "skip", "finish", "abort"].forEach((id) => document.getElementById(id).click())`)
	host.awaitTrue("asked === 4 && !note.textContent")
	ann.shows("Greenland")
	screen.shows("Greenland")
	lookAtAllSizes("5-long", host, screen, ann)
	ann.choose(1)
	ann.shows("Right!")

	host.shows("Next question")
	host.confirm("#finish")
	host.shows("Check the winners")
	lookAtAllSizes("6-approval", host, screen, ann)
	host.confirm("#approve")
	ann.shows("You won 100 coins", "claim your prize")
	host.shows(ann.text(`claim.textContent.match(/\w{4}-\w{4}/)`))
	screen.awaitTrue("podium.children.length > 0 && podium.children.length + names.children.length === 6")
	lookAtAllSizes("7-end", host, screen, ann)
}

// checkPictureIsLoadedAhead checks that a page has preloaded the next picture, and that neither the bytes nor their URL reveal it.
func checkPictureIsLoadedAhead(d *device) {
	d.t.Helper()
	d.awaitTrue(`Boolean(window.ahead = performance.getEntriesByType("resource").find(({ name }) => name.includes("/ahead/"))?.name)`)
	d.text(`Promise.all([fetch(ahead).then((r) => r.text()), fetch(ahead.replace("/ahead", ""))]).then(([bytes, guess]) => {
		window.isSecret = bytes.length > 1000 && !/IHDR|JFIF/.test(bytes) && guess.status === 404;
	})`)
	d.awaitTrue("window.isSecret")
}

func TestStage_MirroredLaptop(t *testing.T) {
	long(t)
	links := startLocalShow(t, "--flat", "--read", "0")
	browser := startBrowser(t)
	ann := visit(browser, t, "ann", links["Players"], 390, 664)
	ann.shows("the same points")
	ann.enterName("Annabel")
	laptop := visit(browser, t, "laptop", links["Host"], 1920, 1080)
	laptop.shows("Annabel")
	laptop.hides("Jupiter")
	laptop.press("#present")
	laptop.shows("Scan to play", "Annabel", "Start the show")
	laptop.awaitTrue("!location.hash")
	look("lobby", laptop)

	for _, choice := range []string{"Jupiter", "Greenland", "Yes"} {
		laptop.do(chromedp.KeyEvent(" "))
		laptop.shows(choice, "Players are answering")
		laptop.hides("✓")
		laptop.do(chromedp.KeyEvent(" "))
		look(choice, laptop)
		ann.shows(choice)
		ann.choose(2)
		laptop.awaitTrue("!next.hidden")
		look(choice+"-result", laptop)
	}

	laptop.press("#next")
	laptop.shows("Congratulations", "1,000")
	look("end", laptop)
	laptop.press("#desk")
	laptop.shows("Download results")
	ann.shows("claim your prize")
	code := ann.text("claim.textContent")
	laptop.hides(code)

	laptop.text(`URL.createObjectURL = () => "#"`) // the next show downloads the results
	for _, button := range []string{"#edit", "#reuse"} {
		laptop.press(button)
		laptop.awaitTrue("editor.open && !editorBody.disabled")
	}
	laptop.awaitTrue("showFlat.checked")
	laptop.text("showFlat.click(), settings.requestSubmit()")
	ann.shows("your last win", code)
	ann.text("localStorage.clear()")
	ann.do(chromedp.Reload())
	ann.shows("The faster your right answer")
}

// The file is GIFT with an item that cannot be played. The elimination advances automatically, and allows one mistake.
func TestImport_EliminationInBrowsers(t *testing.T) {
	long(t)
	dir := t.TempDir()
	write(t, dir, "quiz.gift", "Write an essay.{}\n\n"+strings.Repeat("[html]What is 2<sup>3</sup>?{=8 ~6}\n\n", 2))
	links := startLocalShowIn(t, dir, "quiz.gift", "--lives", "1", "--pause", "0s", "--time", "2m", "--read", "0", "--shuffle")
	browser := startBrowser(t)
	ann := visit(browser, t, "ann", links["Players"], 390, 664)
	ann.enterName("Ann")
	ann.shows("1 extra life")
	ann.addGuests("Bob")
	host := visit(browser, t, "host", links["Host"], 390, 664)
	host.shows("Bob", "2 questions")
	host.press("#start")

	for _, step := range []string{"Question 1 of 2", "Question 2 of 2"} {
		ann.shows(step, "What is 2³?")
		ann.hides("you are watching")
		ann.choose(2)
	}
	ann.shows("1 winner", "Thank you for playing", "Bob")
}

func TestPage_WaitsForVideo(t *testing.T) {
	long(t)
	links := startLocalShow(t, "--delay", "60s", "--read", "0")
	browser := startBrowser(t)
	ann := visit(browser, t, "ann", links["Players"]+"?delay=2", 390, 664)
	ann.enterName("Ann")
	ann.shows("My video is 2 s late")
	host := visit(browser, t, "host", links["Host"], 390, 664)
	host.shows("Ann")

	started := host.text("[Date.now(), start.click()][0]")
	ann.shows("Jupiter")
	if ann.text("Date.now() - "+started+" > 1000") != "true" { // the page only estimates the server's time
		t.Error("the question appeared within 1s, want it to wait for the video delay of 2s")
	}
	ann.choose(3)
	ann.shows("+1,000 points")
}

func TestLanguagesInBrowsers(t *testing.T) {
	pages := serveScriptedPages(t)
	d := visit(startBrowser(t), t, "host", "about:blank", 320, 568)
	d.openAfterScript(`Object.defineProperty(navigator, "languages", { value: ["fr-CA"] })`, pages+"#token")
	d.shows("Le quiz va commencer")
	for page, text := range map[string]string{"host.html?lang=de": "Jetzt schließen", "screen.html?lang=es": "Pregunta 1 de 3"} {
		d.do(chromedp.Navigate(pages + page + "#token"))
		d.shows(text)
	}

	d.text(`import("./texts.js").then(({ languages }) => {
		const valuesOf = (text) => String((text.other ?? text).match(/\{\w+\}/g)?.sort());
		const isFaulty = (texts, key) => !texts[key] || valuesOf(texts[key]) !== valuesOf(languages.en[key]);
		window.faults = ["de", "es", "fr"].flatMap((tag) => Object.keys(languages.en).filter((key) => isFaulty(languages[tag], key)));
	})`)
	d.awaitTrue("Boolean(window.faults)")
	if faults := d.text("faults"); faults != "" {
		t.Errorf("texts with a missing translation or different placeholders: %s", faults)
	}
}
