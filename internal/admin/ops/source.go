package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"gamed/internal/admin"
	"gamed/internal/cluster"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/wait"
	"gamed/protocol"
)

// queryTimeout is how long a node may take to answer a question.
const queryTimeout = 2 * time.Second

// Live implements admin.Source.
func (s *Service) Live() bool { return !s.watched.exhausted.Load() || !s.watched.emptied.Load() }

// Ready implements admin.Source.
func (s *Service) Ready() (ok bool, reasons, degraded []string) {
	ok, reasons = s.opt.Ready()
	return ok, reasons, s.degradedWhy()
}

// nodeStats are the numbers that a node reports about itself.
type nodeStats struct {
	Connections, Sessions, Entities int
	Calls, Failed, Pushes, Memory   uint64
	LatencyMS                       float64
	Links, Detours                  []string
	Findings                        []admin.Finding // only if the detail "health" was asked for
	Rooms                           []admin.Room    // the same
	failure                         string          // why the node did not answer
}

// askEach asks the nodes at the same time, and returns their answers in the same order. failed makes the answer of one that gave none.
// A node without a name is left out.
func askEach[T any](ctx context.Context, s *Service, nodes []shard.NodeID, what, arg string, failed func(node string, err error) T) []T {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	out := make([]T, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		if node.Name == "" {
			continue
		}
		wg.Go(func() {
			if err := s.peers.ask(ctx, node, what, arg, &out[i]); err != nil {
				out[i] = failed(node.Name, err)
			}
		})
	}

	wg.Wait()
	return out
}

// askAll asks all nodes that are not dead for their numbers, at the same time.
func (s *Service) askAll(ctx context.Context, members []cluster.Member, detail string) []nodeStats {
	nodes := make([]shard.NodeID, len(members))
	for i, m := range members {
		if m.State != "dead" {
			nodes[i] = m.Node
		}
	}
	return askEach(ctx, s, nodes, "stats", detail, func(_ string, err error) nodeStats { return nodeStats{failure: err.Error()} })
}

// partitions returns how many partitions each node owns.
func partitions(t *shard.Table) map[shard.NodeID]int {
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
	members := s.cluster.Members()
	owns := partitions(s.router.Table())
	out := make([]admin.Member, len(members))
	for i, st := range s.askAll(ctx, members, "health") {
		m := members[i]
		out[i] = admin.Member{Node: m.Node.Name, Boot: strconv.FormatUint(m.Node.Boot, 16), State: m.State, Addr: m.Addr,
			Role: m.Role, Zone: m.Zone,
			RTT: float64(m.RTT.Microseconds()) / 1000, Version: m.Version, Partitions: owns[m.Node], Players: st.Sessions, Detours: st.Detours,
			Rooms: st.Rooms, Error: st.failure}
		out[i].Findings = st.Findings
		if m.Node == s.router.Self() { // the verdict looks at this node's readiness and limits directly
			out[i].Findings = append(admin.JudgeNode(nil, s.core.StoreWriter.Problems(), nil), s.ownFindings()...)
		}
	}

	slices.SortFunc(out, func(a, b admin.Member) int {
		return cmp.Or(strings.Compare(a.Node, b.Node), strings.Compare(a.Boot, b.Boot))
	})
	return out
}

// rooms returns the notable rooms of this node.
func (s *Service) rooms() (rooms []admin.Room) {
	for topic, status := range s.core.Watchlist.All {
		r := admin.Room{Topic: topic, Node: s.router.Self().Name, Members: status.Members, WaitsFor: status.WaitsFor}
		if !status.WaitingSince.IsZero() {
			r.WaitingSeconds = int(time.Since(status.WaitingSince).Seconds())
		}
		for _, i := range status.Islands {
			r.Islands = append(r.Islands, admin.Island{Name: i.Name, Players: i.Players, DelayMS: i.Delay.Milliseconds(),
				IsConnected: i.IsConnected(time.Now()), IsCounted: i.IsCounted})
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

// copiesOf returns the nodes beside the owner that have a partition's state, and those that are receiving it. Neither slice is nil.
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

// Locate implements admin.Source.
func (s *Service) Locate(key string) (admin.Location, error) {
	kind, id, ok := strings.Cut(key, "/")
	if !ok || (kind == "player" && !protocol.ValidPlayer(id)) || (kind != "player" && !protocol.ValidTopic(kind+":"+id)) {
		return admin.Location{}, fmt.Errorf("%w: key %q: want player/NAME or GAME/ID", admin.ErrInvalid, key)
	}
	t := s.router.Table()
	p := shard.PartitionOf(key)
	owner, _ := t.OwnerOf(p)
	copies, _ := copiesOf(t, p)
	return admin.Location{Partition: int(p), Owner: owner.Name, Copies: copies, Term: t.Assignments[p].Term}, nil
}

// Players implements admin.Source. The cursor is the name of the last player shown.
func (s *Service) Players(ctx context.Context, cursor string, limit int) (admin.PlayersPage, error) {
	if cursor != "" && !protocol.ValidPlayer(cursor) {
		return admin.PlayersPage{}, fmt.Errorf("%w: cursor", admin.ErrInvalid)
	}

	arg := strconv.Itoa(limit) + " " + cursor
	pages := askEach(ctx, s, s.router.Table().Nodes, "players", arg, func(node string, err error) admin.PlayersPage {
		return admin.PlayersPage{Errors: []string{node + ": " + err.Error()}}
	})
	out := admin.PlayersPage{Players: []admin.PlayerRow{}}
	for _, p := range pages {
		out.Players = append(out.Players, p.Players...)
		out.Errors = append(out.Errors, p.Errors...)
	}

	slices.SortFunc(out.Players, func(a, b admin.PlayerRow) int { return strings.Compare(a.Player, b.Player) })
	if len(out.Players) > limit {
		out.Players = out.Players[:limit]
		out.Cursor = out.Players[limit-1].Player
	}
	return out, nil
}

// Player implements admin.Source.
func (s *Service) Player(ctx context.Context, id string) (out admin.Player, err error) {
	err = s.onOwner(ctx, envelope.PlayerPrefix+id, "player", id, &out)
	return out, err
}

// Kick implements admin.Source.
func (s *Service) Kick(ctx context.Context, id string) error {
	return s.onOwner(ctx, envelope.PlayerPrefix+id, "kick", id, nil)
}

// CloseRoom implements admin.Source.
func (s *Service) CloseRoom(ctx context.Context, topic string) error {
	if !protocol.ValidTopic(topic) {
		return fmt.Errorf("%w: topic %q", admin.ErrInvalid, topic)
	}
	return s.onOwner(ctx, envelope.RoomKey(topic), "close", topic, nil)
}

// Drain implements admin.Source.
func (s *Service) Drain(ctx context.Context, node string) error {
	return s.askNamed(ctx, node, "drain", nil)
}

// askNamed sends a question to the live node of this name.
func (s *Service) askNamed(ctx context.Context, node, what string, out any) error {
	nodes, err := s.living(node)
	if err != nil {
		return err
	}
	return s.peers.ask(ctx, nodes[0], what, "", out)
}

// onOwner sends a question to the node that owns key. While the answer is "unavailable", it asks again until ctx ends, because the
// partition may be getting a new owner. So it must do no harm to ask a question twice.
func (s *Service) onOwner(ctx context.Context, key, what, arg string, out any) error {
	if _, err := s.Locate(key); err != nil {
		return err
	}

	for reason := error(nil); ; {
		err := fmt.Errorf("%w: nobody owns the partition", admin.ErrUnavailable)
		if owner, ok := s.router.Table().OwnerOf(shard.PartitionOf(key)); ok {
			asking, stop := context.WithTimeout(ctx, queryTimeout+queryTimeout/8) // the owner's reason for a timeout must still arrive
			err = s.peers.ask(asking, owner, what, arg, out)
			stop()
		}
		if !errors.Is(err, admin.ErrUnavailable) {
			return err
		}
		if ctx.Err() == nil || reason == nil {
			reason = err
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return reason
		}
	}
}

// onEntity calls f on the worker of key, with the entity or nil. It fails unless this node is the owner: another node would report an
// entity that has moved as not found.
func (s *Service) onEntity(key string, f func(*shard.Worker, shard.Entity)) error {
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
	return unavailable(err)
}

// onRunning is onEntity for an entity that must be running. If it is not, or f returns false, the error has the text missing.
func onRunning[E any](s *Service, key, missing string, f func(*shard.Worker, E) bool) error {
	isFound := false
	err := s.onEntity(key, func(w *shard.Worker, e shard.Entity) {
		running, ok := e.(E)
		isFound = ok && f(w, running)
	})
	if err == nil && !isFound {
		return fmt.Errorf("%w: %s", admin.ErrNotFound, missing)
	}
	return err
}

// unavailable marks an error, which may be nil, as one that can pass.
func unavailable(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", admin.ErrUnavailable, err)
}

// Stats implements admin.Source.
func (s *Service) Stats() admin.Stats {
	st := s.stats()
	t := s.router.Table()
	members := s.cluster.Members()
	out := admin.Stats{Time: time.Now(), Node: s.router.Self().Name, Term: t.Term, Degraded: s.core.IsDegraded(), Connections: st.Connections,
		Sessions: st.Sessions, Entities: st.Entities, Calls: st.Calls, Failed: st.Failed,
		Forwarded: s.core.SentMessages(), Pushes: s.core.Relays.PushCount()}
	owns := partitions(t)
	for i, o := range s.askAll(s.ctx, members, "") {
		m := members[i]
		out.Nodes = append(out.Nodes, admin.NodeStats{Node: m.Node.Name, State: m.State, Version: m.Version,
			RTT: float64(m.RTT.Microseconds()) / 1000, Partitions: owns[m.Node],
			Connections: o.Connections, Sessions: o.Sessions, Calls: o.Calls, Pushes: o.Pushes,
			Failed: o.Failed, Memory: o.Memory, LatencyMS: o.LatencyMS, Links: append([]string{}, o.Links...), Error: o.failure})
	}
	return out
}

// query answers a question about this node. It may come from this node itself or from another one.
func (s *Service) query(ctx context.Context, what, arg string) (any, error) {
	switch what {
	case "ping":
		return nil, nil
	case "debug":
		return s.debug()
	case "stats":
		st := s.stats()
		if arg == "health" {
			st.Findings, st.Rooms = s.findings(), s.rooms()
		}
		return st, nil
	case "players":
		return s.playersPage(arg)
	case "player":
		return s.playerDetails(arg)
	case "supervision":
		return s.supervision(), nil
	case "deadletters":
		return s.deadLetters(arg)
	case "letter-retry", "letter-drop":
		return nil, s.endLetter(arg, what == "letter-retry")
	case "drain":
		s.drain(func() {})
		return nil, nil
	case "backup-hold", "backup-start", "backup-read", "backup-end":
		return s.backupStep(ctx, what, arg)
	case "state":
		return s.readPlayer(ctx, arg)
	case "room-state":
		return s.readRoom(ctx, arg)
	case "deliver":
		return s.deliver(ctx, arg)
	case "erase":
		return nil, s.erase(ctx, arg)
	case "kick":
		return nil, onRunning(s, envelope.PlayerPrefix+arg, arg+" has no session", func(w *shard.Worker, p *player.Entity) bool {
			return p.Kick(w, "kicked by an operator")
		})
	case "close":
		return nil, onRunning(s, envelope.RoomKey(arg), "room "+arg+" is not open", func(w *shard.Worker, h *room.Entity) bool {
			h.CloseRoom(w)
			return true
		})
	}
	return nil, fmt.Errorf("%w: this node does not know the question %q", admin.ErrInvalid, what)
}

// linkedTo returns the names of the nodes that this node has a link to, and describes the links that take a detour.
func (s *Service) linkedTo() (links, detours []string) {
	for _, m := range s.cluster.Members() {
		if m.Node != s.router.Self() && (m.State == "alive" || m.State == "draining") {
			links = append(links, m.Node.Name)
		}
		if m.Via != "" {
			detours = append(detours, m.Node.Name+" via "+m.Via)
		}
	}
	return links, detours
}

func (s *Service) stats() nodeStats {
	entities, _ := s.workers.Entities()
	links, detours := s.linkedTo()
	return nodeStats{Connections: s.listener.Count(), Sessions: int(s.core.Players.Metrics.Live()), Entities: entities,
		Calls: s.core.Players.Metrics.Count(), Failed: s.core.Players.Metrics.Failures(), Pushes: s.core.Relays.PushCount(),
		Memory:    s.opt.Memory.Used(),
		LatencyMS: float64(s.probes.slowest().Microseconds()) / 1000, Links: links, Detours: detours}
}

// playersPage answers the query "players". arg is the limit and, after a space, the cursor. A blocked worker does not answer, so its
// players are missing in the list.
func (s *Service) playersPage(arg string) (admin.PlayersPage, error) {
	first, cursor, _ := strings.Cut(arg, " ")
	limit, err := strconv.Atoi(first)
	if err != nil || limit < 1 {
		return admin.PlayersPage{}, fmt.Errorf("%w: limit", admin.ErrInvalid)
	}

	var mu sync.Mutex // guards rows
	rows := []admin.PlayerRow{}
	blocked := make(chan int, 1)
	s.workers.EachUnlessStuck(func(w *shard.Worker) {
		var mine []admin.PlayerRow
		w.EachEntity(func(_ string, e shard.Entity) bool {
			p, ok := e.(*player.Entity)
			if !ok || p.Name() <= cursor {
				return true
			}
			if st := p.Status(); st.Live {
				mine = append(mine, admin.PlayerRow{Player: p.Name(), Owner: s.router.Self().Name, Gateway: st.Gateway, Topics: len(st.Topics)})
			}
			return true
		})
		mu.Lock()
		rows = append(rows, mine...)
		mu.Unlock()
	}, func(workers []*shard.Worker) {
		select {
		case blocked <- len(workers):
		default: // it is called again for each worker that goes on
		}
	})

	var missing []string
	select {
	case n := <-blocked:
		if n > 0 {
			missing = []string{fmt.Sprintf("%s: the players of %d blocked workers are not shown", s.router.Self().Name, n)}
		}
	case <-time.After(queryTimeout):
		return admin.PlayersPage{}, fmt.Errorf("%w: a worker does not answer", admin.ErrUnavailable)
	}

	mu.Lock() // a worker that was blocked may continue and write rows at any moment
	defer mu.Unlock()

	rows = slices.Clone(rows)
	slices.SortFunc(rows, func(a, b admin.PlayerRow) int { return strings.Compare(a.Player, b.Player) })
	return admin.PlayersPage{Players: rows[:min(len(rows), limit+1)], Errors: missing}, nil
}

// playerDetails answers the query "player".
func (s *Service) playerDetails(name string) (*admin.Player, error) {
	out := admin.Player{Player: name, Owner: s.router.Self().Name, Topics: []string{}, Refs: []uint64{}}
	t := s.router.Table()
	out.Copies, _ = copiesOf(t, shard.PartitionOf(envelope.PlayerPrefix+name))

	err := onRunning(s, envelope.PlayerPrefix+name, "player "+name+" is not in memory", func(w *shard.Worker, p *player.Entity) bool {
		st := p.Status()
		out.Gateway = st.Gateway
		out.Session = st.Session
		out.Mailbox = w.MailboxLen()
		out.Topics = append(out.Topics, st.Topics...)
		out.Commands = st.Commands
		out.Refs = append(out.Refs, st.Refs...)
		return true
	})
	return &out, err
}

// degradedWhy returns the reasons why the node is degraded, for operators.
func (s *Service) degradedWhy() (why []string) {
	t := s.router.Table()
	for _, m := range t.Missing {
		why = append(why, "node "+m.ID.Name+" is missing")
	}

	why = append(why, s.core.StoreWriter.Problems()...)
	if len(why) == 0 && s.core.IsDegraded() {
		why = append(why, "the cluster has too few nodes for --copies")
		if !t.IsDegraded() {
			why[0] = "some copies do not have everything yet"
		}
	}
	return why
}

// Forget implements admin.Source.
func (s *Service) Forget(ctx context.Context, node string) error {
	err := s.cluster.Forget(ctx, node)
	switch {
	case errors.Is(err, cluster.ErrUnknown):
		return fmt.Errorf("%w: %w", admin.ErrNotFound, err)
	case errors.Is(err, cluster.ErrLive):
		return fmt.Errorf("%w: %w", admin.ErrConflict, err)
	}
	return unavailable(err)
}

// Recovery implements admin.Source.
func (s *Service) Recovery() (admin.Recovery, error) {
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

// Recover implements admin.Source.
func (s *Service) Recover(context.Context, string) error {
	if err := s.cluster.Recover(); err != nil {
		return fmt.Errorf("%w: %w", admin.ErrConflict, err)
	}
	return nil
}
