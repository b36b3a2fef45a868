package stock

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"gamed/games/trivia"
	"gamed/internal/cli"
	"gamed/internal/entity/part"
	"gamed/protocol"
)

func newShow(e *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show",
		Short: "Host a quiz show",
		Args:  cli.NoSuchCommand,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Usage(fmt.Errorf("say what to do: gamed show run TOPIC FILE (see %s --help)", cmd.CommandPath()))
		},
	}
	cmd.AddCommand(newShowRun(e))
	return cmd
}

func newShowRun(e *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run TOPIC FILE",
		Short: "Open a show, start it and follow it to its end",
		Long: `Hosts a show in the room trivia:TOPIC with the questions of a JSON file (- for standard input):

  {"questions": [{"text": "Which is the largest ocean?", "choices": ["Atlantic", "Pacific", "Indian"], "answer": 1, "seconds": 10}],
   "prize": 1000, "pause": 3}

or only the list of questions. answer is the index of the right choice, from 0; seconds 0.5 to 120 (10 when left out). Prints questions,
results and winners as they come. The host only watches.`,
		Example: `  gamed show run friday questions.json --wait-players 2 --prize 1000
  gamed show run --addr 10.0.0.1:7300,10.0.0.2:7300 --token-file host.token friday questions.json -o json`,
		Args: cli.Exactly,
	}
	l, o := cli.AddLogin(cmd, "as", "host"), cli.AddOutput(cmd)
	prize := cmd.Flags().Int64("prize", 0, "what the winners share (default: the file's)")
	pause := cmd.Flags().Duration("pause", 0, "between a result and what follows it (default: the file's, or 3s)")
	wait := cmd.Flags().Int("wait-players", 0, "start when `N` players have joined")
	timeout := cmd.Flags().Duration("wait-timeout", 0, "give up waiting for players after this (0: never)")
	cmd.RunE = cli.Action(func(cmd *cobra.Command, args []string) error {
		opt, err := l.Options()
		if err = errors.Join(o.Check(), err); err != nil {
			return err
		}
		topic := args[0]
		if !strings.Contains(topic, ":") {
			topic = "trivia:" + topic
		}
		if !protocol.ValidTopic(topic) || *wait < 0 {
			return cli.Usage(fmt.Errorf("topic %q: want a name of A-Z a-z 0-9 _ . - such as friday, and --wait-players from 0", args[0]))
		}
		show, err := readShow(args[1], e.Stdin)
		if err != nil {
			return cli.Usage(err)
		}
		if cmd.Flags().Changed("prize") {
			show.Prize = *prize
		}
		if cmd.Flags().Changed("pause") {
			show.Pause = pause.Seconds()
		}
		if show.Prize < 0 || show.Prize > trivia.MaxPrize || show.Pause < 0 || show.Pause > trivia.MaxPause {
			return cli.Usage(fmt.Errorf("--prize %d, --pause %vs: want 0 to %d and 0 to %ds", show.Prize, show.Pause, int64(trivia.MaxPrize),
				trivia.MaxPause))
		}
		ctx, cancel := e.UntilSignal()
		defer cancel()
		h := &host{addrs: l.Addrs, opt: opt, topic: topic, show: show, wait: *wait, waitLimit: *timeout,
			note: func(format string, args ...any) { fmt.Fprintf(e.Stderr, format+"\n", args...) }}
		h.tell = func(event string, p part.Payload) {
			if o.Format == "json" {
				_ = cli.PrintJSON(e.Stdout, showLine{topic, event, cli.JSONOf(p)})
				return
			}
			fmt.Fprintln(cli.PlainWriter{Writer: e.Stdout}, cli.Describe(topic, event, p))
		}
		return h.run(ctx)
	})
	return cmd
}

// showLine is one line of `gamed show run -o json`.
type showLine struct {
	Topic   string          `json:"topic"`
	Event   string          `json:"event"`
	Payload json.RawMessage `json:"payload"`
}
