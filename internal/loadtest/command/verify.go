package command

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"gamed/client"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
	"gamed/internal/wire"
	"gamed/loadtest"
	"gamed/protocol"
)

// saveExpectations writes one expectation in each line, as JSON. So the files of several runs can be concatenated.
func saveExpectations(file string, all []report.Expectation) error {
	if len(all) == 0 {
		return errors.New("no player has called Verify, so there is nothing to save")
	}

	var b bytes.Buffer
	for _, e := range all {
		if err := json.NewEncoder(&b).Encode(e); err != nil {
			return err
		}
	}
	return os.WriteFile(file, b.Bytes(), 0o666)
}

// readExpectations returns the players of a file in their order, at least one, and what each expects.
func readExpectations(file string) (players []string, byPlayer map[string][]report.Expectation, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, nil, err
	}

	byPlayer = map[string][]report.Expectation{}
	for n, line := range bytes.Split(text, []byte("\n")) {
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}

		var e report.Expectation
		if json.Unmarshal(line, &e) != nil || !protocol.ValidPlayer(e.Player) || e.Want == nil {
			return nil, nil, fmt.Errorf("%s, line %d: this is not a check; write the file with --save-checks", file, n+1)
		}
		if byPlayer[e.Player] == nil {
			players = append(players, e.Player)
		}
		byPlayer[e.Player] = append(byPlayer[e.Player], e)
	}

	if len(players) == 0 {
		return nil, nil, fmt.Errorf("%s has no checks: write some with --save-checks", file)
	}
	return players, byPlayer, nil
}

// savedCheck is the name under which the report counts the lines of a file that were not verified.
const savedCheck = "further saved checks"

// newVerifyScenario returns the scenario that repeats the checks of an earlier run.
func newVerifyScenario() Scenario {
	var names []string
	var byPlayer map[string][]report.Expectation
	verify := loadtest.Scenario{Name: "verify", Play: func(ctx context.Context, p *loadtest.Player) error {
		if byPlayer[p.Name] == nil {
			return errors.New("the file has no checks of this player: give the tokens of the run that wrote it")
		}

		for i, e := range byPlayer[p.Name] {
			if i == 0 || p.Role != e.Role {
				p.Role = e.Role
				if err := p.Login(ctx, client.Options{}); err != nil {
					return err
				}
			}

			payload := client.Payload(wire.AppendTaggedJSON(nil, e.Payload))
			if err := p.Verify(ctx, e.Topic, e.Event, payload, client.Payload(wire.AppendTaggedJSON(nil, e.Want))); err != nil {
				for range byPlayer[p.Name][i+1:] { // each could take as long to fail
					p.Skip(savedCheck)
				}
				return err
			}
		}
		return nil
	}}

	return Scenario{Name: verify.Name, HasOwnSchedule: true,
		Short: "Repeat the checks that --save-checks has written, for example after a restore",
		Read: func(file string) (players int, err error) {
			names, byPlayer, err = readExpectations(file)
			return len(names), err
		},
		Done: func(r *report.Report) error {
			r.Unfinished += int64(len(names) - r.Players) // --players has left them out
			return nil
		},
		Play: func(ctx context.Context, site crowd.Site) (*report.Report, error) {
			if site.FirstPlayer()+site.Players > len(names) {
				return nil, fmt.Errorf("--players: the file has only %d players with saved checks: lower --players", len(names))
			}
			site.Names = names
			site.Load.Stages = measure.Stages{{For: time.Millisecond}}
			return verify.Run(ctx, site)
		},
	}
}
