package mesh

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"syscall"
)

// Errors of Send. After each of them the envelope was not queued.
var (
	ErrBusy     = errors.New("mesh: the peer's queue is full")
	ErrNoLink   = errors.New("mesh: no link to the peer")
	ErrTooLarge = errors.New("mesh: the envelope is too large")
)

// Lane is one of the two connections of a link.
type Lane uint8

// The lanes. See the package comment.
const (
	Data Lane = iota
	Control
	laneCount
)

func (l Lane) String() string { return laneNames[l] }

var laneNames = [laneCount]string{Data: "data", Control: "control"}

// Refusal is the reason why a connection was rejected.
type Refusal uint8

// Rejection reasons. They are sent by name, not by number.
const (
	RefusedOther       Refusal = iota // a reason that this version does not know
	RefusedBadHello                   // no hello, or a malformed one
	RefusedWire                       // the two nodes have no wire version in common
	RefusedCluster                    // the node belongs to another cluster
	RefusedConfig                     // the node has another configuration (partitions, hasher, policy, kind of store)
	RefusedCertificate                // the certificate does not belong to the named node
	RefusedWrongPeer                  // the dialer wanted to reach another node, or another process of this one
	RefusedSelf                       // the node reached itself
	RefusedNameTaken                  // another live node has this name
	RefusedSettled                    // both nodes dialed at the same time, and the other dial is kept
	RefusedNoLink                     // the control lane that this data lane belongs to is gone
	RefusedCut                        // the nodes were separated with Cut
	RefusedCrowded                    // too many handshakes are in progress
	RefusedStopping                   // this node is stopping
	RefusedNotMember                  // the node is not a member, or gossip has not reported it yet
	RefusedNoRoute                    // this node cannot forward the connection to its target
	refusalCount
)

var refusalNames = [refusalCount]string{RefusedOther: "other", RefusedBadHello: "bad_hello", RefusedWire: "wire", RefusedCluster: "cluster",
	RefusedConfig: "config", RefusedCertificate: "certificate", RefusedWrongPeer: "wrong_peer", RefusedSelf: "self",
	RefusedNameTaken: "name_taken", RefusedSettled: "settled", RefusedNoLink: "no_link",
	RefusedCut: "cut", RefusedCrowded: "crowded", RefusedStopping: "stopping", RefusedNotMember: "not_member", RefusedNoRoute: "no_route"}

func (r Refusal) String() string { return refusalNames[r] }

// logLevel is low for a refusal that is part of normal operation, so that operators need not see it.
func (r Refusal) logLevel() slog.Level {
	switch r {
	case RefusedSettled, RefusedNoLink, RefusedCut, RefusedStopping, RefusedNotMember, RefusedNoRoute:
		return slog.LevelDebug
	default:
		return slog.LevelWarn
	}
}

func parseRefusal(s string) Refusal {
	return Refusal(max(slices.Index(refusalNames[:], s), int(RefusedOther)))
}

// CloseReason is the reason why a link closed.
type CloseReason uint8

// The reasons why a link closes.
const (
	ClosedByPeer      CloseReason = iota // the peer closed the connection in the normal way
	ClosedReset                          // the peer's process is gone, or it closed the connection while data was in flight
	ClosedError                          // another error of the connection
	ClosedSilent                         // heartbeats timed out
	ClosedStalled                        // heartbeats timed out on the data lane only
	ClosedBadFrame                       // the peer sent a malformed frame
	ClosedReplaced                       // a newer link, or a newer process of the peer, replaced it
	ClosedUnwanted                       // SetPeers no longer contains the peer
	ClosedCut                            // the nodes were separated with Cut
	ClosedStopped                        // this node is stopping
	ClosedHello                          // the link never came up: the handshake failed or timed out
	ClosedCertificate                    // RecheckCertificates: the CA of the peer's certificate is no longer trusted
	ClosedDetour                         // a detour broke; the cause may be the third node, so this says nothing about the peer's process
	closeReasonCount
)

var closeNames = [closeReasonCount]string{ClosedByPeer: "closed", ClosedReset: "reset", ClosedError: "error", ClosedSilent: "silent",
	ClosedStalled:  "stalled",
	ClosedBadFrame: "bad_frame", ClosedReplaced: "replaced", ClosedUnwanted: "unwanted", ClosedCut: "cut", ClosedStopped: "stopped",
	ClosedHello: "hello", ClosedCertificate: "certificate", ClosedDetour: "detour"}

func (c CloseReason) String() string { return closeNames[c] }

// DropReason is the reason why an envelope was not delivered.
type DropReason uint8

// The reasons why envelopes are dropped.
const (
	DropBusy     DropReason = iota // ErrBusy
	DropNoLink                     // ErrNoLink
	DropTooLarge                   // ErrTooLarge
	DropLost                       // the envelope was still queued when its link died
	dropReasonCount
)

var dropNames = [dropReasonCount]string{DropBusy: "busy", DropNoLink: "no_link", DropTooLarge: "too_large", DropLost: "link_lost"}

func (d DropReason) String() string { return dropNames[d] }

// closeReasonOf maps a connection error to a CloseReason.
func closeReasonOf(err error) CloseReason {
	switch {
	case errors.Is(err, errFrame):
		return ClosedBadFrame
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return ClosedReset
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrClosedPipe), errors.Is(err, net.ErrClosed):
		return ClosedByPeer
	}
	return ClosedError
}
