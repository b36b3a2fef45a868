package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/admin"
	"gamed/internal/cluster"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/protocol"
)

var (
	statsQuery     = newQuery("stats", (*Service).handleStats)
	playerQuery    = newQuery("player", (*Service).handlePlayerSessionQuery)
	kickQuery      = newQuery("kick", (*Service).handleKick)
	closeRoomQuery = newQuery("close", (*Service).handleCloseRoom)
)

func init() {
	implement(admin.Locate, (*Service).Locate)
	implement(admin.GetPlayer, (*Service).Player)
	implementPlayerAction(admin.KickPlayer, "player_kicked", (*Service).Kick)
	implementAction(admin.CloseRoom, (*Service).CloseRoom)
	implement(admin.GetRecovery, (*Service).Recovery)
	implementAction(admin.Recover, (*Service).Recover)
}

// Live implements admin.Source.
func (s *Service) Live() bool { return !s.health.isExhausted.Load() || !s.health.isDrained.Load() }

// Ready implements admin.Source.
func (s *Service) Ready() (ok bool, reasons, degraded []string) {
	ok, reasons = s.opt.Ready()
	return ok, reasons, s.degradedReasons()
}

// nodeStats are the statistics that a node reports about itself.
type nodeStats struct {
	Connections, Sessions, Entities int
	Calls, Failed, Pushes, Memory   uint64
	LatencyMS                       float64
	Links, Detours                  []string
	Findings                        []admin.Finding    // only if statsRequest.WithHealth is set
	Rooms                           []admin.Room       // only with WithHealth
	Settings                        map[string]string  // only with WithHealth
	MemoryCapacity                  uint64             // only with WithHealth
	IsEmpty                         bool               // only with WithHealth; the node has finished draining and has no connections
	IsNotReady                      bool               // only with WithHealth
	Degraded                        []string           // only with WithHealth
	Clock                           *admin.MemberClock // only with WithHealth
	failure                         string             // why the node did not respond
}

// collectMemberStats asks all nodes that are not dead for their statistics, concurrently.
func (s *Service) collectMemberStats(ctx context.Context, members []cluster.MemberStatus, request statsRequest) []nodeStats {
	nodes := make([]shard.NodeID, len(members))
	for i, m := range members {
		if m.State != "dead" {
			nodes[i] = m.Node
		}
	}

	stats, errs := statsQuery.askEach(ctx, s, nodes, request)
	for i, err := range errs {
		if err != nil {
			stats[i].failure = err.Error()
		}
	}
	return stats
}

// countOwnedPartitions returns how many partitions each node owns.
func countOwnedPartitions(t *shard.Table) map[shard.NodeID]int {
	count := map[shard.NodeID]int{}
	for _, node := range t.Nodes {
		if n := t.OwnedBy(node).Len(); n > 0 {
			count[node] = n
		}
	}
	return count
}

// Members implements admin.Source.
func (s *Service) Members(ctx context.Context) []admin.Member {
	table := s.router.Table()
	members := s.listMembers(table)
	owns := countOwnedPartitions(table)
	out := make([]admin.Member, len(members))
	for i, st := range s.collectMemberStats(ctx, members, statsRequest{WithHealth: true}) {
		m := members[i]
		out[i] = admin.Member{Node: m.Node.Name, Boot: strconv.FormatUint(m.Node.Boot, 16), State: m.State, Addr: m.Addr,
			Role: m.Role, Zone: m.Zone,
			RTT: float64(m.RTT.Microseconds()) / 1000, Version: m.Version, Partitions: owns[m.Node], Players: st.Sessions, Detours: st.Detours,
			Rooms: st.Rooms, Error: st.failure}
		out[i].Findings = st.Findings
		out[i].IsNotReady = st.IsNotReady
		out[i].Degraded = st.Degraded
		out[i].IsEmpty = st.IsEmpty
		out[i].Settings = st.Settings
		out[i].Clock = st.Clock
		out[i].Memory = st.Memory
		out[i].MemoryCapacity = st.MemoryCapacity
		out[i].IsAsked = m.Node == s.router.Self()
		out[i].Slow = s.cluster.Status().Slow[m.Node.Name]
		describeMembership(&out[i], table)
	}

	slices.SortFunc(out, func(a, b admin.Member) int {
		return cmp.Or(strings.Compare(a.Node, b.Node), strings.Compare(a.Boot, b.Boot))
	})
	return out
}

// largestOrLongestWaitingRooms returns the rooms of this node that admin.NotableRooms picks.
func (s *Service) largestOrLongestWaitingRooms() (rooms []admin.Room) {
	now := s.opt.Clock.Of(time.Now())
	for topic, status := range s.core.Watchlist.All {
		r := admin.Room{Topic: topic, Node: s.router.Self().Name, Members: status.Members, WaitsFor: status.WaitsFor}
		if !status.WaitingSince.IsZero() {
			r.WaitingSeconds = int(now.Sub(status.WaitingSince).Seconds())
		}
		for _, i := range status.Islands {
			r.Islands = append(r.Islands, admin.Island{Name: i.Name, Players: i.Players, DelayMS: i.Delay.Milliseconds(),
				IsConnected: i.IsConnected(now), IsCounted: i.IsCounted})
		}
		rooms = append(rooms, r)
	}
	return admin.NotableRooms(rooms)
}

// Table implements admin.Source.
func (s *Service) Table() admin.Table {
	t := s.router.Table()
	out := admin.Table{Term: t.Term, Cluster: t.Cluster.String(), Hash: fmt.Sprintf("%016x", t.Hash()), Full: t.Settled,
		Partitions: make([]admin.Partition, shard.Partitions)}
	for p := range out.Partitions {
		owner, _ := t.OwnerOf(uint16(p))
		copies, filling := copiesOf(t, uint16(p))
		out.Partitions[p] = admin.Partition{Owner: owner.Name, Copies: copies, Filling: filling, Term: t.Assignments[p].Term}
	}
	return out
}

// copiesOf returns the nodes other than the owner that have a partition's state, and those that are catching up. Neither slice is nil.
func copiesOf(t *shard.Table, p uint16) (copies, filling []string) {
	copies = []string{}
	filling = []string{}
	for _, id := range t.CopiesOf(p) {
		copies = append(copies, id.Name)
	}
	for _, id := range slices.Concat(t.NodesWithRole(shard.Filling, p), t.NodesWithRole(shard.Spare, p)) {
		filling = append(filling, id.Name)
	}
	return copies, filling
}

// Locate implements admin.Locate. Without authentication a key is taken literally, so that fault tests can locate players whose
// owner is down without a delay.
func (s *Service) Locate(ctx context.Context, q admin.LocateQuery) (admin.Location, error) {
	key := q.Key
	if text, isPlayer := envelope.PlayerOf(key); isPlayer && s.opt.Config.HasAuthentication() {
		p, err := s.resolveForDiagnosis(ctx, text)
		if err != nil {
			return admin.Location{}, err
		}
		key = envelope.PlayerPrefix + p.name
	}
	if err := validateKey(key); err != nil {
		return admin.Location{}, fmt.Errorf("%w: %w", admin.ErrInvalid, err)
	}

	t := s.router.Table()
	p := shard.PartitionOf(key)
	owner, _ := t.OwnerOf(p)
	copies, _ := copiesOf(t, p)
	return admin.Location{Partition: int(p), Owner: owner.Name, Copies: copies, Term: t.Assignments[p].Term}, nil
}

// Player implements admin.GetPlayer.
func (s *Service) Player(ctx context.Context, id string) (admin.Player, error) {
	return askOwnerOfPlayer(ctx, s, playerQuery, id)
}

// Kick implements admin.KickPlayer.
func (s *Service) Kick(ctx context.Context, id string) error {
	_, err := askOwnerOfPlayer(ctx, s, kickQuery, id)
	return err
}

func (s *Service) handleKick(_ context.Context, r playerRequest) (none, error) {
	return none{}, withRunningEntity(s, r.entityKey(), r.Player+" has no session", func(w *shard.Worker, p *player.Entity) bool {
		return p.Kick(w, "kicked by an operator")
	})
}

// CloseRoom implements admin.CloseRoom.
func (s *Service) CloseRoom(ctx context.Context, topic string) error {
	request := roomRequest{Topic: topic}
	if err := request.validate(); err != nil {
		return fmt.Errorf("%w: %w", admin.ErrInvalid, err)
	}

	_, err := closeRoomQuery.askOwner(ctx, s, request.entityKey(), request)
	return err
}

func (s *Service) handleCloseRoom(_ context.Context, r roomRequest) (none, error) {
	return none{}, withRunningEntity(s, r.entityKey(), "room "+r.Topic+" is not open", func(w *shard.Worker, e *room.Entity) bool {
		e.CloseRoom(w)
		return true
	})
}

// callTimeout is how long a node waits for its own entity. It leaves time to report the reason before the query times out.
const callTimeout = queryTimeout * 3 / 4

// callEntity calls an entity that this node owns, and waits for its reply. If that does not come, or asks for a retry, the error wraps
// admin.ErrUnavailable.
func (s *Service) callEntity(ctx context.Context, call envelope.Envelope) (part.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	replies, done := s.core.Call(call)
	defer done()

	reason := "the outcome is not known yet"
	select {
	case reply := <-replies:
		if reply.Code != protocol.CodeUnavailable && reply.Code != protocol.CodeBusy {
			return reply, nil
		}
		reason = reply.Text
	case <-ctx.Done():
	}
	return part.Reply{}, wrapUnavailable(errors.Join(errors.New(reason), s.core.Partitions.StoreFailure()))
}

// requireOK turns any rejection of callEntity into a temporary error.
func requireOK(reply part.Reply, err error) error {
	if err == nil && reply.Code != protocol.CodeOK {
		return fmt.Errorf("%w: %s", admin.ErrUnavailable, reply.Text)
	}
	return err
}

// withOwnedEntity calls f on the worker of key, with the entity or nil. It fails unless this node is the owner: another node would report
// an entity that has moved as not found.
func (s *Service) withOwnedEntity(key string, f func(*shard.Worker, shard.Entity)) error {
	isOwner := false
	err := s.workers.WithEntitySync(key, queryTimeout, func(w *shard.Worker, e shard.Entity) {
		isOwner = s.core.Partitions.Owns(shard.PartitionOf(key))
		if isOwner {
			f(w, e)
		}
	})
	if err == nil && !isOwner {
		err = errMoved
	}
	return wrapUnavailable(err)
}

// withRunningEntity is withOwnedEntity for an entity that must be running. If it is not, or f returns false, the error has notFoundText.
func withRunningEntity[E any](s *Service, key, notFoundText string, f func(*shard.Worker, E) bool) error {
	isFound := false
	err := s.withOwnedEntity(key, func(w *shard.Worker, e shard.Entity) {
		running, ok := e.(E)
		isFound = ok && f(w, running)
	})
	if err == nil && !isFound {
		return fmt.Errorf("%w: %s", admin.ErrNotFound, notFoundText)
	}
	return err
}

// wrapUnavailable marks an error, which may be nil, as temporary.
func wrapUnavailable(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", admin.ErrUnavailable, err)
}

// Stats implements admin.Source.
func (s *Service) Stats() admin.Stats {
	st := s.localStats()
	t := s.router.Table()
	members := s.listMembers(t)
	out := admin.Stats{Time: time.Now(), Node: s.router.Self().Name, Term: t.Term, Degraded: s.core.IsDegraded(), Connections: st.Connections,
		Sessions: st.Sessions, Entities: st.Entities, Calls: st.Calls, Failed: st.Failed,
		Forwarded: s.core.SentMessages(), Pushes: s.core.Relays.PushCount()}
	owns := countOwnedPartitions(t)
	for i, o := range s.collectMemberStats(s.ctx, members, statsRequest{}) {
		m := members[i]
		out.Nodes = append(out.Nodes, admin.NodeStats{Node: m.Node.Name, State: m.State, Version: m.Version,
			RTT: float64(m.RTT.Microseconds()) / 1000, Partitions: owns[m.Node],
			Connections: o.Connections, Sessions: o.Sessions, Calls: o.Calls, Pushes: o.Pushes,
			Failed: o.Failed, Memory: o.Memory, LatencyMS: o.LatencyMS, Links: append([]string{}, o.Links...), Error: o.failure})
	}
	return out
}

func (s *Service) handleStats(_ context.Context, r statsRequest) (nodeStats, error) {
	stats := s.localStats()
	if r.WithHealth {
		isReady, reasons, degraded := s.Ready()
		stats.IsNotReady = !isReady
		stats.Degraded = degraded
		stats.Findings = s.diagnoseThisNode(reasons)
		stats.Rooms = s.largestOrLongestWaitingRooms()
		stats.Settings = s.opt.Settings()
		stats.Clock = s.describeClock()
		stats.MemoryCapacity = s.opt.Memory.Limit()
		stats.IsEmpty = s.opt.Draining() && s.cluster.IsDrainComplete() && stats.Connections == 0
	}
	return stats, nil
}

// listMeshPeers returns the names of the nodes that this node has a link to, and describes the links that are routed through another node.
func (s *Service) listMeshPeers() (peerNames, indirectRoutes []string) {
	for _, m := range s.cluster.Members() {
		if m.Node != s.router.Self() && (m.State == "alive" || m.State == "draining") {
			peerNames = append(peerNames, m.Node.Name)
		}
		if m.Via != "" {
			indirectRoutes = append(indirectRoutes, m.Node.Name+" via "+m.Via)
		}
	}
	return peerNames, indirectRoutes
}

func (s *Service) localStats() nodeStats {
	entities, _ := s.workers.Entities()
	links, detours := s.listMeshPeers()
	return nodeStats{Connections: s.listener.Count(), Sessions: int(s.core.Players.Metrics.Live()), Entities: entities,
		Calls: s.core.Players.Metrics.Count(), Failed: s.core.Players.Metrics.Failures(), Pushes: s.core.Relays.PushCount(),
		Memory:    s.opt.Memory.Used(),
		LatencyMS: float64(s.latencyProbes.workerLatencyP99().Microseconds()) / 1000, Links: links, Detours: detours}
}

func (s *Service) handlePlayerSessionQuery(ctx context.Context, r playerRequest) (admin.Player, error) {
	out := admin.Player{Player: r.Player, Owner: s.router.Self().Name, Topics: []string{}, Refs: []uint64{}}
	t := s.router.Table()
	out.Copies, _ = copiesOf(t, shard.PartitionOf(r.entityKey()))

	err := withRunningEntity(s, r.entityKey(), "player "+r.Player+" is not known", func(w *shard.Worker, p *player.Entity) bool {
		st := p.Status()
		out.Gateway = st.Gateway
		out.Session = st.Session
		out.Mailbox = w.MailboxLen()
		out.Topics = append(out.Topics, st.Topics...)
		out.Commands = st.Commands
		out.Refs = append(out.Refs, st.Refs...)
		return true
	})
	if errors.Is(err, admin.ErrNotFound) {
		if stored, readErr := s.handlePlayerSummary(ctx, r); readErr != nil || stored.Presence != player.Unknown {
			return out, readErr
		}
	}
	if err != nil { // after a timeout the worker may still write to the variable out
		return admin.Player{}, err
	}
	return out, nil
}

// degradedReasons returns the reasons why the node is degraded, for operators.
func (s *Service) degradedReasons() (why []string) {
	t := s.router.Table()
	for _, m := range t.Missing {
		why = append(why, "node "+m.ID.Name+" is missing")
	}
	for _, m := range t.Members {
		if m.IsAiling {
			why = append(why, "node "+m.Node.Name+" is unhealthy")
		}
	}

	why = append(why, s.core.StoreWriter.Problems()...)
	if lone := countLonePartitions(t); lone > 0 && s.cluster.StoreKind() == store.InFiles {
		why = append(why, fmt.Sprintf("durable calls wait for a second disk in %d of %d partitions", lone, shard.Partitions))
	}
	if len(why) == 0 && s.core.IsDegraded() {
		why = append(why, whyCopiesAreMissing(t))
	}
	return why
}

// whyCopiesAreMissing explains a degraded cluster whose members are all up and healthy.
func whyCopiesAreMissing(t *shard.Table) string {
	if t.HasTooFewNodes() {
		return tooFewNodes
	}
	return "some copies have not caught up yet"
}

// countLonePartitions counts the partitions of the whole cluster that have an owner, but too few holders for a durable change.
func countLonePartitions(t *shard.Table) (count int) {
	for p := range t.Assignments {
		if t.Owner[p] != shard.None && !t.Assignments[p].CanAcknowledge() && !t.IsCutOff {
			count++
		}
	}
	return count
}

// Recovery implements admin.GetRecovery.
func (s *Service) Recovery(context.Context, admin.None) (admin.Recovery, error) {
	r, err := s.cluster.Recovery()
	if err != nil {
		return admin.Recovery{}, fmt.Errorf("%w: %w", admin.ErrConflict, err)
	}

	loss := "changes that only the nodes which are given up have acknowledged"
	switch {
	case r.Store == store.InDatabase:
		loss = "the last second of changes that are not durable; the database has the rest"
	case r.Orphans > 0:
		loss = fmt.Sprintf("%d of %d partitions, which go back to an older state or begin empty; and %s", r.Orphans, shard.Partitions, loss)
	}
	return admin.Recovery{Staying: r.Staying, GivenUp: append([]string{}, r.GivenUp...), Orphans: r.Orphans, Loss: loss}, nil
}

// Recover implements admin.Recover.
func (s *Service) Recover(context.Context, admin.None) error {
	if err := s.cluster.Recover(); err != nil {
		return fmt.Errorf("%w: %w", admin.ErrConflict, err)
	}
	return nil
}
