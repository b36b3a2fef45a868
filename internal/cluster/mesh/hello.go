package mesh

import (
	"errors"
	"fmt"

	"gamed/protocol"
)

// hello is the first frame of a connection. The dialer sends it.
type hello struct {
	WireMin, WireMax uint16
	Cluster          string
	Config           uint64
	Node             NodeID // the node that dials
	Lane             Lane
	To               NodeID // the node that the dialer wants to reach
	Seq              uint64 // number of the dial: the same for both lanes of a link, larger for a later dial
	Seen             uint64 // the largest Seq of the other side's dials that the dialer has accepted
	State            []byte
	Via              string // name of the third node, if the connection runs through a tunnel
	Target           NodeID // if set, the dialer asks for a tunnel to this node instead of a link
	PlayersAddr      string
	Padding          int // bytes that the receiver ignores, see paddingSize
}

const maxUint = 1<<64 - 1

func (h *hello) appendTo(dst []byte) []byte {
	return appendFrame(dst, frameHello, magic, h.WireMin, h.WireMax, h.Cluster, h.Config, h.Node.Name, h.Node.Boot, uint8(h.Lane),
		h.To.Name, h.To.Boot, h.Seq, h.Seen, h.State, h.Via, h.Target.Name, h.Target.Boot, h.PlayersAddr, make([]byte, h.Padding))
}

func parseHello(body []byte) (*hello, error) {
	if body[0] != frameHello {
		return nil, fmt.Errorf("%w: type %d where a hello is expected (the first frame of the mesh handshake)", errFrame, body[0])
	}

	f := newFieldReader(body)
	if f.readString() != magic {
		return nil, fmt.Errorf("%w: not a gamed node", errFrame)
	}

	h := &hello{
		WireMin: uint16(f.readUint(1<<16 - 1)), WireMax: uint16(f.readUint(1<<16 - 1)),
		Cluster: f.readString(), Config: f.readUint(maxUint),
		Node: NodeID{Name: f.readString(), Boot: f.readUint(maxUint)},
		Lane: Lane(f.readUint(uint64(laneCount) - 1)),
		To:   NodeID{Name: f.readString(), Boot: f.readUint(maxUint)},
		Seq:  f.readUint(maxUint), Seen: f.readUint(maxUint), State: f.readBytes(MaxState),
	}

	if f.remaining > 0 {
		h.Via = f.readString()
		h.Target = NodeID{Name: f.readString(), Boot: f.readUint(maxUint)}
	}
	if f.remaining > 0 {
		h.PlayersAddr = f.readString()
	}

	hasNames := protocol.ValidPlayer(h.Node.Name) && (h.Via == "" || protocol.ValidPlayer(h.Via))
	hasNumbers := h.Node.Boot != 0 && h.Seq != 0
	if f.isBad || !hasNames || !hasNumbers {
		return nil, fmt.Errorf("%w: hello", errFrame)
	}
	return h, nil
}

// welcome is the reply to an accepted hello.
type welcome struct {
	Node        NodeID // the accepting node
	Wire        uint16 // the wire version that both sides use
	State       []byte
	PlayersAddr string
	Padding     int // bytes that the receiver ignores
}

func (w *welcome) appendTo(dst []byte) []byte {
	return appendFrame(dst, frameWelcome, w.Node.Name, w.Node.Boot, w.Wire, w.State, w.PlayersAddr, make([]byte, w.Padding))
}

// RefusedError means that the peer rejected the handshake.
type RefusedError struct {
	Reason Refusal
	Text   string // the peer's explanation
}

func (e *RefusedError) Error() string { return fmt.Sprintf("refused (%s): %s", e.Reason, e.Text) }

// parseHelloReply decodes the reply to a hello: a welcome, or a *RefusedError.
func parseHelloReply(body []byte) (*welcome, error) {
	f := newFieldReader(body)
	switch body[0] {
	case frameRefuse:
		r := &RefusedError{Reason: parseRefusal(f.readString()), Text: f.readString()}
		if f.isBad {
			return nil, fmt.Errorf("%w: refusal", errFrame)
		}
		return nil, r
	case frameWelcome:
		w := &welcome{
			Node:  NodeID{Name: f.readString(), Boot: f.readUint(maxUint)},
			Wire:  uint16(f.readUint(1<<16 - 1)),
			State: f.readBytes(MaxState),
		}
		if f.remaining > 0 {
			w.PlayersAddr = f.readString()
		}
		if f.isBad {
			return nil, fmt.Errorf("%w: welcome", errFrame)
		}
		return w, nil
	}
	return nil, fmt.Errorf("%w: type %d in reply to a hello", errFrame, body[0])
}

func appendRefusal(dst []byte, reason Refusal, text string) []byte {
	return appendFrame(dst, frameRefuse, reason.String(), text[:min(len(text), maxText)])
}

// validateHello makes those checks of a hello that depend only on the options. The text is for the operators of both nodes.
func (o *Options) validateHello(h *hello) (reason Refusal, text string, ok bool) {
	switch {
	case h.WireMin > o.WireMax || h.WireMax < o.WireMin:
		return RefusedWire, fmt.Sprintf("wire versions %d to %d and %d to "+
			"%d do not overlap", h.WireMin, h.WireMax, o.WireMin, o.WireMax), false
	case h.Cluster != o.Cluster:
		return RefusedCluster, fmt.Sprintf("node belongs to cluster %q, this one to %q", h.Cluster, o.Cluster), false
	case h.Config != o.ConfigHash:
		return RefusedConfig, fmt.Sprintf("configuration hash %016x, here %016x: store, policy, partitions or hasher differ", h.Config,
			o.ConfigHash), false
	case h.Node == o.Self:
		return RefusedSelf, "the node reached itself: its peer's address is its own", false
	case h.To != o.Self:
		return RefusedWrongPeer, fmt.Sprintf("this node is %s, not %s", o.Self, h.To), false
	case h.Node.Name == o.Self.Name:
		return RefusedNameTaken, fmt.Sprintf("two live nodes are named %s", h.Node.Name), false
	}
	return 0, "", true
}

var errSuperseded = errors.New("another link took its place")
