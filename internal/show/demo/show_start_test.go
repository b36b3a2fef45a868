//go:build integration

package demo

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"gamed/client"
	"gamed/internal/cli"
	"gamed/internal/testkit"
)

// evening is a run of "gamed show start".
type evening struct {
	*terminal
	addr, hostToken string
	stop            func()
}

func startShow(t *testing.T, flags ...string) evening {
	t.Helper()
	tm := newTerminal()
	signals := make(chan os.Signal, 1)
	code := make(chan int, 1)
	tm.Signals = signals
	args := append([]string{"show", "start", "quiz.csv", "--listen", "127.0.0.1:0", "--prize", "10"}, flags...)
	go func() { code <- tm.run(args...) }()
	testkit.Await(t, "the links", func() bool { return tm.has("Ctrl-C")() || len(code) > 0 })

	link := regexp.MustCompile(`Host +http://(\S+)/trivia/host.html#(\S+)`).FindStringSubmatch(tm.out.String())
	if link == nil || !tm.has("without TLS")() || !tm.has("█")() {
		t.Fatalf("the output is missing the host link, the TLS warning or the QR code:\n%s%s", tm.out.String(), tm.err.String())
	}
	return evening{tm, link[1], link[2], func() { signals <- os.Interrupt; <-code }}
}

// join returns a function that calls the show.
func (e evening) join(t *testing.T, opt client.Options) (*client.Client, func(event string, payload any) string) {
	t.Helper()
	c, err := client.Dial(t.Context(), []string{e.addr}, opt)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })

	return c, func(event string, payload any) string {
		t.Helper()
		answer, err := c.Call(t.Context(), "trivia:show", event, payload)
		testkit.Must(t, err)
		text := cli.JSONOf(answer)
		return string(text)
	}
}

// The node is stopped between a result and the winners. The same command continues the show, and the old host link still works.
func TestShowStart(t *testing.T) {
	t.Chdir(t.TempDir())
	testkit.Must(t, os.WriteFile("quiz.csv", []byte("Question,Answer 1,Answer 2,Time,Correct,Picture\nRound?,yes,no,120,1,sun.gif"), 0o600))
	testkit.Must(t, os.WriteFile("sun.gif", []byte("GIF89a sun"), 0o600))
	first := startShow(t)
	hostClient, host := first.join(t, client.Options{Token: first.hostToken})
	guest, play := first.join(t, client.Options{Guest: true})
	awaitPhase := func(phase string) {
		t.Helper()
		testkit.Await(t, phase, func() bool { return strings.Contains(host("status", nil), `"phase":"`+phase) })
	}
	play("join", nil)
	play("nick", map[string]string{"nick": "李"})

	if _, err := guest.Call(t.Context(), "trivia:show", "start", nil); !strings.Contains(err.Error(), "forbidden") {
		t.Errorf("start by a guest = %v, want forbidden", err)
	}

	host("start", nil)
	picture := regexp.MustCompile(`/pictures/\w+`).FindString(play("stage", nil))
	for path, want := range map[string]string{picture: "GIF89a sun", "/trivia/": "play.js", "/qr.png?text=x": "PNG"} {
		if got := get(t, "http://"+first.addr+path); !strings.Contains(got, want) {
			t.Errorf("GET %s = %.100q, want it to contain %q", path, got, want)
		}
	}

	awaitPhase("question")
	play("answer", map[string]int{"q": 1, "choice": 0})
	awaitPhase("result")
	guest.Close()
	hostClient.Close()
	first.stop()

	second := startShow(t)
	if !second.has("A show is under way")() {
		t.Errorf("output after the restart = %s\nwant a note that a show is under way", second.out.String())
	}

	hostClient, host = second.join(t, client.Options{Token: first.hostToken})
	guest, play = second.join(t, client.Options{Token: guest.Token()})
	play("join", nil)
	host("next", nil)
	awaitPhase("approval")
	host("approve", nil)
	awaitPhase("over")

	tm := newTerminal()
	row := regexp.MustCompile(`\nguest-\w+,李,winner,\d+,10,A,1,`)
	code := tm.run("show", "export", "--addr", second.addr, "--data-dir", "gamed-show")
	if code != exitOK || !row.MatchString(tm.out.String()) {
		t.Errorf("show export: exit code = %d, want 0 and the winner's row:\n%s%s", code, tm.out.String(), tm.err.String())
	}

	guest.Close()
	hostClient.Close()
	second.stop()

	startShow(t).stop()
	saved, _ := filepath.Glob("show-*.csv")
	if text, err := os.ReadFile(strings.Join(saved, "")); err != nil || !row.Match(text) {
		t.Errorf("the results were not saved before the next show: %v, %v", saved, err)
	}
}

func TestShowStart_ContinuesLobby(t *testing.T) {
	t.Chdir(t.TempDir())
	codes := map[string]bool{}
	for i, step := range []struct{ file, flag, output, want string }{
		{file: "First", flag: "--replace=false", output: "The show is open", want: "First"},
		{file: "First", flag: "--replace=false", output: "keeps its questions", want: "Edited"},
		{file: "First", flag: "--flat", output: "the old show stays", want: "Edited"},
		{file: "Second", flag: "--replace=false", output: "the old show stays", want: "Edited"},
		{file: "Second", flag: "--replace", output: "with your edits", want: "Second"},
	} {
		testkit.Must(t, os.WriteFile("quiz.csv", []byte("Question,A,B,Correct\n"+step.file+",yes,no,A"), 0o600))
		run := startShow(t, "--entry=code", step.flag)
		c, host := run.join(t, client.Options{Token: run.hostToken})
		questions := host("questions", nil)
		if !strings.Contains(questions, step.want) || !run.has(step.output)() {
			t.Errorf("step %+v: unexpected questions %s or output:\n%s", step, questions, run.out.String())
		}
		if i == 0 {
			host("edit", map[string]any{"version": regexp.MustCompile(`"version":"(.*?)"`).FindStringSubmatch(questions)[1], "q": 1,
				"question": map[string]any{"text": "Edited", "choices": []string{"a", "b"}, "answer": 1, "seconds": 9}})
		}
		codes[regexp.MustCompile(`Code +(\w+)`).FindStringSubmatch(run.out.String())[1]] = true
		c.Close()
		run.stop()
	}

	if len(codes) != 1 {
		t.Errorf("entry codes = %v, want the same one in all runs", codes)
	}
	saved, _ := filepath.Glob("show-*.json")
	if text, err := os.ReadFile(strings.Join(saved, "")); !strings.Contains(string(text), "Edited") {
		t.Errorf("the edits were not saved: %v, %v", saved, err)
	}
}

func get(t *testing.T, url string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	testkit.Must(t, err)
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	testkit.Must(t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	testkit.Must(t, err)
	return string(b)
}
