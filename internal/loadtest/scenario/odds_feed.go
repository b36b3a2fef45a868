package scenario

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"gamed/games/odds"
	"gamed/internal/loadtest/check"
	"gamed/loadtest"
)

const matchCount = 12 // enough that each node of a small cluster has some

// matchFeed stands in for the provider of match events in [Odds]. Each match ends 1:0.
type matchFeed struct {
	runID      string
	startOnce  sync.Once
	endOnce    sync.Once
	endMatches chan struct{} // closed: the feed ends the matches
	running    sync.WaitGroup
}

func newMatchFeed() *matchFeed {
	return &matchFeed{runID: strconv.FormatInt(time.Now().UnixNano(), 36), endMatches: make(chan struct{})}
}

// startIfNeeded runs the feed through the first player who calls it. It returns when all matches exist.
func (f *matchFeed) startIfNeeded(ctx context.Context, p *loadtest.Player) {
	f.startOnce.Do(func() {
		begun := make(chan struct{})
		f.running.Go(func() {
			if err := f.sendMatchEvents(ctx, p, sync.OnceFunc(func() { close(begun) })); err != nil && ctx.Err() == nil {
				reportViolation(p, check.Stalled, "the feed: %v", err)
			}
		})
		<-begun
	})
}

func (f *matchFeed) matchID(index int) string { return f.runID + "-" + strconv.Itoa(index%matchCount) }

// sendMatchEvents opens an ingest port and writes to it until endMatches is closed. It calls onMatchesCreated when all matches exist.
func (f *matchFeed) sendMatchEvents(ctx context.Context, p *loadtest.Player, onMatchesCreated func()) error {
	defer onMatchesCreated()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}

	f.running.Go(func() { _ = odds.Ingest(ctx, l, p.Client()) }) // its failure breaks the connection below
	conn, err := net.DialTimeout("tcp", l.Addr().String(), time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()

	answers := bufio.NewScanner(conn)
	for seq, kind := 1, "goal"; ; seq++ {
		for n := range matchCount {
			fmt.Fprintf(conn, `{"match":%q,"seq":%d,"kind":%q,"minute":%d}`+"\n", f.matchID(n), seq, kind, min(seq, 90))
			answers.Scan()
			if answers.Text() != "ok "+strconv.Itoa(seq) {
				return fmt.Errorf("event %d was answered %q", seq, answers.Text())
			}
		}

		onMatchesCreated()
		if kind == "end" {
			return nil
		}

		select {
		case <-f.endMatches:
			kind = "end"
		case <-time.After(500 * time.Millisecond):
			kind = "clock"
		}
	}
}
