package sim

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/entity/audit"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/wire"
	"gamed/protocol"
)

// agreementTime is the time within which the four views of the connections agree in a quiet, healthy cluster.
const agreementTime = 15 * time.Second

// A claim is that a socket is open and, if topic is set, gets that room.
type claim struct {
	gateway envelope.NodeID
	conn    uint64
	topic   string
}

// connectionViews lists, for each claim, the components that make it.
func (w *world) connectionViews() map[claim][]string {
	views := map[claim][]string{}
	add := func(view string, c claim) { views[c] = append(views[c], view) }
	for _, k := range w.conns {
		if k.welcome != nil && !k.closed.Load() && !k.node.dead {
			add("gateway", claim{gateway: k.node.id, conn: k.id})
		}
	}

	for _, n := range w.slots {
		n.core.Relays.EachTopic(func(topic string, conns iter.Seq[uint64]) {
			for conn := range conns {
				add("relay", claim{gateway: n.id, conn: conn, topic: topic})
			}
		})
		n.core.Workers.Each(func(worker *shard.Worker) {
			worker.EachEntity(func(key string, e shard.Entity) bool {
				eachClaim(key, e, add)
				return true
			})
		}, nil)
	}

	pending := len(w.slots) * 2
	for _, n := range w.slots {
		n.core.Relays.AfterQueued(func() { pending-- })
		n.core.Workers.Each(func(*shard.Worker) {}, func() { pending-- })
	}
	w.scheduler.runUntilIdle()
	w.run(time.Minute*time.Duration(min(pending, 1)), func() bool { return pending == 0 })
	return views
}

func eachClaim(key string, e shard.Entity, add func(view string, c claim)) {
	switch e := e.(type) {
	case *player.Entity:
		if gateway, conn, topics := e.Socket(); conn != 0 {
			add("player", claim{gateway: gateway, conn: conn})
			for _, topic := range topics {
				add("player", claim{gateway: gateway, conn: conn, topic: topic})
			}
		}
	case *room.Entity:
		e.EachSocket(0, 1<<30, func(gateway envelope.NodeID, conn uint64) {
			add("room", claim{gateway: gateway, conn: conn, topic: envelope.TopicOf(key)})
		})
	}
}

// checkConnections checks that gateway and player agree on each socket, and that relay, player and room agree on each of its rooms.
func (w *world) checkConnections() {
	w.hasAudit = true
	w.awaitEach(agreementTime, func() (wrong []string) {
		for c, views := range w.connectionViews() {
			if c.topic == "" && len(views) != 2 || c.topic != "" && len(views) != 3 {
				wrong = append(wrong, fmt.Sprintf("connections: the views differ on socket %d of %s and the topic %q", c.conn, c.gateway.Name, c.topic))
			}
		}
		slices.Sort(wrong)
		return wrong
	})
}

// den is a room that tracks its members' connections.
type den struct {
	Online map[string]bool // by member
}

type whom struct{ Player string }

var denGame = game.Game{Name: "den", Room: game.RoomOf(
	game.OnJoin(func(d *den, c *game.RoomContext, _ game.None) error {
		if d.Online == nil {
			d.Online = map[string]bool{}
		}
		if _, isMember := d.Online[c.Player()]; !isMember {
			d.Online[c.Player()] = true
		}
		return nil
	}),
	game.OnLeave(func(d *den, c *game.RoomContext) { delete(d.Online, c.Player()) }),
	game.OnConnection(func(d *den, c *game.RoomContext, isConnected bool) {
		if strings.HasPrefix(c.Player(), "cursed") {
			panic("a bug in OnConnection")
		}
		d.Online[c.Player()] = isConnected
	}),
	game.On("remove", func(d *den, c *game.RoomContext, in whom) (game.None, error) {
		delete(d.Online, in.Player)
		c.Remove(in.Player)
		return game.None{}, nil
	}, game.Anyone),
	game.On("say", func(d *den, c *game.RoomContext, _ game.None) (den, error) {
		c.Broadcast("said", game.None{})
		return *d, nil
	}, game.Anyone))}

// listener is a member of a den who acts once, and then only listens. A further call or resume would repair most faults.
type listener struct {
	*phone
	isMember bool // as far as its client knows
	heard    int
}

func (w *world) addListener(name, topic string, gateway *node) *listener {
	l := &listener{phone: w.addPhone(name, topic, 0)}
	l.onWelcome = func(welcome wire.Welcome) {
		l.isMember = slices.ContainsFunc(welcome.Missed, func(m wire.Missed) bool { return m.Topic == topic })
	}
	l.onPush = func(push wire.Push) {
		switch string(push.Event) {
		case protocol.EventEnded:
			l.isMember = false
		case "said":
			l.heard++
		}
	}
	if gateway.acceptsPlayers() {
		l.connect(gateway)
	}
	return l
}

// addListeningMembers adds a member who only listens for each pair of gateway and room's owner.
func (w *world) addListeningMembers() {
	for _, gateway := range w.slots {
		for _, owner := range w.slots {
			w.addListener(fmt.Sprint("member", gateway.slot, owner.slot), w.denOwnedBy(owner), gateway).change("join")
		}
	}
}

func (w *world) denOwnedBy(owner *node) string {
	for i := 0; ; i++ {
		if topic := fmt.Sprint("den:", i); w.ownerOf(envelope.RoomKey(topic)) == owner || i == 100 {
			return topic
		}
	}
}

// change joins or leaves.
func (l *listener) change(event string) {
	l.call(event, nil, func(code protocol.Code, _ part.Payload) { l.isMember = event == "join" && code == protocol.CodeOK })
}

// abandonSocket makes the phone connect again, and leaves its socket open, as a second tab does.
func (l *listener) abandonSocket() {
	k := l.conn
	l.conn, l.up, l.down = nil, nil, nil
	l.w.actors = append(l.w.actors, func() {
		if k != nil && k.closed.Load() {
			k.hangUp()
			k = nil
		}
	})
}

func (w *world) kick(name string) {
	key := envelope.PlayerPrefix + name
	for _, n := range w.slots {
		if n.runs() && n.core.Router.Owns(shard.PartitionOf(key)) {
			_ = n.core.Workers.WithEntity(key, func(worker *shard.Worker, e shard.Entity) {
				if p, ok := e.(*player.Entity); ok {
					p.Kick(worker, "bye")
				}
			})
		}
	}
}

// expectAgreement ends the faults, and then looks only at what clients and games see. Newcomers join each room on each node, so that a
// broadcast reaches every relay.
func (w *world) expectAgreement(listeners ...*listener) {
	w.drops, w.rejects = nil, nil
	w.do("mend")
	w.settle()
	w.run(agreementTime, nil)

	speakers := map[string]*phone{}
	var newcomers []*phone
	for _, l := range listeners {
		l.heard = 0
		if speakers[l.topic] != nil {
			continue
		}
		for _, n := range w.slots {
			speakers[l.topic] = w.addListener(fmt.Sprint("new", len(newcomers)), l.topic, n).phone
			newcomers = append(newcomers, speakers[l.topic])
		}
	}
	w.callAll("join", nil, newcomers...)

	dens := map[string]den{}
	for _, topic := range slices.Sorted(maps.Keys(speakers)) {
		var d den
		_ = game.Payload(w.callAll("say", nil, speakers[topic])[0]).Decode(&d) // otherwise nobody is a member, which fails below
		dens[topic] = d
	}
	w.run(time.Second, nil)

	for _, l := range listeners {
		isOnline, isMember := dens[l.topic].Online[l.name]
		switch isConnected := l.conn != nil; {
		case isConnected && l.isMember && l.heard == 0:
			w.fail("connections: %s does not get its room", l.name)
		case !isMember && l.heard > 0:
			w.fail("connections: %s gets a room of which it is no member", l.name)
		case isMember && !isConnected && isOnline, isMember && isConnected && l.isMember && !isOnline:
			w.fail("connections: the game has %s as connected = %v", l.name, isOnline)
		}
	}
}

// denScene has a member whose gateway, owner and room are three nodes.
type denScene struct {
	ann                      *listener
	host                     *phone
	gateway, owner, roomNode *node
}

func (w *world) startDen(nodes, copies int) denScene {
	w.hasAudit = true
	w.setBound(shard.WalkSlice, shard.WalkSlice.Min)
	w.buildCluster(nodes, copies, true, "memory")
	w.awaitFullMesh()
	key := envelope.RoomKey("den:0")
	s := denScene{roomNode: w.ownerOf(key)}
	others := slices.DeleteFunc(w.nodesExcept(s.roomNode), func(n *node) bool { return nodes > 3 && n == w.copyOf(key) })
	s.gateway, s.owner = others[0], others[1]
	s.ann = w.addListener(w.nameOwnedBy("ann", s.owner), "den:0", s.gateway)
	s.host = w.addListener(w.nameOwnedBy("host", s.gateway), "den:0", s.gateway).phone
	s.ann.change("join")
	w.run(12*time.Second, nil) // the checks that follow a cluster's first tables are over
	return s
}

func (w *world) copyOf(key string) *node {
	return w.slots[w.slots[0].machine.Table().CopiesOf(shard.PartitionOf(key))[0].Name[1]-'1']
}

func isKind(kinds ...envelope.Kind) func(*envelope.Envelope) bool {
	return func(e *envelope.Envelope) bool { return slices.Contains(kinds, e.Kind) }
}

func isGoaway(e *envelope.Envelope) bool {
	return e.Kind == envelope.Out && e.Flags.Has(envelope.FlagClose) && len(e.Payload) > 0
}

// No message of the fast path looks for these gaps.
func TestSimAudit_RepairsGap(t *testing.T) {
	for name, makeGap := range map[string]func(w *world) *listener{
		"both holders of the room die": func(w *world) *listener {
			s := w.startDen(5, 1)
			w.copyOf(envelope.RoomKey("den:0")).kill(false)
			s.roomNode.kill(false)
			return s.ann
		},
		"the last Detach stays with the old owner": func(w *world) *listener {
			s := w.startDen(3, 0)
			w.rejects = isKind(envelope.Detach)
			w.callAll("remove", whom{Player: s.ann.name}, s.host)
			s.roomNode.cordon(true)
			w.run(5*time.Second, nil)
			return s.ann
		},
		"Dropped dies with its sender": func(w *world) *listener {
			s := w.startDen(3, 0)
			w.drops = isKind(envelope.Dropped)
			s.ann.leave(false)
			w.run(200*time.Millisecond, nil)
			s.owner.kill(false)
			return s.ann
		},
		"Dropped names a socket that the room does not know": func(w *world) *listener {
			s := w.startDen(3, 0)
			w.rejects = isKind(envelope.Resume)
			s.ann.abandonSocket()
			s.ann.connect(s.owner)
			w.run(100*time.Millisecond, nil)
			s.ann.leave(false)
			return s.ann
		},
		"GOAWAY meets a full queue": func(w *world) *listener {
			s := w.startDen(3, 0)
			w.rejects = isGoaway
			w.kick(s.ann.name)
			return s.ann
		},
		"Gone is lost for minutes": func(w *world) *listener {
			s := w.startDen(3, 0)
			w.drops = isKind(envelope.Gone)
			s.ann.leave(false)
			w.run(130*time.Second, nil)
			return s.ann
		},
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				ann := makeGap(w)
				w.run(200*time.Millisecond, nil)
				w.expectAgreement(ann)
			})
		})
	}
}

// The game removes Ann, and the news never reaches her entity. Room and relay agree, so only her entity's topics differ from her socket's.
func TestSimAudit_ComparesTopics(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		s := w.startDen(3, 0)
		socket := s.ann.conn
		w.drops = isKind(envelope.Removed)
		w.callAll("remove", whom{Player: s.ann.name}, s.host)
		w.expect(agreementTime, "the end of a socket that does not get its session's room", socket.closed.Load)
		w.expectAgreement(s.ann)
	})
}

// The room's reply to a resume overtakes the news that the game has removed Ann. So her entity thinks that the room has lost her.
func TestSimRemoval_EndsRejoin(t *testing.T) {
	for name, moves := range map[string]bool{"on the same owner": false, "after a move": true} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				s := w.startDen(3, 0)
				isRejoining := false
				w.drops = func(e *envelope.Envelope) bool {
					isRejoining = isRejoining || membership.IsStateRequest(e)
					return membership.IsStateRequest(e) || e.Kind == envelope.Removed && (moves || !isRejoining)
				}
				w.callAll("remove", whom{Player: s.ann.name}, s.host)
				s.ann.abandonSocket()
				s.ann.connect(s.gateway)
				w.expect(time.Second, "the join in Ann's name", func() bool { return isRejoining })
				if moves {
					s.owner.cordon(true)
				}
				w.run(3*time.Second, nil)

				w.expectAgreement(s.ann)
				if s.ann.isMember || s.ann.heard > 0 {
					w.fail("Ann is a member again, although the game has removed her")
				}
			})
		})
	}
}

// Ann's player moves between WELCOME and her state. She must get it from the new owner, and not only after a timeout has closed her socket.
func TestSimState_SurvivesMove(t *testing.T) {
	for name, isLost := range map[string]func(*envelope.Envelope) bool{
		"the request is lost": membership.IsStateRequest,
		"the reply is lost":   func(e *envelope.Envelope) bool { return e.Kind == envelope.Reply && e.Flags.Has(envelope.FlagState) },
		"the state is lost":   func(e *envelope.Envelope) bool { return e.Kind == envelope.Out && e.Flags.Has(envelope.FlagState) },
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				s := w.startDen(3, 0)
				hasState := false
				s.ann.onPush = func(push wire.Push) { hasState = hasState || string(push.Event) == "state" }
				w.drops = isLost
				s.ann.disconnect(0)
				delete(s.ann.offsets, s.ann.topic)
				s.ann.connect(s.gateway)
				socket := s.ann.conn
				w.expectNever(300*time.Millisecond, "the scenario has not lost the state", func() bool { return hasState })

				w.drops = nil
				s.owner.cordon(true)
				w.expect(2*time.Second, "the state on the same socket", func() bool { return hasState && s.ann.conn == socket })
			})
		})
	}
}

// The reports of one node are lost. That is stuck work, and must not stop the repairs between the other two.
func TestSimAudit_DoesNotWaitForOtherOwners(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		s := w.startDen(3, 0)
		silent := w.slots[0].machine.Table().OwnedBy(s.roomNode.id)
		w.drops = func(e *envelope.Envelope) (isDropped bool) {
			if e.Kind == envelope.AuditReport {
				envelope.Open(e, func(r *audit.Report) { isDropped = r.Partitions == silent })
			}
			return isDropped
		}
		k := s.ann.conn
		w.rejects = isGoaway
		w.kick(s.ann.name)
		w.run(100*time.Millisecond, nil)
		w.rejects = nil
		if !w.run(agreementTime, k.closed.Load) {
			w.fail("the socket of a kicked player is still open")
		}

		if !w.run(2*time.Minute, func() bool { return len(w.stuckKinds()) > 0 }) || w.stuckKinds()[0] != "audit" {
			w.fail("stuck work = %v, want the audit", w.stuckKinds())
		}
		w.drops = nil
		if !w.run(time.Minute, func() bool { return len(w.stuckKinds()) == 0 }) {
			w.fail("stuck work a minute after the reports arrive again = %v, want none", w.stuckKinds())
		}
	})
}

// Sockets are not durable, so their repair must not wait for the store.
func TestSimAudit_RepairsWhileStoreIsDown(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.hasAudit = true
		w.buildCluster(3, 0, true, "database")
		w.awaitFullMesh()
		ann := w.addListener("ann", "den:0", w.slots[0])
		host := w.addListener("host", "den:0", w.slots[1])
		w.callAll("join", nil, ann.phone, host.phone)
		w.run(12*time.Second, nil) // the checks that follow a cluster's first tables are over

		w.do("store-down 1")
		w.drops = isKind(envelope.Dropped, envelope.Gone)
		ann.leave(false)
		w.run(time.Second, nil)
		w.drops = nil
		w.run(agreementTime, nil)

		var d den
		if err := game.Payload(w.callAll("say", nil, host.phone)[0]).Decode(&d); err != nil || d.Online["ann"] || !d.Online["host"] {
			w.fail("the game has %v as connected, want only the host: %v", d.Online, err)
		}
	})
}

// Members join, leave and are removed without a pause, over slow links. Nothing fails, so no socket may be closed.
func TestSimAudit_ChurnClosesNoSocket(t *testing.T) {
	const checks = 4
	seeds(t, 1, 20, func(w *world) {
		w.hasAudit = true
		w.buildCluster(3, 0, true, "memory")
		w.awaitFullMesh()
		w.minDelay = 30 * time.Millisecond
		var all []*listener
		for i := range 18 {
			all = append(all, w.addListener(fmt.Sprint("d", i), fmt.Sprint("den:", i%3), w.slots[i/3%3]))
		}
		w.run(10*time.Minute, func() bool {
			switch l, other := pick(w.rnd, all...), pick(w.rnd, all...); {
			case len(l.open) > 0:
			case w.rnd.IntN(3) > 0:
				l.change(pick(w.rnd, "join", "join", "leave"))
			default:
				l.callTopic(other.topic, "remove", whom{Player: other.name}, ignoreReply)
			}
			return w.messages[envelope.AuditCheck] >= checks
		})
		w.run(time.Second, nil)

		if got := w.messages[envelope.AuditCheck]; got < checks {
			w.fail("the churn has caused %d checks, want %d", got, checks)
		}
		if i := slices.IndexFunc(all, func(l *listener) bool { return l.sockets > 1 }); i >= 0 {
			w.fail("the socket of %s was closed", all[i].name)
		}
	})
}

// A check of a large room is expensive, so nothing ordinary may cause one.
func TestSimAudit_ChecksNothingWithoutLoss(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.hasAudit = true
		w.buildCluster(3, 0, true, "memory")
		var phones []*phone
		for i := range 100 {
			phones = append(phones, w.addPhone(playerName(0, i), fmt.Sprint("chat:", i%10), 0))
		}
		w.callAll("join", nil, phones...)
		w.run(agreementTime, nil)

		clear(w.messages)
		w.run(10*time.Second, nil)
		if w.countMessages(envelope.Sync, envelope.Replicate, envelope.Confirm) > 0 || w.messages[envelope.AuditReport] == 0 {
			w.fail("messages while all members are idle = %v, want only periodic ones", w.messages)
		}
		for _, p := range phones[:40] {
			p.leave(false)
			w.run(time.Second, nil)
		}
		w.run(audit.Interval, nil) // a report of closed sockets would be lost with its receiver
		w.do("kill 1")
		w.run(agreementTime, nil)
		if count := w.messages[envelope.AuditCheck]; count > 0 {
			w.fail("closed apps and a failover have caused %d checks, want 0", count)
		}
	})
}

// Five panics put the room into quarantine, in which Ann resumes. The audit must not repeat them, and must tell the game about Ann.
func TestSimAudit_PanicInOnConnection(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		s := w.startDen(3, 0)
		w.expectsDeadLetters = true
		var cursed []*phone
		for i := range actor.MaxPanics {
			cursed = append(cursed, w.addListener(fmt.Sprint("cursed", i), "den:0", s.gateway).phone)
		}
		w.callAll("join", nil, cursed...)
		s.ann.disconnect(300 * time.Millisecond)
		w.run(100*time.Millisecond, nil)
		for _, p := range cursed {
			p.leave(false)
		}

		w.expectAgreement(s.ann)
		if w.deadLetters != len(cursed) {
			w.fail("OnConnection has panicked %d times, want %d", w.deadLetters, len(cursed))
		}
	})
}

// Two tabs share a session, and the owner dies before the first has its GOAWAY. If that tab reconnected, it would throw the second out.
func TestSimFailover_OlderTabIsReplaced(t *testing.T) {
	for name, gatewayOf := range map[string]func(denScene) *node{
		"the newer tab stays connected": func(s denScene) *node { return s.roomNode },
		"the newer tab has to resume":   func(s denScene) *node { return s.owner },
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				s := w.startDen(3, 0)
				w.drops = isGoaway
				older := s.ann.conn
				s.ann.abandonSocket()
				s.ann.connect(gatewayOf(s))
				w.run(time.Second, nil)
				s.owner.kill(true)
				w.drops = nil
				s.ann.disconnectIfOn(s.owner, 30*time.Second)
				if !w.run(25*time.Second, older.closed.Load) || older.goaway != protocol.CodeReplaced {
					w.fail("the older tab got GOAWAY %q, want replaced", older.goaway)
				}
			})
		})
	}
}

// The GOAWAY for an older tab is lost with a link. The next link repairs that, without waiting for the audit.
func TestSimFailover_NewLinkClosesOlderTab(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		s := w.startDen(3, 0)
		w.hasAudit = false
		w.drops = isGoaway
		older := s.ann.conn
		s.ann.abandonSocket()
		s.ann.connect(s.roomNode)
		w.expectNever(time.Second, "the scenario has not lost the GOAWAY", older.closed.Load)

		w.drops = nil
		w.do(fmt.Sprint("lose ", s.gateway.slot+1, " ", s.owner.slot+1))
		w.expect(5*time.Second, "the end of the older tab's socket", older.closed.Load)
	})
}

func (p *phone) disconnectIfOn(n *node, pause time.Duration) {
	if p.conn.node == n {
		p.disconnect(pause)
	}
}

// TestSimConnections lets eight members each act once, just around each of six faults. In some runs the last fault kills two of five nodes.
func TestSimConnections(t *testing.T) {
	seeds(t, 2, 2, func(w *world) {
		r := w.rnd
		w.hasAudit = true
		w.setBound(shard.WalkSlice, 2) // a den has four members
		w.slow = step << r.IntN(4)
		nodes := 3 + r.IntN(3)
		menu := []string{"kill A", "kill A dark", "drain A", "move A", "pause", "pause", "lose A B", "clog A", "split", "mend"}
		losesHolders := r.IntN(3) == 0
		if losesHolders {
			nodes, menu = 5, []string{"move A", "lose A B", "clog A", "mend"}
		}
		w.buildCluster(nodes, 1, r.IntN(4) > 0, pick(r, kinds...))
		w.awaitFullMesh()

		var all []*listener
		for i := range 48 {
			all = append(all, w.addListener(fmt.Sprint("d", i), fmt.Sprint("den:", i%12), pick(r, w.slots...)))
			if i%8 > 0 {
				all[i].change("join")
			}
		}
		host := w.addPhone("host", "", 0)
		w.run(3*time.Second, nil)

		var due []frame
		w.actors = append(w.actors, func() { w.deliverDue(&due) })
		for group := range slices.Chunk(all, 8) {
			for i, l := range group {
				act := pick(r, func() { l.change("leave") }, func() { l.leave(false) }, func() { l.disconnect(0) }, l.abandonSocket, l.logInAgain,
					func() { w.kick(l.name) }, func() { host.callTopic(l.topic, "remove", whom{Player: l.name}, ignoreReply) }, func() {})
				if i == 0 {
					act = func() { l.change("join") }
				}
				due = append(due, frame{at: w.now() + time.Duration(r.Int64N(int64(8*w.slow))), do: act})
			}
			slices.SortStableFunc(due, func(a, b frame) int { return int(a.at - b.at) })
			w.run(6*w.slow, nil)
			if losesHolders && group[7] == all[47] {
				w.slots[3].kill(false)
				w.slots[4].kill(false)
				w.run(2*time.Second, nil)
			} else {
				w.makeFaults(menu, 1)
			}
		}
		w.expectAgreement(all...)
	})
}

func (l *listener) logInAgain() {
	l.abandonSocket()
	l.session = ""
}
