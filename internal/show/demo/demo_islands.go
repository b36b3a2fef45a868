package demo

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/client"
	"gamed/internal/cli"
)

// island is a separate cluster of one node, whose bots play in the demo's show. The demo's main cluster, the hub, runs that show.
type island struct {
	*demoNode
	stopBridge context.CancelFunc // ends its bridge; nil: it is cut off
}

func (d *demo) startIslands(ctx context.Context) error {
	for i := range d.opt.islands {
		name := fmt.Sprint("island-", i+1)
		node, err := d.startNode(name, name, anyPorts, 1, nil)
		if err != nil {
			return err
		}
		d.islands = append(d.islands, &island{demoNode: node})
		d.startBridge(ctx, d.islands[i])
	}
	return nil
}

func (d *demo) startBridge(ctx context.Context, to *island) {
	ctx, to.stopBridge = context.WithCancel(ctx)
	name := fmt.Sprintf("bridge-%x", time.Now().UnixNano())
	b := &cli.Bridge{Topic: d.showTopic(), Log: d.log, Metrics: prometheus.NewRegistry(),
		Hub:    cli.Endpoint{Addrs: d.playerAddrs(0), Options: client.Options{Name: name, Dialer: d.dialRunningNode}},
		Island: cli.Endpoint{Addrs: []string{to.addrs.Players}, Options: client.Options{Name: name}}}
	go func() { _ = b.Run(ctx) }() // it fails only when its session is ended, which the results then show
}

// setIslandCutOff stops or restarts the bridge that connects an island to the demo's hub.
func (d *demo) setIslandCutOff(ctx context.Context, islandNumber int, isCut bool) {
	if islandNumber < 1 || islandNumber > len(d.islands) {
		d.printLine("which island? this demo has %d; start it with --islands 3, and try: cut 2", len(d.islands))
		return
	}

	switch it := d.islands[islandNumber-1]; {
	case isCut && it.stopBridge != nil:
		it.stopBridge()
		it.stopBridge = nil
		d.printLine("island %d is cut off. The show waits 12 s for it, or for ever if half of the islands are gone: mend %d",
			islandNumber, islandNumber)
	case !isCut && it.stopBridge == nil:
		d.startBridge(ctx, it)
		d.printLine("island %d has its bridge again. If the show went on without it, its players watch until the next one", islandNumber)
	default:
		d.printLine("it is so already")
	}
}
