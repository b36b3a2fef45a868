package scenario

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"gamed/client"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
	"gamed/internal/loadtest/scenario/recording"
	"gamed/loadtest"
	"gamed/protocol"
)

// Replay plays recorded sessions, with their calls at the recorded times. With more players than sessions, each session is played several
// times. Package recording describes the file.
func Replay() command.Scenario {
	var sessions []recording.Session
	var speed float64
	var spread time.Duration
	return command.Scenario{
		Name: "replay", Short: "Recorded sessions, see record; by default one player for each", HasOwnSchedule: true,
		Flags: func(f *pflag.FlagSet) {
			f.Float64Var(&speed, "speed", 1, "play this many `TIMES` as fast as recorded")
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
			play := func(ctx context.Context, p *loadtest.Player) error {
				calls := sessions[p.Number%len(sessions)]
				begin := time.Duration(p.Random.Int64N(int64(spread) + 1))
				var times []time.Duration
				for _, c := range calls {
					times = append(times, begin+due(c))
				}
				return replaySession(ctx, p, calls, times)
			}
			return loadtest.Scenario{Name: "replay", Play: play}.Run(ctx, s)
		},
	}
}

// replaySession makes the recorded calls, each at its time. A rejection fails the run, unless the recording expects it.
func replaySession(ctx context.Context, p *loadtest.Player, calls recording.Session, times []time.Duration) error {
	if err := p.Login(ctx, client.Options{}); err != nil {
		return err
	}

	for i, turn := range p.TurnsAt(ctx, times) {
		c := calls[i]
		payload, err := protocol.AppendFromJSON(nil, []byte(strings.ReplaceAll(string(c.Payload), "$player", p.Name)))
		if err != nil {
			return err
		}

		topic := strings.ReplaceAll(c.Topic, "$player", p.Name)
		expected := protocol.Code(cmp.Or(c.Expect, string(protocol.CodeOK)))
		if c.Cast {
			p.Cast(turn, topic, c.Event, client.Payload(payload), expected)
			continue
		}

		_, err = p.Call(turn, topic, c.Event, client.Payload(payload), expected)
		if err == nil && expected != protocol.CodeOK {
			reportViolation(p, check.ReplyWrong, "%s %s at %v ms: got ok, want %s", topic, c.Event, c.AtMS, expected)
		}
	}
	return nil
}
