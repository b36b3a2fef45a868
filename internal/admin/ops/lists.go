package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"gamed/internal/admin"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/shard"
)

var (
	roomsQuery   = newQuery("rooms", (*Service).handleListRooms)
	playersQuery = newQuery("players", (*Service).handleListPlayers)
)

func init() {
	implement(admin.ListPlayers, (*Service).Players)
	implement(admin.ListRooms, (*Service).Rooms)
}

const maxFilterBytes = 200

// listing collects the first rows of a list. It keeps one more than the limit, which shows that there is another page.
type listing[Row any] struct {
	Rows   []namedRow[Row]
	Errors []string
}

type namedRow[Row any] struct {
	Name string
	Row  Row
}

// wants reports whether a name belongs on the page, judging by the rows collected so far.
func (l *listing[Row]) wants(r listRequest, name string) bool {
	isBeyondPage := len(l.Rows) > r.Limit && name > l.Rows[r.Limit].Name
	return !isBeyondPage && name > r.Cursor && strings.Contains(name, r.Filter)
}

// add ignores a name that is listed already, because two nodes may have an entity while it moves.
func (l *listing[Row]) add(r listRequest, rows ...namedRow[Row]) {
	for _, row := range rows {
		i, isListed := slices.BinarySearchFunc(l.Rows, row, func(a, b namedRow[Row]) int { return strings.Compare(a.Name, b.Name) })
		if !isListed {
			l.Rows = slices.Insert(l.Rows, i, row)
			l.Rows = l.Rows[:min(len(l.Rows), r.Limit+1)]
		}
	}
}

func (l *listing[Row]) page(limit int) (rows []Row, cursor string) {
	for i, named := range l.Rows {
		if i == limit {
			return rows, l.Rows[i-1].Name
		}
		rows = append(rows, named.Row)
	}
	return rows, ""
}

// Players implements admin.ListPlayers.
func (s *Service) Players(ctx context.Context, q admin.ListQuery) (admin.PlayersPage, error) {
	all, err := listCluster(ctx, s, playersQuery, listRequest(q))
	if err == nil && q.Filter != "" {
		s.addNamedPlayer(ctx, &all, listRequest(q))
	}
	rows, cursor := all.page(q.Limit)
	return admin.PlayersPage{Players: rows, Cursor: cursor, Errors: all.Errors}, err
}

// addNamedPlayer adds the player that the filter names, who may be offline.
func (s *Service) addNamedPlayer(ctx context.Context, l *listing[admin.PlayerRow], r listRequest) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout/2)
	defer cancel()

	switch p, err := s.Player(ctx, r.Filter); {
	case errors.Is(err, admin.ErrNotFound), errors.Is(err, admin.ErrInvalid): // the filter is only a part of a name
	case err != nil:
		l.Errors = append(l.Errors, err.Error())
	case p.Player > r.Cursor:
		row := admin.PlayerRow{Player: p.Player, Owner: p.Owner, Gateway: p.Gateway, Topics: len(p.Topics), IsOffline: p.Session == ""}
		l.add(r, namedRow[admin.PlayerRow]{Name: p.Player, Row: row})
	}
}

// Rooms implements admin.ListRooms.
func (s *Service) Rooms(ctx context.Context, q admin.ListQuery) (admin.RoomsPage, error) {
	all, err := listCluster(ctx, s, roomsQuery, listRequest(q))
	rows, cursor := all.page(q.Limit)
	return admin.RoomsPage{Rooms: rows, Cursor: cursor, Errors: all.Errors}, err
}

func listCluster[Row any](ctx context.Context, s *Service, q query[listRequest, listing[Row]], r listRequest) (all listing[Row], _ error) {
	if err := r.validate(); err != nil {
		return all, fmt.Errorf("%w: %w", admin.ErrInvalid, err)
	}

	nodes := s.router.Table().Nodes
	listings, errs := q.askEach(ctx, s, nodes, r)
	for i, one := range listings {
		if errs[i] != nil {
			all.Errors = append(all.Errors, nodes[i].Name+": "+errs[i].Error())
		}
		all.add(r, one.Rows...)
		all.Errors = append(all.Errors, one.Errors...)
	}
	return all, nil
}

func (s *Service) handleListPlayers(ctx context.Context, r listRequest) (listing[admin.PlayerRow], error) {
	return listNode(ctx, s, r, func(l *listing[admin.PlayerRow], p *player.Entity) {
		if !l.wants(r, p.Name()) {
			return
		}
		if status := p.Status(); status.Live {
			row := admin.PlayerRow{Player: p.Name(), Owner: s.router.Self().Name, Gateway: status.Gateway, Topics: len(status.Topics)}
			l.add(r, namedRow[admin.PlayerRow]{Name: p.Name(), Row: row})
		}
	})
}

func (s *Service) handleListRooms(ctx context.Context, r listRequest) (listing[admin.RoomRow], error) {
	return listNode(ctx, s, r, func(l *listing[admin.RoomRow], e *room.Entity) {
		topic, members, stateBytes, isLive := e.Summary()
		if isLive && l.wants(r, topic) && !strings.HasPrefix(topic, part.BackendGame+":") {
			row := admin.RoomRow{Topic: topic, Owner: s.router.Self().Name, Members: members, StateBytes: stateBytes}
			l.add(r, namedRow[admin.RoomRow]{Name: topic, Row: row})
		}
	})
}

// listNode calls visit for each entity of type E, on its worker. It does not wait for a blocked worker.
func listNode[Row, E any](ctx context.Context, s *Service, r listRequest, visit func(*listing[Row], E)) (result listing[Row], _ error) {
	var mu sync.Mutex // guards all: a worker that was blocked may continue at any moment
	var all listing[Row]
	blocked := make(chan int, 1)
	s.workers.EachUnlessStuck(func(w *shard.Worker) {
		var own listing[Row]
		w.EachEntity(func(_ string, e shard.Entity) bool {
			if entity, ok := e.(E); ok {
				visit(&own, entity)
			}
			return true
		})

		mu.Lock()
		defer mu.Unlock()
		all.add(r, own.Rows...)
	}, func(workers []*shard.Worker) {
		select {
		case blocked <- len(workers):
		default: // this callback runs again whenever a blocked worker continues
		}
	})

	select {
	case n := <-blocked:
		if n > 0 {
			result.Errors = []string{fmt.Sprintf("%s: the entities of %d blocked workers are not shown", s.router.Self().Name, n)}
		}
	case <-ctx.Done():
		return result, fmt.Errorf("%w: a worker does not respond, so this node cannot list its players or rooms", admin.ErrUnavailable)
	}

	mu.Lock()
	defer mu.Unlock()
	result.Rows = slices.Clone(all.Rows)
	return result, nil
}
