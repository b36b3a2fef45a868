//go:build integration && unix

package show

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"gamed/games/trivia"
	"gamed/internal/testkit"
)

// scriptedLibrary replaces gamed.js, so that a test decides what a page gets and when. It records answers and wake locks.
const scriptedLibrary = `
window.me = { nick: "Ann", role: "playing", q: 0 };
window.answers = [];
window.locks = 0;
window.listeners = {};
Object.defineProperty(navigator, "wakeLock", { value: { request: async () => (locks++, { release() {} }) } });
window.stageOf = (more, closes_in_ms = 0) => ({
	opened_at: 1, at: Date.now(), kind: "elimination", phase: "question", q: 1, of: 3, players: 1, answered: 0, delay_ms: 0,
	closes_at: 1000 * 1000, question: { q: 1, of: 3, text: "Why?", choices: ["So", "No"], closes_in_ms, at: 900 * 1000 }, ...more,
});
window.hostStatus = { stage: stageOf({}, 9000), right: [0], best: [] };
const game = {
	state: "connected",
	node: "a",
	serverTime: Date.now,
	on(event, listener) {
		const earlier = listeners[event];
		listeners[event] = (detail) => (earlier?.(detail), listener(detail));
		return game;
	},
	join: async (_, handlers) => (window.room = handlers).state({ stage: { opened_at: 1, phase: "lobby" } }),
	async call(_, event, payload, timeout) {
		if (event === "open") window.opened = payload;
		if (event === "answer") answers.push({ ...payload, timeout });
		return { me: { ...me }, answer: payload, status: hostStatus, stage: hostStatus.stage, ...window.replies }[event];
	},
};
export const fetchConfig = async () => ({ nodes: [], demo: location.search === "?demo" });
export const connect = () => game;`

func serveScriptedPages(t *testing.T) (url string) {
	t.Helper()
	routes := http.NewServeMux()
	routes.Handle("/page/", http.FileServerFS(trivia.New(trivia.Options{HasPages: true}).Page))
	routes.HandleFunc("/gamed.js", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/javascript")
		fmt.Fprint(w, scriptedLibrary)
	})

	server := httptest.NewServer(routes)
	t.Cleanup(server.Close)
	return server.URL + "/page/"
}

func (d *device) awaitTrue(expression string) {
	d.t.Helper()
	if !testkit.Within(testkit.Timeout, func() bool { return d.text(expression) == "true" }) {
		d.t.Fatalf("%s: timed out waiting for %s; it shows:\n%s", d.name, expression, d.text("document.body.innerText"))
	}
}

func TestPages_SayWhatIsTrueOfTheConnection(t *testing.T) {
	ann := visit(startBrowser(t), t, "ann", serveScriptedPages(t)+"?demo#token", 390, 664)
	ann.shows("You are in", "You play on a")
	ann.text("listeners.silent(true)")
	ann.shows("No connection")
	ann.awaitTrue("!where.textContent.includes('You play')")
	ann.text("listeners.silent(false)")
	ann.awaitTrue("where.textContent === 'You play on a' && waiting.textContent === ''")

	ann.text("listeners.reconnecting(), listeners.connected({node: 'b'}), room.stage({opened_at: 1, phase: 'lobby', stopped: true})")
	ann.shows("a server has a fault")
	if got := ann.text("toast.textContent"); got != "" {
		t.Errorf("beside the notice of the fault, the page says %q", got)
	}
	ann.text("room.stage({opened_at: 1, phase: 'lobby'})")
	ann.shows("nothing was lost")
}

// The library does not repeat a join that the servers have lost together with a push of the player's own.
func TestPages_JoinAgainAfterPowerCut(t *testing.T) {
	ann := visit(startBrowser(t), t, "ann", serveScriptedPages(t)+"#token", 390, 664)
	ann.shows("You are in")
	ann.text("window.first = room, room.lost({code: 'removed'}), ''")
	ann.awaitTrue("room === first")
	ann.text("room.lost({code: 'ended'}), ''")
	ann.awaitTrue("room !== first")
}

func TestExamplePages_ShowWhyAJoinWasRejected(t *testing.T) {
	const library = `
		const game = { on: () => game, call: async () => ({ matches: {} }), join: () => Promise.reject(new Error("the room is full")) };
		export const fetchConfig = async () => ({ nodes: [] });
		export const connect = () => game;`
	browser := startBrowser(t)
	for _, dir := range []string{"examples/mail", "examples/quiz", "games/duel", "internal/cli/starter"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			name := path.Base(r.URL.Path)
			files, _ := filepath.Glob(filepath.Join("../..", dir, "page", name+"*")) // the starter's files end in .txt
			content := []byte(library)
			if len(files) > 0 {
				content, _ = os.ReadFile(files[0])
			}
			http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
		}))
		t.Cleanup(server.Close)
		visit(browser, t, path.Base(dir), server.URL+"/page/index.html?code=WRONG", 390, 664).shows("the room is full")
	}
}

// The question reaches the player long after its closes_at. Then the servers lose the answer, stall, and excuse the player.
func TestPages_DuringStoppage(t *testing.T) {
	pages := serveScriptedPages(t)
	browser := startBrowser(t)
	ann := visit(browser, t, "ann", pages+"#token", 390, 664)
	ann.shows("You are in")
	ann.awaitTrue("locks === 1")

	asked := time.Now()
	ann.text("room.stage(stageOf({}, 60000))")
	ann.awaitTrue("clock.textContent > 0 && clock.textContent < 60") // so a second has passed
	ann.text("room.stage(stageOf({stopped: true}, 5000))")
	ann.shows("Your time is running: answer now")
	ann.text("listeners.reconnecting()")
	ann.shows("Your time is running: answer now", "back online")
	ann.text("listeners.connected(), room.stage(stageOf({paused: true}, 5000))")
	ann.shows("Your time is running: answer now", "A pause follows")
	ann.awaitTrue("clock.textContent > 5")
	look("stopped", ann)
	ann.text("room.question(stageOf({}, 500000).question)")
	ann.awaitTrue("clock.textContent > 60 && clock.textContent <= 100") // never more than the question's time

	ann.choose(2)
	ann.shows("Your answer is in")
	tookMS, _ := strconv.ParseInt(ann.text("answers[0].took_ms"), 10, 64)
	if most := time.Since(asked).Milliseconds(); tookMS < 1000 || tookMS > most {
		t.Errorf("took_ms = %d, want 1000 to %d", tookMS, most)
	}

	ann.text("listeners.reconnecting()")
	ann.shows("No connection")
	ann.text("listeners.connected(), room.state({question: {q: 1}, stage: stageOf({}, 5000)})")
	ann.awaitTrue("answers.length > 1 && answers.every((a) => a.choice === 1 && a.took_ms === answers[0].took_ms && a.timeout > 600000)")

	ann.text("room.stage(stageOf({closes_at: 950 * 1000}))") // the host closes early
	ann.awaitTrue("clock.textContent === '0'")

	const paused = `stageOf({phase: "result", closes_at: 0, paused: true, paused_by_stoppage: true, stoppage_ms: 61500,
		result: {q: 1, answer: 0, counts: [1, 0], alive: 1}})`
	ann.text("room.me({...me, uncounted: true, excused: 3}), room.stage(" + paused + ")")
	ann.shows("You are excused", "from 3 questions", "The host decides")
	look("excused", ann)

	for _, state := range []string{"hidden", "visible"} {
		ann.text(`Object.defineProperty(document, "visibilityState", {value: "` + state + `", configurable: true}),
			document.dispatchEvent(new Event("visibilitychange"))`)
	}
	ann.awaitTrue("locks === 2")

	screen := visit(browser, t, "screen", pages+"screen.html#token", 1920, 1080)
	screen.shows("Why?")
	screen.text("hostStatus.stage = stageOf({stopped: true}, 7000)")
	screen.shows("answer now", "A server has a fault")
	look("stopped", screen)
	screen.text("hostStatus.stage = stageOf({answered: 2}, 60000)")
	screen.shows("2 answered · 2 players")
	screen.awaitTrue("clock.textContent === ''")
	screen.text("hostStatus.stage = stageOf({q: 2}, 60000)")
	screen.awaitTrue("clock.textContent > 0 && waiting.textContent === ''")

	host := visit(browser, t, "host", pages+"host.html#token", 390, 664)
	host.shows("9 s left")
	host.text("hostStatus.stage.answered = 2")
	host.shows("2 of 2 have answered")
	host.text("Object.assign(hostStatus, {stoppages_ms: [61500, 0], stage: " + paused + "})")
	host.shows("Question 1: 61.5 s", "stopped the show for 61.5 s", "Resume", "Void this question")
	look("decision", host)
}

func TestPages_AnyQuestionFits(t *testing.T) {
	screen := visit(startBrowser(t), t, "screen", serveScriptedPages(t)+"screen.html#token", 1280, 720)
	screen.shows("Why?")
	for text, want := range map[string]string{"DNA נמצא בתא?": "rtl", "Microsoft Windows ما هو؟": "rtl", "שלום means what?": "ltr"} {
		screen.text(fmt.Sprintf("hostStatus.stage.opened_at++, Object.assign(hostStatus.stage.question, {text: %q, choices: [%[1]q]})", text))
		screen.shows(text)
		screen.awaitTrue(fmt.Sprintf("[question, choices.querySelector('span')].every((e) => getComputedStyle(e).direction === %q)", want))
	}

	screen.text(`hostStatus.stage = stageOf({kind: "points", phase: "result", best: [{rank: 1, nick: "Ann", points: 900}],
		question: {q: 1, of: 3, text: "long ".repeat(200), choices: Array(8).fill("long ".repeat(40))},
		result: {answer: 0, counts: Array(8).fill(1), explanation: "because ".repeat(125)}})`)
	screen.shows("because")
	look("longest", screen)
}
