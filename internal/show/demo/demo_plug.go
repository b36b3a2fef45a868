package demo

import (
	"context"
	"io"
	"net"
	"time"

	"gamed/internal/base/wait"
)

// powerCutTime is how long a node stays silent after a visitor has pulled its plug. Its players notice the silence sooner, by themselves.
const powerCutTime = 10 * time.Second

// relayPlayers passes the connections of a port on to a node's player port, until the port is closed. The node's poll loops use their
// sockets directly, so a power cut can be simulated only by a proxy in front of the node.
func relayPlayers(port net.Listener, nodeAddr string) {
	for {
		player, err := port.Accept()
		if err != nil {
			_ = port.Close() // then players are refused, and go to another node
			return
		}
		go relayPlayer(player, nodeAddr)
	}
}

// relayPlayer copies in both directions until the node ends the connection. Any error counts as the end of the connection.
func relayPlayer(player net.Conn, nodeAddr string) {
	defer player.Close()
	node, err := net.Dial("tcp", nodeAddr)
	if err != nil {
		return
	}
	defer node.Close()

	go func() {
		_, _ = io.Copy(node, player)
		_ = node.(*net.TCPConn).CloseWrite()
	}()
	_, _ = io.Copy(player, node)
}

// plugNodeIn starts an unplugged node again, with its name and its addresses for players and the console. Its memory is empty,
// and its old connections end.
func (d *demo) plugNodeIn(ctx context.Context, old *demoNode) {
	if old.endReason != unplugged {
		d.printLine("node %d is not unplugged; try: unplug %d", old.number, old.number)
		return
	}

	select {
	case <-old.done:
	case <-ctx.Done():
		return
	}

	old.plug.Release()
	d.startNodeAndReport(ctx, func() (*demoNode, error) {
		n, err := d.startNode("demo", old.addrs.Node, old.addrs, 0, d.gossipAddrs())
		if err != nil {
			return nil, err
		}

		n.number = old.number
		d.mu.Lock()
		defer d.mu.Unlock()
		d.nodes[n.number-1] = n
		return n, nil
	})
}

// cutPowerForAWhile is what the quiz page's button does. The node comes back, so that a visitor can press the button again and again.
func (d *demo) cutPowerForAWhile(ctx context.Context, n *demoNode) {
	d.printLine("the quiz page: unplug %d", n.number)
	if n.endReason != "" {
		return
	}
	if len(d.runningNodes()) == 1 { // the demo has no store, so the show would be lost with the last node
		d.addNodeAndReport(ctx)
	}

	powerReturns := time.Now().Add(powerCutTime)
	d.killNode(ctx, n, unplugged)
	if wait.Sleep(ctx, time.Until(powerReturns)) {
		d.plugNodeIn(ctx, n)
	}
}
