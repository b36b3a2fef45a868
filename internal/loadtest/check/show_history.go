package check

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"time"

	"gamed/internal/wire"
)

// Connection is a WELCOME that a player got.
type Connection struct {
	At      time.Time
	Node    string
	Resumed bool
	Missed  map[string]bool
	Took    time.Duration // from the first attempt to connect until the WELCOME; 0: unknown
}

// WriteHistory writes everything that happened to each player, one line for each event, in chronological order. Use it to find the cause of
// a violation. The lines have the form
//
//	PLAYER TIME EVENT
func (r *ShowRecord) WriteHistory(w io.Writer) error {
	b := bufio.NewWriter(w)
	type line struct {
		at   time.Time
		text string
	}
	for _, bot := range r.Bots {
		var lines []line
		add := func(at time.Time, format string, args ...any) {
			lines = append(lines, line{at, fmt.Sprintf(format, args...)})
		}
		for _, c := range bot.Connections {
			add(c.At, "welcome by %s, resumed %v, missed %v", c.Node, c.Resumed, c.Missed)
		}

		for _, p := range bot.Pushes {
			json, err := wire.AppendJSON(nil, p.Payload)
			if err != nil {
				json = []byte(err.Error())
			}
			add(p.At, "push %q %d %s %s", p.Topic, p.Offset, p.Event, json)
		}

		for i, a := range bot.Answers {
			add(a.Sent, "answer %d begun: question %d, choice %d", i, a.Q, a.Choice)
			add(a.Done, "answer %d ended: %s, counts %d %s", i, a.Code, a.Got, a.Err)
		}
		if r.Kill != nil {
			add(r.Kill.At, "node %s is killed", r.Kill.Node)
		}

		slices.SortStableFunc(lines, func(a, b line) int { return a.at.Compare(b.at) })
		for _, l := range lines {
			fmt.Fprintf(b, "%s %s %s\n", bot.Name, l.at.Format("15:04:05.000000"), l.text)
		}

		for i, turn := range bot.Turns {
			fmt.Fprintf(b, "%s in question %d: %+v\n", bot.Name, i+1, turn)
		}
		fmt.Fprintf(b, "%s at the end: %s, %d points, excused %d times\n", bot.Name, bot.Role, bot.Points, bot.Excused)
		fmt.Fprintf(b, "%s at the end: sessions %d, duplicates %d, balance %d, %s%s\n", bot.Name,
			bot.Sessions, bot.Duplicates, bot.Balance, bot.Problem, bot.Ended)
	}

	for _, c := range r.Cheaters {
		for _, a := range c.Answers {
			fmt.Fprintf(b, "%s %s cheats: question %d, choice %d, stored %v\n", c.Name, a.Sent.Format("15:04:05.000000"), a.Q, a.Choice, a.IsStored)
		}
		fmt.Fprintf(b, "%s at the end: %s, %d points, excused %d times, balance %d\n", c.Name, c.Role, c.Points, c.Excused, c.Balance)
	}

	if err := b.Flush(); err != nil {
		return fmt.Errorf("write history: %w", err)
	}
	return nil
}
