package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/gateway"
	"gamed/internal/listener"
	"gamed/internal/part"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/store/archive"
	"gamed/internal/wire"
	"gamed/protocol"
)

var (
	revokeQuery             = newQuery("revoke", (*Service).handleRevoke)
	revocationsQuery        = newQuery("revocations", (*Service).handleRevocations)
	refreshRevocationsQuery = newQuery("revocations-refresh", (*Service).handleRefreshRevocations)
)

func init() {
	implementPlayerAction(admin.RevokeTokens, "player_revoked", (*Service).Revoke)
	implementPlayerAction(admin.UnrevokeTokens, "player_unrevoked", (*Service).Unrevoke)
	implement(admin.ListRevocations, (*Service).Revocations)
}

// The list of revoked tokens is the durable state of one room, so it is replicated, persisted and backed up like any other. Each node
// caches the list in memory, because a login must not wait for the network:
//
//	the room's owner   reads the room after each change, and after each new term of its partition
//	any node           asks that owner for a newer list every second, or another node if the owner does not answer
//	a node that starts takes no login until it has a list

// RevocationsTopic is the room with the revoked tokens.
const RevocationsTopic = part.BackendGame + ":" + revocationsID

const (
	revocationsID           = "revoked"
	maxRevocations          = 2000 // the list must fit into one message between nodes
	revocationsPollInterval = time.Second
	revocationsRetryDelay   = 20 * time.Millisecond // while the node has no list

	guestRevocationMargin = 24 * time.Hour // beyond --guest-ttl: for a renewal just after the revocation, and for clock skew
)

// ErrRevoked is returned to the holder of a revoked token.
var ErrRevoked = errors.New("the token was revoked")

// revocationList is immutable. A change creates a new list.
type revocationList struct {
	Version int64            // grows with each change; 0: there was none
	Players map[string]int64 // the player's tokens that were issued up to this Unix second are revoked
}

// withChange returns the next list. It omits the guests whose tokens have all expired.
func (l *revocationList) withChange(r revokeRequest, now time.Time, guestTTL time.Duration) (*revocationList, error) {
	next := &revocationList{Version: max(l.Version+1, now.UnixMilli()), Players: map[string]int64{}}
	for player, at := range l.Players {
		if !auth.IsGuestName(player) || now.Sub(time.Unix(at, 0)) < guestTTL+guestRevocationMargin {
			next.Players[player] = at
		}
	}

	for _, name := range r.Names {
		if r.IsUndo {
			delete(next.Players, name)
		} else {
			next.Players[name] = max(now.Unix(), l.Players[name])
		}
	}
	if len(next.Players) > maxRevocations {
		return nil, fmt.Errorf("%w: %d players are revoked, which is the limit: gamed player revoke --undo those whose tokens have expired",
			admin.ErrConflict, maxRevocations)
	}
	return next, nil
}

// revocationsUpdate replaces the list in the room.
type revocationsUpdate struct {
	Follows int64 // the version that List was made from. A late update must not undo a newer one
	List    *revocationList
}

type revocationsRoom struct {
	part.NoHooks
	list revocationList
}

// OnCall implements part.Room.
func (r *revocationsRoom) OnCall(c *part.Context, m *part.Message) {
	var update revocationsUpdate
	isFromNode := !m.Client && m.From == (part.Address{})
	if !isFromNode || json.Unmarshal(m.Payload, &update) != nil || update.List == nil {
		c.Fail(protocol.CodeNotFound, "no such topic")
		return
	}
	if update.Follows < r.list.Version {
		c.Fail(protocol.CodeUnavailable, "the list has changed meanwhile")
		return
	}
	r.list = *update.List
	c.Durable()
}

// Snapshot implements part.Room.
func (r *revocationsRoom) Snapshot(dst []byte) []byte {
	text, _ := json.Marshal(&r.list) // it has only strings and numbers
	return wire.AppendStr(dst, string(text))
}

// Restore implements part.Room.
func (r *revocationsRoom) Restore(b []byte) error {
	c := wire.NewCursor(b)
	text, _ := c.Text() // empty text fails to parse as JSON
	r.list = revocationList{}
	return json.Unmarshal(text, &r.list)
}

// revocations is a node's cache of the revoked tokens.
type revocations struct {
	list        atomic.Pointer[revocationList] // nil: it has not been read yet
	loaded      chan struct{}                  // closed when list is set for the first time
	readTerm    atomic.Uint64                  // the term of the room's partition when this node last read the room as its owner
	sentVersion atomic.Int64                   // of the last list that this node sent to the room
	changing    sync.Mutex                     // held by the owner during a change
}

// HasRevocations reports whether IsRevoked is ready for use.
func (s *Service) HasRevocations() bool {
	return !s.opt.Config.HasAuthentication() || s.revocations.list.Load() != nil
}

// AwaitRevocations returns when the node has read the revoked tokens, or ctx is done.
func (s *Service) AwaitRevocations(ctx context.Context) {
	select {
	case <-s.revocations.loaded:
	case <-ctx.Done():
	}
}

// IsRevoked reports whether an operator has revoked a token. It does not block.
func (s *Service) IsRevoked(token *listener.Identity) bool {
	list := s.revocations.list.Load()
	if list == nil {
		return false
	}
	at, isListed := list.Players[token.Player]
	return isListed && (token.IssuedAt <= at || token.IsGuest) // also a guest's later tokens: a thief may have renewed one
}

// adoptRevocations takes a list if it is newer than this node's, and closes the sockets that it revokes.
func (s *Service) adoptRevocations(list *revocationList) {
	for {
		old := s.revocations.list.Load()
		if old != nil && old.Version >= list.Version {
			return
		}
		if !s.revocations.list.CompareAndSwap(old, list) {
			continue
		}
		if old == nil {
			close(s.revocations.loaded)
		}
		break
	}

	s.core.Gateway.SendAwayForGood(protocol.CodeBadToken, ErrRevoked.Error(), func(c gateway.Conn) bool {
		socket, ok := c.(*listener.Conn)
		return ok && socket.Token() != nil && s.IsRevoked(socket.Token())
	})
}

// followRevocations keeps this node's list up to date until ctx is done.
func (s *Service) followRevocations(ctx context.Context) {
	for {
		owner, _ := s.router.Table().OwnerOf(revocationsPartition())
		err := s.pullRevocations(ctx, owner)
		if nodes := s.router.Table().Nodes; len(nodes) > 1 && (err != nil || owner == s.router.Self()) {
			_ = s.pullRevocations(ctx, nodes[rand.IntN(len(nodes))]) // the next poll retries
		}

		pause := wait.AlignToTick(revocationsPollInterval)
		if !s.HasRevocations() {
			pause = revocationsRetryDelay
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
}

func revocationsPartition() uint16 { return shard.PartitionOf(envelope.RoomKey(RevocationsTopic)) }

// pullRevocations asks a node, which may be this one, for a newer list.
func (s *Service) pullRevocations(ctx context.Context, from shard.NodeID) error {
	if from.IsZero() {
		return fmt.Errorf("%w: nobody owns the room %s, which stores the token revocations", admin.ErrUnavailable, RevocationsTopic)
	}

	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	request := revocationsRequest{After: -1}
	if list := s.revocations.list.Load(); list != nil {
		request.After = list.Version
	}

	list, err := revocationsQuery.ask(ctx, s, from, request)
	if list != nil {
		s.adoptRevocations(list)
	}
	return err
}

// handleRevocations returns this node's list, or nil if that is not newer than the caller's.
func (s *Service) handleRevocations(ctx context.Context, r revocationsRequest) (*revocationList, error) {
	var err error
	if s.mayRevocationsRoomHaveNews() {
		_, err = s.readRevocationsRoom(ctx)
	}

	switch list := s.revocations.list.Load(); {
	case list == nil:
		return nil, errors.Join(fmt.Errorf("%w: this node has not read the revoked tokens yet", admin.ErrUnavailable), err)
	case list.Version > r.After:
		return list, nil
	}
	return nil, nil
}

// mayRevocationsRoomHaveNews reports whether this node owns the room and must read it again. Only the owner changes the room, so it need
// not read the store at every poll.
func (s *Service) mayRevocationsRoomHaveNews() bool {
	partition := revocationsPartition()
	if !s.core.Partitions.Owns(partition) {
		return false
	}
	return s.revocations.readTerm.Load() != s.router.Table().PartitionTerm[partition]
}

// readRevocationsRoom returns and adopts the room's list. It fails while a change is not persisted yet, or if this node is not the owner.
func (s *Service) readRevocationsRoom(ctx context.Context) (*revocationList, error) {
	term := s.router.Table().PartitionTerm[revocationsPartition()]
	if err := s.core.Partitions.AwaitRestored(ctx, revocationsPartition()); err != nil {
		return nil, wrapUnavailable(err)
	}

	var snapshot []byte
	isStored := true
	sections, err := s.visitEntityOrReadState(ctx, envelope.RoomKey(RevocationsTopic), func(e shard.Entity) {
		if h, ok := e.(*room.Entity); ok {
			snapshot = committedSections(h)[archive.RoomPart]
			isStored = !h.Outbox.MustHold()
		}
	})
	if err != nil {
		return nil, err
	}
	if !isStored {
		return nil, fmt.Errorf("%w: the store does not have the last revocation yet: it is not persisted", admin.ErrUnavailable)
	}

	var state revocationsRoom
	if sections != nil {
		snapshot = sections[archive.RoomPart]
	}
	if len(snapshot) > 0 {
		if err := state.Restore(snapshot); err != nil {
			return nil, fmt.Errorf("read the room %s: %w", RevocationsTopic, err)
		}
	}

	s.adoptRevocations(&state.list)
	if state.list.Version >= s.revocations.sentVersion.Load() {
		s.revocations.readTerm.Store(term)
	}
	return &state.list, nil
}

// handleRevoke changes the list on the room's owner, and waits until the change is persisted.
func (s *Service) handleRevoke(ctx context.Context, r revokeRequest) (none, error) {
	s.revocations.changing.Lock()
	defer s.revocations.changing.Unlock()

	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	if _, err := s.readRevocationsRoom(ctx); err != nil {
		return none{}, err
	}

	base := s.revocations.list.Load() // newer than the room's list if the room's state was lost with its nodes
	next, err := base.withChange(r, time.Now(), s.opt.Config.GuestTTL)
	if err != nil {
		return none{}, err
	}

	s.revocations.sentVersion.Store(next.Version)
	s.revocations.readTerm.Store(0)
	update, _ := json.Marshal(revocationsUpdate{Follows: base.Version, List: next}) // it has only strings and numbers
	if err := requireOK(s.callEntity(ctx, envelope.NewNodeCall(part.Address{Topic: RevocationsTopic}, "", update))); err != nil {
		return none{}, err
	}
	s.adoptRevocations(next)
	return none{}, nil
}

// handleRefreshRevocations makes this node fetch the list of revoked tokens now, from the owner of the room that stores it.
func (s *Service) handleRefreshRevocations(ctx context.Context, _ none) (none, error) {
	owner, _ := s.router.Table().OwnerOf(revocationsPartition())
	return none{}, s.pullRevocations(ctx, owner)
}

// Revoke implements admin.RevokeTokens.
func (s *Service) Revoke(ctx context.Context, player string) error {
	err := s.changeRevocations(ctx, player, revokeRequest{})
	if err == nil { // token times are whole seconds: wait for the next second, so that a new token for this player is valid
		wait.Sleep(ctx, time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
	}
	return err
}

// Unrevoke implements admin.UnrevokeTokens.
func (s *Service) Unrevoke(ctx context.Context, player string) error {
	return s.changeRevocations(ctx, player, revokeRequest{IsUndo: true})
}

func (s *Service) changeRevocations(ctx context.Context, player string, r revokeRequest) (err error) {
	if !s.opt.Config.HasAuthentication() {
		return fmt.Errorf("%w: this cluster has no authentication, so anybody may use any name: start it with --auth jwt", admin.ErrConflict)
	}

	storing, cancel := context.WithTimeout(ctx, outcomeTimeout)
	defer cancel()
	r.Names, err = s.resolveTokenNames(storing, player)
	isListed := slices.ContainsFunc(s.listRevocations(), func(listed admin.Revocation) bool { return listed.Player == player })
	if r.IsUndo && isListed && !s.opt.Logins().CanProduce(player) { // the logins may have changed since the revocation
		r.Names = append(r.Names, player)
	}
	if err != nil && (r.Names == nil || !errors.Is(err, admin.ErrNotFound)) {
		return err
	}
	if _, err := revokeQuery.askOwner(storing, s, envelope.RoomKey(RevocationsTopic), r); err != nil {
		return err
	}

	var late []string
	nodes := s.router.Table().Nodes
	_, errs := refreshRevocationsQuery.askEach(ctx, s, nodes, none{})
	for i, err := range errs {
		if err != nil {
			late = append(late, nodes[i].Name)
		}
	}
	if len(late) > 0 {
		return fmt.Errorf("%w: the change is stored, but %s did not confirm it. A node applies it within a second of being reachable again",
			admin.ErrUnavailable, strings.Join(late, ", "))
	}
	return nil
}

// Revocations implements admin.ListRevocations.
func (s *Service) Revocations(context.Context, admin.None) ([]admin.Revocation, error) {
	return s.listRevocations(), nil
}

func (s *Service) listRevocations() (out []admin.Revocation) {
	list := s.revocations.list.Load()
	if list == nil {
		return nil
	}
	for _, player := range slices.Sorted(maps.Keys(list.Players)) {
		out = append(out, admin.Revocation{Player: player, Time: time.Unix(list.Players[player], 0).UTC()})
	}
	return out
}
