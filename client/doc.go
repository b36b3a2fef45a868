// Package client connects a Go program to gamed as one player. It speaks msgpack, over TCP or WebSocket:
//
//	c, err := client.Dial(ctx, []string{"127.0.0.1:7300"}, client.Options{
//		Name:   "ann",
//		OnPush: func(p client.Push) { fmt.Println(p.Topic, p.Event) },
//	})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//	_, err = c.Join(ctx, "button:red")                      // from now on the room's pushes come to OnPush
//	reply, err := c.Call(ctx, "button:red", "press", nil)  // sends an event and waits for the reply
//
// [Client.Cast] sends an event that gets no reply. [Client.Start] begins a call without waiting. If a game synchronizes
// its state, [Client.State] returns it, and [Options.OnSync] reports its changes.
//
// The client reconnects automatically. When the connection breaks or the node dies, it tries the addresses given to
// Dial, then those that the server advertised, and resumes the session. It then resends pending calls with the same
// refs. The server deduplicates them, so each is executed once. [Client.Reconnect] does all that at once, after a change of the network.
//
// # Guarantees
//
//   - The client sends calls in the order in which they were started, as fast as the server's limits allow. Replies may arrive in
//     another order.
//   - Every call returns. It returns the reply, an [*Error] with the server's code, or an error that says why there is no reply. It
//     never waits longer than its context and [Options.CallTimeout]. Once it has been sent, a suspension of the process
//     does not count towards CallTimeout.
//   - When the server replies with a code of class retry, the client retries the call with the same ref. The
//     exception is "internal". Later calls wait until it completes: all of them after rate_limited, busy and moved, else those of
//     its topic.
//   - When the session is lost, calls that were sent fail with [ErrSessionLost]: it is unknown whether the server executed them. The
//     client repeats the app's joins, and then sends the calls that were not sent yet.
//   - When the server ends a membership, [Options.OnTopicLost] gets the reason, and the client does not rejoin.
//   - The pushes of one topic arrive in offset order, without duplicates. If pushes are missing, the client reports it: after a resume in
//     [Connected.Missed], otherwise through [Options.OnGap].
//   - While a call is pending, or the game marks the player as in play, the client leaves an unresponsive node within 6 s (docs/adr/0092).
//   - A GOAWAY of class end, or with retry_ms -1, shuts down the client. Then [Client.Done] is closed, and [Client.Err] returns the cause.
//
// # Concurrency
//
// All methods are safe for concurrent use. Callbacks run one at a time, in order. A callback may call any method,
// including Call and Close. If it panics, [Options.OnError] or the default logger gets the panic, and the client keeps
// running.
//
// One goroutine reads. A second one writes and exists only while there is something to write. Frames that are sent
// during a write are batched into the next one.
//
// At most [Options.PushQueue] pushes are queued for a slow callback, more while calls are pending. After that the client
// stops reading, and eventually the server closes the connection as slow_consumer.
//
// # Time
//
// [Client.ServerTime] is the server's clock, for countdowns that must end at the same moment everywhere.
// [Client.Latency] is the last round-trip time. The client measures both when it logs in, and after each idle period.
//
// # Debugging
//
// [Options.Logger] logs each connection at level debug. [Client.Stats] counts reconnects, retries, duplicates and gaps.
package client
