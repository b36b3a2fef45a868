package player

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/base/budget"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/testkit/entitytest"
	"gamed/internal/wire"
	"gamed/protocol"
)

const nodeLimit = 100 << 20

var ordinaryAddress = netip.MustParseAddr("192.0.2.1")

// runFrom is run for a player who has logged in from an address. The node's memory is ample, and crowdedAddress is large.
func runFrom(t *testing.T, address netip.Addr, role string, f func(t *testing.T, r *rig, session string)) {
	run(t, func(t *testing.T, r *rig) {
		r.deps.Memory = budget.New(nodeLimit)
		var census budget.Census
		census.AddPlayer(crowdedAddress, nodeLimit/4)
		r.deps.Memory.SetCensus(&census)

		hello := envelope.Envelope{Kind: envelope.Hello, Conn: 1, Node: far, Role: role}
		hello.SetIdentity(part.Identity{Network: address})
		r.sayHello(hello)
		f(t, r, r.conn(1).welcome.Session)
	})
}

func (r *rig) useMemory(percent uint64) { r.deps.Memory.SetUsed(nodeLimit * percent / 100) }

// countSections returns how many sections with a prefix the copy has.
func (r *rig) countSections(prefix string) (count int) {
	for name := range r.Copy() {
		if strings.HasPrefix(name, prefix) {
			count++
		}
	}
	return count
}

// cacheReplies makes calls that count, with the refs from 1, and replies of about 300 bytes.
func (r *rig) cacheReplies(count uint64) {
	for ref := range count {
		wantCode(r.t, r.call(1, ref+1, "solo:", "count", filler(300)), protocol.CodeOK)
	}
}

func filler(bytes int) part.Payload {
	return part.NewMap().Text("text", strings.Repeat("x", bytes)).Payload()
}

// exceedCeiling lets the limit begin, and then makes rooms hold much memory for the player.
func (r *rig) exceedCeiling() {
	r.useMemory(60)
	r.entity(func(_ *shard.Worker, p *Entity) { p.HasHistoryToTrim(time.Now()) })
	var census budget.Census
	census.AddPlayer(crowdedAddress, nodeLimit/4)
	census.AddRoomShare("ann", 1<<20)
	r.deps.Memory.SetCensus(&census)
}

func TestCeiling_HistoryGoesFirst(t *testing.T) {
	runFrom(t, crowdedAddress, "", func(t *testing.T, r *rig, _ string) {
		r.useMemory(60)
		r.cacheReplies(100)
		if got := r.countSections(state.ReplyPrefix); got < shortHistoryReplies || got > 40 {
			t.Errorf("the copy has %d replies, want at least 16, and no more than fit into 16 KiB", got)
		}

		next := r.successor(r.Copy())
		defer next.Close()
		for _, owner := range []*rig{r, next} {
			wantCode(t, owner.call(1, 1, "solo:", "count", filler(300)), protocol.CodeStaleRef)
			wantCode(t, owner.call(1, 85, "solo:", "count", filler(300)), protocol.CodeOK)
			wantN(t, owner.call(1, 101, "solo:", "get", nil), 100)
		}
	})
}

func TestCeiling_KeepsRefOfRejectedCallUsable(t *testing.T) {
	runFrom(t, crowdedAddress, "", func(t *testing.T, r *rig, _ string) {
		wantCode(t, r.call(1, 1, "solo:", "busy", nil), protocol.CodeBusy)
		for ref := range uint64(30) {
			r.call(1, ref+2, "solo:", "add", nil)
		}
		r.exceedCeiling()
		r.call(1, 40, "solo:", "get", nil)

		next := r.successor(r.Copy())
		defer next.Close()
		wantCode(t, next.call(1, 2, "solo:", "add", nil), protocol.CodeStaleRef)
		wantN(t, next.call(1, 1, "solo:", "add", nil), 31)
	})
}

func TestGate_RejectsAllButLeave(t *testing.T) {
	runFrom(t, crowdedAddress, "", func(t *testing.T, r *rig, session string) {
		r.joinRoom(1, 1, session, "rooms:a")
		r.exceedCeiling()

		calls := [][2]string{{"solo:", "get"}, {"nothing:", "x"}, {"probe:new", "add"}, {"rooms:a", "join"},
			{"rooms:a", "x"}, {"rooms:b", "leave"}}
		for i, call := range calls {
			wantCode(t, r.call(1, uint64(i+2), call[0], call[1], nil), protocol.CodeBusy)
			r.send(1, frames{}.call(0, call[0], call[1], nil))
		}
		if sent := r.routed(); len(sent) > 0 || r.countSections(state.ReplyPrefix) != 1 || r.countSections(state.PlayerPartPrefix) > 0 {
			t.Errorf("rejected calls have sent %v, and the copy has %q; want only the first join", sent, r.Copy())
		}

		r.send(1, frames{}.call(20, "rooms:a", "leave", nil))
		if len(r.routed()) != 1 {
			t.Error("leave did not reach the room")
		}
		r.useMemory(0)
		wantN(t, r.call(1, 4, "probe:new", "add", nil), 1)
	})
}

func TestGate_PassesTwoCallsASecondInPlay(t *testing.T) {
	runFrom(t, crowdedAddress, "", func(t *testing.T, r *rig, session string) {
		r.joinRoom(1, 1, session, "probe:show")
		r.call(1, 2, "probe:show", "play", nil)
		r.exceedCeiling()
		wantCode(t, r.call(1, 3, "probe:show", "join", nil), protocol.CodeBusy)

		passed := 0
		for ref := range uint64(300) {
			if r.call(1, ref+4, "probe:show", "add", nil).Status == protocol.CodeOK {
				passed++
			}
			time.Sleep(time.Second / 10)
		}
		if passed < 60 || passed > 60+shard.HandBurst || r.countSections(state.ReplyPrefix) != shortHistoryReplies {
			t.Errorf("%d calls passed in 30 s, and %d replies are cached; want two a second, and 16", passed, r.countSections(state.ReplyPrefix))
		}
	})
}

// These calls pass the gate, so only a veto keeps them from filling rooms.
func TestGate_CallsInPlayAddNoMemory(t *testing.T) {
	runFrom(t, crowdedAddress, "", func(t *testing.T, r *rig, session string) {
		r.joinRoom(1, 1, session, "probe:show")
		r.call(1, 2, "probe:show", "play", nil)
		r.exceedCeiling()
		r.useMemory(65)
		r.send(1, frames{}.call(3, "probe:show", "pass", filler(900)))
		if sent := r.routed(); len(sent) > 0 {
			t.Errorf("%d calls have reached the room, want none", len(sent))
		}
	})
}

func TestGate_ExemptsRolesAndOrdinaryAddresses(t *testing.T) {
	for role, address := range map[string]netip.Addr{"host": crowdedAddress, "": ordinaryAddress} {
		runFrom(t, address, role, func(t *testing.T, r *rig, _ string) {
			r.exceedCeiling()
			r.cacheReplies(maxCachedReplies)
			if got := r.countSections(state.ReplyPrefix); got != maxCachedReplies {
				t.Errorf("role %q from %v: %d replies are cached, want all", role, address, got)
			}
		})
	}
}

// pile is a player part whose calls set the size of its state. Without a size they read it.
type pile struct {
	part.NoHooks
	bytes []byte
}

func (p *pile) OnCall(c *part.Context, m *part.Message) {
	if f := m.Payload.Fields(); f.Has("size") {
		p.bytes = make([]byte, f.Int("size"))
		c.Changed()
	}
	c.Reply(part.NewMap().Int("n", int64(len(p.bytes))))
}

func (p *pile) Snapshot(dst []byte) []byte { return append(dst, p.bytes...) }

func (p *pile) Restore(b []byte) error {
	p.bytes = slices.Clone(b)
	return nil
}

func TestOrdinaryAddress_ReadsAndShrinksLargeState(t *testing.T) {
	const large = 500 << 10
	for _, percent := range []uint64{75, 85, 95} {
		runFrom(t, ordinaryAddress, "", func(t *testing.T, r *rig, _ string) {
			r.deps.Games["pile"] = &part.Game{Name: "pile", Player: part.SingleKind(part.Capabilities{}, func() part.Player { return &pile{} })}
			resize := func(ref uint64, size int64) wire.Reply {
				return r.call(1, ref, "pile:", "x", part.NewMap().Int("size", size).Payload())
			}
			wantN(t, resize(1, large), large)

			r.useMemory(percent)
			r.deps.Memory.SetCensus(new(budget.Census))
			wantN(t, r.call(1, 2, "pile:", "x", nil), large)
			wantN(t, resize(3, large/2), large/2)
			wantCode(t, resize(4, large), protocol.CodeBusy)
		})
	}
}

func TestCeiling_IsAboveSizeWhenLimitBegan(t *testing.T) {
	runFrom(t, crowdedAddress, "", func(t *testing.T, r *rig, _ string) {
		ref := uint64(0)
		read := func(topic string) protocol.Code { ref++; return r.call(1, ref, topic, "get", nil).Status }
		for i := range 100 {
			read(fmt.Sprint("probe:", i))
		}

		r.useMemory(60)
		added := 0
		for added < 100 && read(fmt.Sprint("probe:more-", added)) == protocol.CodeOK {
			added++
		}
		if added == 0 || added > 5 {
			t.Errorf("a large player has added %d parts, want about 1 KiB of them", added)
		}
	})
}

func TestHistory_TrimmedAtAnyAddressWhenCrowded(t *testing.T) {
	runFrom(t, ordinaryAddress, "", func(t *testing.T, r *rig, _ string) {
		r.useMemory(69)
		r.cacheReplies(60)
		for ref := range uint64(10) {
			r.call(1, 100+ref, "solo:", "push", filler(400))
		}
		if replies, pushes := r.countSections(state.ReplyPrefix), r.countSections(state.PushPrefix); replies < 60 || pushes != 10 {
			t.Fatalf("at 69 %% the copy has %d replies and %d pushes, want all", replies, pushes)
		}

		r.useMemory(70)
		r.call(1, 200, "solo:", "get", nil)
		if replies, pushes := r.countSections(state.ReplyPrefix), r.countSections(state.PushPrefix); replies != 16 || pushes != 2 {
			t.Errorf("at 70 %% the copy has %d replies and %d pushes, want 16 and 2", replies, pushes)
		}
	})
}

func TestSize_CountsRoomsAfterSessionHasEnded(t *testing.T) {
	runFrom(t, crowdedAddress, part.GuestRole, func(t *testing.T, r *rig, session string) {
		r.deps.Games["rooms"].Guests = []string{"*"}
		for i := range uint64(20) {
			r.joinRoom(1, i+1, session, fmt.Sprint("rooms:", i))
		}
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far, Flags: envelope.FlagBye})
		for _, leave := range r.routed() {
			r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: leave.Ref, FromTopic: leave.Topic, Event: "ok"})
		}
		r.Post(*envelope.Pack(ann, &membership.AskMember{Topic: "rooms:0"}))

		r.entity(func(w *shard.Worker, p *Entity) {
			var census budget.Census
			p.CountMemory(w, &census)
			charged := r.deps.Memory.SetCensus(&census).Addresses
			if len(charged) != 1 || charged[0].Bytes < 20*membershipBytes || p.CanEvictEarly(w) {
				t.Errorf("the census has %v, and CanEvictEarly = %v; want 20 rooms for the address, and false", charged, p.CanEvictEarly(w))
			}
		})
	})
}

// Ann is the last member of a room that others have filled.
func TestSize_OrphanedBytesCountOnlyForAddress(t *testing.T) {
	const orphaned = 1 << 20
	for role, isCharged := range map[string]bool{"": true, "host": false} {
		runFrom(t, ordinaryAddress, role, func(t *testing.T, r *rig, _ string) {
			var ofRooms, ofPlayers budget.Census
			ofRooms.AddOrphanedShare("ann", orphaned)
			r.deps.Memory.SetCensus(&ofRooms)
			r.useMemory(85)
			wantN(t, r.call(1, 1, "probe:new", "add", nil), 1)

			r.entity(func(w *shard.Worker, p *Entity) { p.CountMemory(w, &ofPlayers) })
			if got := r.deps.Memory.SetCensus(&ofPlayers).Addresses[0].Bytes; got > orphaned != isCharged {
				t.Errorf("role %q: the address is charged %d bytes, want the orphaned ones included = %v", role, got, isCharged)
			}
		})
	}
}

// A node has taken over a partition from the store, and postponed a session whose client only listens.
func TestExpireSession_SparesSocketOfLiveGateway(t *testing.T) {
	for _, isGatewayAlive := range []bool{true, false} {
		run(t, func(t *testing.T, r *rig) {
			r.hello(1, "")
			r.SetTable(entitytest.NewTable(2, r.Self()))
			if isGatewayAlive {
				r.SetTable(entitytest.NewTable(2, r.Self(), far))
			}
			r.entity(func(w *shard.Worker, p *Entity) {
				p.ExpireSession(w)
				if hasSession := p.session != nil; hasSession != isGatewayAlive {
					t.Errorf("the gateway is alive = %v: the session continues = %v, want the same", isGatewayAlive, hasSession)
				}
			})
		})
	}
}

func TestOnlyAwaitsClient_DependsOnMemberships(t *testing.T) {
	games := map[string]*part.Game{"show": {Name: "show", Player: part.SingleKind[part.Player](part.Capabilities{FollowsRoom: true}, nil)}}
	for name, c := range map[string]struct {
		topics []string
		want   bool
	}{
		"a member of a show":  {topics: []string{"show:a"}},
		"a former contestant": {topics: []string{"chat:a"}, want: true},
	} {
		stored := state.Sections{state.SessionSection: (&session{id: "session", topics: c.topics}).appendEncoded(nil)}
		if c.want {
			stored[state.PlayerPartPrefix+"show:a"] = part.EmptyMap
		}
		if isWaiting, followsRoom := OnlyAwaitsClient(stored, games); !isWaiting || followsRoom == c.want {
			t.Errorf("%s: OnlyAwaitsClient = %v, %v; want true, %v", name, isWaiting, followsRoom, !c.want)
		}
	}
}

// An owner of 0.5.0 changes a part without clearing the digest with which it had settled.
func TestOnlyAwaitsClient_IgnoresOutdatedSettlement(t *testing.T) {
	for snapshot, want := range map[string]bool{"has lost": true, "plays again": false} {
		stored := state.Sections{
			state.SessionSection:              (&session{id: "session"}).appendEncoded(nil),
			state.TallyPrefix + "show:a\x001": {0},
			state.PlayerPartPrefix + "show:a": []byte(snapshot),
			state.RoomOfPartPrefix + "show:a": wire.AppendUint(wire.AppendUint(nil, 7), xxhash.Sum64String("has lost")),
		}
		if isWaiting, _ := OnlyAwaitsClient(stored, nil); isWaiting != want {
			t.Errorf("OnlyAwaitsClient = %v for a player who %s, want %v", isWaiting, snapshot, want)
		}
	}
}

func TestGate_StopsJoinsOfPlayerInManyRooms(t *testing.T) {
	runFrom(t, crowdedAddress, "", func(t *testing.T, r *rig, session string) {
		r.useMemory(55)
		for i := range uint64(2 * manyTopics) {
			r.joinRoom(1, i+1, session, fmt.Sprint("rooms:", i))
		}

		r.useMemory(60)
		r.joinRoom(1, 100, session, "rooms:last")
		wantCode(t, r.call(1, 101, "rooms:more", "join", nil), protocol.CodeBusy)
	})
}
