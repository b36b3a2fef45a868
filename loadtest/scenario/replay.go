package scenario

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"gamed/client"
	"gamed/internal/part"
	"gamed/loadtest/check"
	"gamed/loadtest/report"
	"gamed/loadtest/report/measure"
	"gamed/loadtest/scenario/recording"
	"gamed/protocol"
)

// Replay plays recorded sessions, with their calls at the recorded times. With more players than sessions, each session is played several
// times. Package recording describes the file.
func Replay() Scenario {
	var sessions []recording.Session
	var speed float64
	var spread time.Duration
	return Scenario{
		Name: "replay", Short: "Recorded sessions, see record; by default one player for each",
		Flags: func(f *pflag.FlagSet) {
			f.Float64Var(&speed, "speed", 1, "play so many `TIMES` as fast as recorded")
			f.DurationVar(&spread, "spread", 0, "each player begins at a random moment within this `TIME`")
		},
		Read: func(file string) (players int, err error) {
			if !(speed > 0) || spread < 0 {
				return 0, errors.New("want a --speed above 0, and no negative --spread")
			}
			sessions, err = recording.ReadFile(file)
			return len(sessions), err
		},
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			due := func(c recording.Call) time.Duration { return time.Duration(c.AtMS / speed * float64(time.Millisecond)) }
			length := time.Millisecond
			for _, calls := range sessions {
				length = max(length, due(calls[len(calls)-1]))
			}

			s.Load.Stages = measure.Stages{{For: length + spread}}
			return Crowd(ctx, "replay", s, Moves{
				Script: func(ctx context.Context, v *VirtualPlayer) {
					begin := time.Duration(v.Random.Int64N(int64(spread) + 1))
					for _, c := range sessions[(s.FirstPlayer()+v.Number)%len(sessions)] {
						if !v.CallAt(ctx, begin+due(c), func() error { return replayCall(ctx, v, c) }) {
							return
						}
					}
				},
			})
		},
	}
}

// replayCall makes a recorded call, and compares the status of the answer if the file names one.
func replayCall(ctx context.Context, v *VirtualPlayer, c recording.Call) error {
	payload, err := protocol.AppendFromJSON(nil, []byte(strings.ReplaceAll(string(c.Payload), "$player", v.Name)))
	if err != nil {
		return err
	}

	topic := strings.ReplaceAll(c.Topic, "$player", v.Name)
	if c.Cast {
		return v.Cast(topic, c.Event, part.Payload(payload))
	}

	_, err = v.Call(ctx, topic, c.Event, part.Payload(payload))
	got := protocol.CodeOK
	known := true
	if err != nil {
		got, known = client.CodeOf(err)
	}
	if known && !report.IsError(string(got)) && c.Expect != "" && c.Expect != string(got) {
		v.ReportViolation(check.ReplyWrong, "%s %s at %v ms: got %s, want %s", topic, c.Event, c.AtMS, got, c.Expect)
	}
	return err
}
