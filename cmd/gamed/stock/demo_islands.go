package stock

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/client"
	"gamed/internal/cli"
)

// island is a cluster of one node, whose bots play in the demo's show. The demo's own nodes are the hub.
type island struct {
	*demoNode
	cut context.CancelFunc // ends its bridge; nil: it is cut off
}

func (d *demo) startIslands(ctx context.Context) error {
	for i := range d.opt.islands {
		name := fmt.Sprint("island-", i+1)
		node, err := d.start(name, name, 1, nil)
		if err != nil {
			return err
		}
		d.islands = append(d.islands, &island{demoNode: node})
		d.bridge(ctx, d.islands[i])
	}
	return nil
}

func (d *demo) bridge(ctx context.Context, to *island) {
	ctx, to.cut = context.WithCancel(ctx)
	name := fmt.Sprintf("bridge-%x", time.Now().UnixNano())
	b := &cli.Bridge{Topic: d.topic(), Log: d.log, Metrics: prometheus.NewRegistry(),
		Hub:    cli.Shore{Addrs: d.addresses(0), Options: client.Options{Name: name, Dialer: d.dial}},
		Island: cli.Shore{Addrs: []string{to.addrs.Players}, Options: client.Options{Name: name}}}
	go func() { _ = b.Run(ctx) }() // it fails only when its session is ended, which the results then show
}

// cutIsland stops an island's bridge, or starts it again.
func (d *demo) cutIsland(ctx context.Context, n int, isCut bool) {
	if n < 1 || n > len(d.islands) {
		d.say("which island? this demo has %d; start it with --islands 3, and try: cut 2", len(d.islands))
		return
	}

	switch it := d.islands[n-1]; {
	case isCut && it.cut != nil:
		it.cut()
		it.cut = nil
		d.say("island %d is cut off. The show waits 12 s for it, or for ever if half of the islands are gone: mend %d", n, n)
	case !isCut && it.cut == nil:
		d.bridge(ctx, it)
		d.say("island %d has its bridge again. If the show went on without it, its players watch until the next one", n)
	default:
		d.say("it is so already")
	}
}
