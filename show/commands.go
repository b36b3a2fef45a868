package show

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/cli"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/show/autohost"
	"gamed/internal/show/showfile"
	"gamed/protocol"
)

func newShow(e *cli.Env, opt Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "show",
		GroupID: "play",
		Short:   "Host a quiz show",
		Args:    cmdkit.RejectUnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cmdkit.UsageError(fmt.Errorf("a command is required: gamed show start FILE (see %s --help)", cmd.CommandPath()))
		},
	}
	cmd.AddCommand(newShowStart(e, opt), newShowExport(e), newShowRun(e))
	return cmd
}

// loadedShow is what a file and the flags say. Without a file it has no questions.
type loadedShow struct {
	trivia.Show
	seconds  float64 // the time limit of a question that has none in the file; 0: the format's default
	warnings []showfile.Warning
	pictures map[string][]byte // by the name in Question.Picture or Logo

	content       []byte // of the file
	source        string // a hash of the file, its pictures and the flags
	hasRandomCode bool
}

// hashSource identifies the file, its pictures and the flags. It omits the parsed questions, because an import may pick questions or order
// choices at random.
func (s *loadedShow) hashSource(defaults showfile.Defaults) string {
	settings := s.Show
	settings.Questions = nil
	hash := sha256.New()
	fmt.Fprintf(hash, "%x %x %v %d %s", s.content, []byte(settings.Payload()), defaults.Seconds, defaults.Draw, defaults.Reading)
	if defaults.Draw == 0 { // otherwise each start loads other pictures
		for _, name := range s.Pictures() {
			hash.Write(s.pictures[*name])
		}
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// loadShow reads a file, and prints its warnings. A show that a host leads on the web pages (IsForHall) needs no file: path may then be "".
func loadShow(e *cli.Env, path string, defaults showfile.Defaults) (s loadedShow, err error) {
	s = loadedShow{Show: defaults.NewShow(), seconds: defaults.Seconds, pictures: map[string][]byte{}}
	if path == "" && defaults.IsForHall {
		return s, nil
	}

	file, err := showfile.Load(path, e.Stdin)
	if err != nil {
		return s, err
	}

	defaults.OnTemplate = func(*showfile.ReadingError) {
		fmt.Fprintln(e.Stderr, "Correct answers count from 1, as the headings do. If the file counts from 0, add --answers from-0.")
	}
	s.content = file.Content
	if s.Show, s.warnings, err = defaults.Parse(file.Content, file.Ext); err != nil {
		err = fmt.Errorf("%s: %w", file.Name, err)
	} else if defaults.IsForHall {
		s.loadPictures(filepath.Dir(path), file.Pictures)
	}
	for _, warning := range s.warnings {
		fmt.Fprintln(e.Stderr, warning)
	}
	return s, err
}

func (s *loadedShow) checkOptions() error {
	if len(s.Questions) > 0 {
		return showfile.Check(s.Show)
	}
	_, err := trivia.ReadSettings(s.Payload())
	return err
}

// addShowFlags adds the flags that replace what a file of questions says, and returns the function that reads such a file. A show that is
// led on the pages has other defaults than one that runs by itself.
func addShowFlags(cmd *cobra.Command, e *cli.Env, isHostLed bool) func(path string) (loadedShow, error) {
	f := cmd.Flags()
	kindHelp := trivia.Elimination
	pauseHelp := "the file's, or 3s"
	if isHostLed {
		kindHelp = trivia.Points
		pauseHelp = "when the host says so"
	}

	title := f.String("title", "", "`TEXT` at the top of the pages")
	kind := f.String("kind", "", "points or elimination (default: the file's, or "+kindHelp+")")
	lives := f.Int("lives", 0, "forgive `N` mistakes; implies --kind elimination")
	places := f.Int("places", 0, "with points: the best `N` share the prize (default 1)")
	prize := f.Int64("prize", 0, "what the winners share (default: the file's)")
	pause := f.Duration("pause", 0, "continue this long after a result (default: "+pauseHelp+")")
	delay := f.Duration("delay", 0, "how far the show's video stream may lag for a player; questions stay open that much longer")
	speed := f.Bool("speed", false,
		"with --delay: faster answers still get more points, although a cheater can gain up to --delay by faking video lag")
	entry := f.String("entry", "", "who may enter: anybody, code (those who have the show's code) or accounts (no guests); default anybody")
	code := f.String("code", "", "the show's `CODE`, at least 6 characters; implies --entry code (default with that: a random one)")
	hosts := f.StringSlice("hosts", nil, "`PLAYERS` with the role host who may lead this show too")
	hall := addHallFlags(cmd, isHostLed)
	return func(path string) (loadedShow, error) {
		defaults, err := hall.buildDefaults()
		if err != nil {
			return loadedShow{}, cmdkit.UsageError(err)
		}

		s, err := loadShow(e, path, defaults)
		if err != nil {
			return s, cmdkit.UsageError(err)
		}

		if err := s.loadLogo(hall.style.Logo); err != nil {
			return s, cmdkit.UsageError(err)
		}

		hall.overrideOptions(&s.Show)
		s.Title = cmp.Or(*title, s.Title)
		s.Kind = cmp.Or(*kind, s.Kind)
		s.Delay = cmp.Or(delay.Seconds(), s.Delay)
		s.RewardsSpeed = s.RewardsSpeed || *speed
		s.Lives = cmp.Or(*lives, s.Lives)
		s.Places = cmp.Or(*places, s.Places)
		s.Hosts = append(s.Hosts, *hosts...)
		s.Entry = cmp.Or(*entry, s.Entry)
		s.Code = cmp.Or(*code, s.Code)

		if f.Changed("prize") {
			s.Prize = *prize
		}
		if f.Changed("pause") {
			s.Pause = pause.Seconds()
		}

		if isHostLed {
			s.HasPages = true
			s.HasExport = true
			s.NeedsApproval = true
			s.IsManual = !f.Changed("pause")
			s.Kind = cmp.Or(s.Kind, map[bool]string{false: trivia.Points, true: trivia.Elimination}[s.Lives > 0])
		}

		s.source = s.hashSource(defaults)
		if s.hasRandomCode = s.Entry == trivia.WithCode && s.Code == ""; s.hasRandomCode {
			s.Code = rand.Text()[:8] // without 0, 1 and 8, which look like letters
		}
		if err := s.checkOptions(); err != nil {
			return s, cmdkit.UsageError(fmt.Errorf("--%w", err)) // the file was right, so it is a flag
		}
		return s, nil
	}
}

func newShowRun(e *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run TOPIC FILE",
		Short: "Run a show without pages and without a host, and follow it to its end",
		Long: `Hosts a show in the room trivia:TOPIC with the questions of a JSON file (- for standard input):

  {"questions": [{"text": "Which is the largest ocean?", "choices": ["Atlantic", "Pacific", "Indian"], "answer": 1, "seconds": 10}],
   "prize": 1000, "pause": 3}

or only the list of questions. answer is the index of the correct choice, from 0; seconds 0.5 to 120 (10 by default). Prints questions,
results and winners as they come. It also reads the formats of "gamed show start".
To read the results with "gamed show export", add "export": true to the JSON file.`,
		Example: `  gamed show run friday questions.json --wait-players 2 --prize 1000
  gamed show run --addr 10.0.0.1:7300,10.0.0.2:7300 --token-file host.token friday questions.json -o json`,
		Args: cmdkit.ArgsFromUsage,
	}

	l := cli.AddLogin(cmd, "as", "host")
	o := cmdkit.AddOutput(cmd)
	readShow := addShowFlags(cmd, e, false)
	wait := cmd.Flags().Int("wait-players", 0, "start when `N` players have joined")
	timeout := cmd.Flags().Duration("wait-timeout", 0, "give up waiting for players after this (0: never)")
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		opt, err := l.Options()
		if err != nil {
			return err
		}

		topic := args[0]
		if !strings.Contains(topic, ":") {
			topic = "trivia:" + topic
		}
		if !protocol.ValidTopic(topic) || *wait < 0 {
			return cmdkit.UsageError(fmt.Errorf("topic %q: want a name of A-Z a-z 0-9 _ . - such as friday, and --wait-players from 0", args[0]))
		}

		show, err := readShow(args[1])
		if err != nil {
			return err
		}

		if show.Code != "" {
			fmt.Fprintln(e.Stderr, "The show's code is", show.Code)
		}

		// There is no host to advance the show or to approve its results.
		show.IsManual = false
		show.NeedsApproval = false
		h := &autohost.Quizmaster{Addrs: l.Addrs, Login: opt, Topic: topic, Show: show.Show, MinPlayers: *wait, WaitTimeout: *timeout,
			Logf: func(format string, args ...any) { fmt.Fprintf(e.Stderr, format+"\n", args...) }}
		h.OnEvent = func(event string, p client.Payload) {
			if o.Format == "json" {
				_ = cmdkit.PrintJSON(e.Stdout, showLine{Topic: topic, Event: event, Payload: cli.JSONOf(p)})
				return
			}
			fmt.Fprintln(cmdkit.PlainWriter{Writer: e.Stdout}, e.DescribePush(topic, event, p))
		}
		return h.Run(ctx)
	})
	return cmd
}

// showLine is one line of `gamed show run -o json`.
type showLine struct {
	Topic   string          `json:"topic"`
	Event   string          `json:"event"`
	Payload json.RawMessage `json:"payload"`
}
