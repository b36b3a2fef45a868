package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/internal/admin"
	"gamed/internal/base/timing"
	"gamed/internal/base/wait"
	"gamed/internal/cluster"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/poison"
	"gamed/protocol"
)

var marksQuery = newQuery("marks", (*Service).handleMarks)

func init() {
	implementAction(admin.Release, (*Service).Release)
}

// marksRequest gives a peer all quarantine marks of this node. A mark says whether a handler that may have killed a node is allowed to run.
type marksRequest struct {
	Marks []poison.Mark
}

func (marksRequest) validate() error { return nil } // Guard.Merge checks each mark

type marksResponse struct {
	Build     string
	ReportKey []byte
}

func (s *Service) handleMarks(_ context.Context, r marksRequest) (marksResponse, error) {
	s.guard.Merge(r.Marks...)
	return marksResponse{Build: s.guard.Build(), ReportKey: s.guard.Key()}, nil
}

// Linked reports a new link to another node. It does not block.
func (s *Service) Linked() { wait.TrySignal(s.linked) }

const (
	marksInterval   = time.Second           // between retries, and between the steps of lifting quarantines
	memberListDelay = 20 * time.Millisecond // the member list is updated shortly after a new link is reported
)

// markExchange sends the other nodes this node's quarantine marks, which say whether a handler that may have killed a node is allowed to
// run. Each peer gets its own query, so that a dying peer delays no other.
type markExchange struct {
	service *Service
	queries sync.WaitGroup
	changed chan struct{} // capacity 1: a peer has confirmed the marks

	mu    sync.Mutex
	peers map[shard.NodeID]*markPeer
}

type markPeer struct {
	marksResponse // zero until its first response
	confirmed     []poison.Mark
	isAsked       bool
}

func (s *Service) exchangeMarks(ctx context.Context) {
	x := markExchange{service: s, changed: make(chan struct{}, 1)}
	defer x.queries.Wait()

	for pause := marksInterval; ; {
		isLinkNew := false
		select {
		case <-ctx.Done():
			return
		case <-s.linked:
			isLinkNew = true
		case <-s.guard.Changed():
		case <-x.changed:
		case <-time.After(pause):
		}
		pause = wait.AlignToTick(marksInterval)
		if isLinkNew {
			pause = memberListDelay
		}

		x.update(ctx, s.cluster.Members())
		if x.mayRelease(s.router.Table()) {
			s.guard.AdvanceRelease()
		}
	}
}

// update sends this node's quarantine marks to the peers that have not confirmed them, and tells the crash reporter who the peers are.
func (x *markExchange) update(ctx context.Context, members []cluster.MemberStatus) {
	x.mu.Lock()
	defer x.mu.Unlock()

	marks := x.service.guard.Marks()
	current := map[shard.NodeID]*markPeer{}
	var receivers []poison.Peer
	for _, m := range members {
		if m.State == "dead" || m.Node == x.service.router.Self() {
			continue
		}

		peer := cmp.Or(x.peers[m.Node], &markPeer{})
		current[m.Node] = peer
		if peer.ReportKey != nil {
			receivers = append(receivers, poison.Peer{Addr: m.Gossip, Key: peer.ReportKey})
		}
		if !peer.isAsked && (peer.ReportKey == nil || !slices.Equal(peer.confirmed, marks)) {
			peer.isAsked = true
			x.queries.Go(func() { x.send(ctx, m.Node, peer, marks) })
		}
	}
	x.peers = current
	x.service.guard.SetPeers(receivers)
}

func (x *markExchange) send(ctx context.Context, node shard.NodeID, peer *markPeer, marks []poison.Mark) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	response, err := marksQuery.ask(ctx, x.service, node, marksRequest{Marks: marks})

	x.mu.Lock()
	defer x.mu.Unlock()

	peer.isAsked = false
	if err == nil && response.ReportKey != nil {
		peer.marksResponse = response
		peer.confirmed = marks
		wait.TrySignal(x.changed)
	}
}

// mayRelease reports whether this node may release handlers from quarantine now. Only the first node of the shard table does that, and only
// if the cluster could afford to lose a node to a released handler. All nodes must also run the same build. In the middle of an upgrade, a
// node with the new build would otherwise release a handler that has just killed a node with the old one.
func (x *markExchange) mayRelease(t *shard.Table) bool {
	self := x.service.router.Self()
	if !t.IsComplete() || slices.Index(t.Nodes, self) != 0 {
		return false
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	return !slices.ContainsFunc(t.Nodes[1:], func(node shard.NodeID) bool {
		return x.peers[node] == nil || x.peers[node].Build != x.service.guard.Build()
	})
}

// HandleLoop stops the node when a handler never returns, because Go cannot stop a goroutine. A node without peers keeps running: its state
// may be only in memory.
func (s *Service) HandleLoop(m poison.Mark) {
	if !s.cluster.HasOtherMembers() {
		return
	}

	select {
	case s.poisoned <- fmt.Errorf("the handler %q of %s has not returned for %v, and is quarantined: restart the node, and fix the game",
		m.Site.Handler, m.Site.Entity, timing.HandlerLoops):
	default:
	}
}

// Release implements admin.Release.
func (s *Service) Release(ctx context.Context, topicOrPlayer string) error {
	topicOrPlayer, err := s.resolveTopicOrPlayer(ctx, topicOrPlayer)
	if err != nil {
		return err
	}

	key, err := entityKeyOf(topicOrPlayer)
	if err == nil && !s.guard.Release(key) {
		return fmt.Errorf("%w: no handler of %s is quarantined; gamed check lists those that are", admin.ErrNotFound, topicOrPlayer)
	}
	return err
}

func entityKeyOf(topicOrPlayer string) (string, error) {
	switch {
	case protocol.ValidPlayer(topicOrPlayer):
		return envelope.PlayerPrefix + topicOrPlayer, nil
	case strings.Contains(topicOrPlayer, ":") && protocol.ValidTopic(topicOrPlayer):
		return envelope.RoomKey(topicOrPlayer), nil
	}
	return "", fmt.Errorf("%w: %.80q: want a topic such as chat:lobby, or a player's name", admin.ErrInvalid, topicOrPlayer)
}

func (s *Service) diagnoseQuarantines() (findings []admin.Finding) {
	for _, m := range s.guard.Marks() {
		if m.Phase != poison.Quarantined {
			continue
		}

		entity, isPlayer := envelope.PlayerOf(m.Site.Entity)
		release := "gamed player release "
		if !isPlayer {
			release = "gamed room release "
			entity = envelope.TopicOf(m.Site.Entity)
		}
		text := fmt.Sprintf("the handler %q is quarantined in %s, because it took down node %s: %s", m.Site.Handler, entity, m.Node, m.Cause)
		if m.Source != "" {
			text += ", in " + m.Source
		}
		if s.guard.IsDisabled(m.Site.Handler) {
			text += ". It is disabled in all rooms and players"
		}
		findings = append(findings, admin.Finding{Level: admin.Warning, Kind: admin.KindPanics, Text: text,
			Todo: "The state is kept. Deploy a fixed build to all nodes. If the cause was outside the code: " + release + entity})
	}
	return findings
}
