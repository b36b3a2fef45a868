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
//	answer, err := c.Call(ctx, "button:red", "press", nil) // sends an event and waits for the answer
//
// [Client.Cast] sends an event that gets no answer. [Client.Start] begins a call without waiting. If a game synchronizes its state,
// [Client.State] returns it, and [Options.OnSync] reports its changes.
//
// The client reconnects by itself. When the connection breaks or the node dies, it tries the addresses given to Dial, then those
// that the server named, and resumes the session. Then it sends the open calls again with the same numbers (refs), so the server
// executes each of them once.
//
// # Promises
//
//   - The client sends calls in the order in which they were started, as fast as the server's limits allow. The answers may come in
//     another order.
//   - Every call returns. It returns the answer, an [*Error] with the server's code, or an error that says why there is no answer. It
//     never waits longer than its context and [Options.CallTimeout].
//   - When the server answers with a code of class retry, the client sends the call again with the same ref (docs/adr/0006). The
//     exception is "internal". Later calls wait until it is answered: all of them after rate_limited, busy and moved, else those of
//     its topic.
//   - When the session is lost, calls that were sent fail with [ErrSessionLost]: nobody knows whether the server executed them. The
//     client repeats the app's joins, and then sends the calls that were not sent yet.
//   - When the server ends a membership, [Options.OnTopicLost] gets the reason, and the client does not join again.
//   - The pushes of one topic come in the order of their offsets, each once. If pushes are missing, the client says so: after a resume in
//     [Connected.Missed], otherwise through [Options.OnGap].
//   - While a call is open, or the game says that the player is in play, the client leaves a silent node within 6 s (docs/adr/0092).
//   - A GOAWAY of class end, or with retry_ms -1, ends the client. Then [Client.Done] is closed, and [Client.Err] says why.
//
// # Concurrency
//
// All methods may be called from any goroutine. Callbacks run one at a time, in order. A callback may call any method, also Call and
// Close. If it panics, [Options.OnError] or the default logger gets the panic, and the client goes on.
//
// One goroutine reads. A second one writes and exists only while there is something to write. Frames that are sent during a write go out
// together in the next one.
//
// At most [Options.PushQueue] pushes wait for a slow callback, more while calls are open. After that the client stops reading, and in the
// end the server closes the connection as slow_consumer.
//
// # Time
//
// [Client.ServerTime] is the server's clock, for countdowns that must end at the same moment everywhere. [Client.Latency] is the duration
// of the last round trip. The client measures both when it logs in, and after each silence.
//
// # Debugging
//
// [Options.Logger] logs each connection at level debug. [Client.Stats] counts reconnects, retries, duplicates and gaps.
package client
