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
	"gamed/loadtest/check"
)

const matches = 12 // enough that each node of a small cluster has some

// feed stands in for the provider of match events in [Odds]. Each match ends 1:0.
type feed struct {
	run     string
	kickOff sync.Once
	whistle chan struct{} // closed: the feed ends the matches
	running sync.WaitGroup
}

func newFeed() *feed {
	return &feed{run: strconv.FormatInt(time.Now().UnixNano(), 36), whistle: make(chan struct{})}
}

// start runs the feed through the first player who calls it. It returns when all matches exist.
func (f *feed) start(ctx context.Context, v *Visitor) {
	f.kickOff.Do(func() {
		begun := make(chan struct{})
		f.running.Go(func() {
			if err := f.write(ctx, v, sync.OnceFunc(func() { close(begun) })); err != nil && ctx.Err() == nil {
				v.Wrong(check.Stalled, "the feed: %v", err)
			}
		})
		<-begun
	})
}

func (f *feed) match(n int) string { return f.run + "-" + strconv.Itoa(n%matches) }

// write opens an ingest port and writes to it until the whistle. It calls begun when all matches exist.
func (f *feed) write(ctx context.Context, v *Visitor, begun func()) error {
	defer begun()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}

	f.running.Go(func() { _ = odds.Ingest(ctx, l, v) }) // its failure breaks the connection below
	conn, err := net.DialTimeout("tcp", l.Addr().String(), time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()

	answers := bufio.NewScanner(conn)
	for seq, kind := 1, "goal"; ; seq++ {
		for n := range matches {
			fmt.Fprintf(conn, `{"match":%q,"seq":%d,"kind":%q,"minute":%d}`+"\n", f.match(n), seq, kind, min(seq, 90))
			answers.Scan()
			if answers.Text() != "ok "+strconv.Itoa(seq) {
				return fmt.Errorf("event %d was answered %q", seq, answers.Text())
			}
		}

		begun()
		if kind == "end" {
			return nil
		}

		select {
		case <-f.whistle:
			kind = "end"
		case <-time.After(500 * time.Millisecond):
			kind = "clock"
		}
	}
}
