package odds

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"sync"
	"time"

	"gamed/protocol/payload"
)

// Caller calls the cluster as a player with the role "feed". A *client.Client is one.
type Caller interface {
	Call(ctx context.Context, topic, event string, v any) (payload.Payload, error)
}

// Limits of the ingest port.
const (
	maxFeeds   = 32 // connections; further ones are closed
	maxLine    = 1024
	maxSilence = 30 * time.Minute // longer than half time
)

// Ingest accepts feeds on l until ctx is cancelled, and then closes l. A feed sends one [Event] per line, and gets one line back:
//
//	{"match":"final","seq":7,"kind":"goal","team":0,"minute":23}
//	ok 7
//
// The reply is sent once the match's room and its replicas have the event. Ingest reads the next line only then, so TCP applies
// backpressure to a feed that is too fast. After "error …" it closes the connection, because later events must not overtake the failed one.
// The feed reconnects and resends its running matches from their first event: a power cut may have undone the last ones, and duplicates are
// ignored. The port has no authentication: only the feed must be able to reach it.
func Ingest(ctx context.Context, l net.Listener, cluster Caller) error {
	var feeds sync.WaitGroup
	defer feeds.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	context.AfterFunc(ctx, func() { l.Close() })
	slots := make(chan struct{}, maxFeeds)
	for {
		conn, err := l.Accept()
		if err != nil && ctx.Err() != nil {
			return nil
		} else if err != nil {
			return fmt.Errorf("ingest port: %w", err)
		}

		select {
		case slots <- struct{}{}:
			feeds.Go(func() {
				defer func() { conn.Close(); <-slots }()
				defer context.AfterFunc(ctx, func() { conn.Close() })()
				if err := forwardFeedEvents(ctx, conn, cluster); err != nil {
					fmt.Fprintln(conn, "error", err)
				}
			})
		default:
			conn.Close()
		}
	}
}

func forwardFeedEvents(ctx context.Context, conn net.Conn, cluster Caller) error {
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, maxLine)
	for conn.SetDeadline(time.Now().Add(maxSilence)) == nil && lines.Scan() {
		var line struct {
			Match string
			Event
		}
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			return fmt.Errorf("want one JSON object per line: %w", err)
		}
		if _, err := cluster.Call(ctx, "odds:"+line.Match, "event", line.Event); err != nil {
			return err
		}
		if _, err := fmt.Fprintln(conn, "ok", line.Seq); err != nil {
			return err
		}
	}
	return lines.Err()
}
