// Package mesh maintains a link from this node to every other node of the cluster, and sends messages over these links.
//
//	m, err := mesh.New(mesh.Options{Self: self, Cluster: "prod", Listen: listener, Receive: receive})
//	go m.Run(ctx)
//	m.SetPeers([]mesh.Peer{{ID: other, Addr: addr}}) // connect to this node, and reconnect when the link breaks
//	err = m.Send(other, &e)                          // other's Receive gets a copy of e; ErrNoLink while there is no link
//
// A link to a peer is a pair of TCP connections, called lanes. The control lane carries tables and acknowledgements, which are small and
// urgent. The data lane carries everything else. Both carry frames: a 4-byte big-endian length and a body. The body is one envelope (a
// msgpack array) or one of the few frames of the link itself (frame.go). The first frame of a connection is a hello. The reply is a
// welcome, or a rejection with its reason.
//
// # Guarantees
//
//   - Order: what one goroutine sends to one peer on one lane arrives in that order while the link lives. The two lanes can overtake each
//     other, and so can envelopes of different strands ([Options.Strand]).
//   - At most once: envelopes that were queued when a link died are lost and counted. Without a link [Mesh.Send] returns [ErrNoLink].
//   - No late messages: after OnLink has reported the end of a link, nothing of that link is delivered. So old messages never follow the
//     first one of the next link.
//   - Send never blocks. It encodes into the lane's bounded buffer, or returns [ErrBusy].
//   - Timeouts: a link whose peer does not respond is closed after three and a half heartbeats (default 500 ms) of silence, or
//     when a ping has had no pong for five. Time in which this node did not run does not count. Each side detects that by itself. A
//     connection that is closed or reset closes the link at once.
//   - A frame that is not a valid envelope closes the link that it came on, but never crashes the process.
//
// # Two dials at the same time
//
// Both nodes may dial each other at once, and both must then keep the same link. So each node numbers its dials. A hello carries the number
// of its dial (seq) and the highest dial of the other side that the sender has accepted (seen). From seen the receiver learns whether the
// sender had already accepted the receiver's own dial:
//
//   - It had: then the sender has lost that link, and the new one replaces it.
//   - It had not: then both dials are in flight, and the dial of the node with the larger NodeID is kept.
//
// In both cases the two sides come to the same decision without another round trip.
//
// # Detours
//
// If a cannot connect to b, it asks a node c that has direct links to both for a tunnel. c connects to b's mesh port and copies bytes. a
// and b then run their usual TLS, hellos and heartbeats through the tunnel. Meanwhile both check the direct route. When that has worked for
// some seconds, they close the link and dial again. So a change of route is a new link, and all guarantees above hold.
//
// # Goroutines
//
// Run starts and stops all goroutines: the accept loop, one dial loop for each wanted peer and, for each link, one goroutine for its
// heartbeats and its lifecycle. Each lane also has a reader and a writer. Callbacks run on these goroutines and must not block. Receive and
// OnPeerState (control lane) run on the reader of their lane, OnLink runs on the link's goroutine. A reader shares a large read with
// short-lived goroutines, and waits for them. While a reader is inside a callback, its peer cannot time out.
//
// # Debugging
//
// The gamed_mesh_* metrics show what each lane carries and why links close. [Mesh.Peers] lists the current links. [Mesh.Cut] simulates a
// network partition.
package mesh
