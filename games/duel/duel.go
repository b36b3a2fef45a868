// Package duel is an action game: two teams of five hunt each other in the dark. It shows matchmaking, ticks, teams and a leaderboard.
//
// A client calls find on "duel:", and joins the topic that it gets. Then it can use
//
//	move   {dx, dy}  → {moves}  sets the direction, each -1, 0 or 1; also as a cast
//	strike           → {hit}    hits the nearest enemy within reach, twice a second at most
//	invite {player}             reserves a seat for a friend
//
// room.state has the score and the own team; the push "tick" has the team too. Enemies' positions never leave the server: a fighter only
// senses how near the closest one is. Everybody gets "hit" and "won". top on "duel:ranks" lists the best players.
package duel

import (
	"embed"
	"errors"
	"math"
	"slices"
	"time"

	"gamed/game"
	"gamed/protocol"
)

// The topics that are not matches.
const (
	Lobby = "duel:"
	Ranks = "duel:ranks"
)

// The rules. Distances are in steps.
const (
	seats     = 10
	tickEvery = 50 * time.Millisecond
	size      = 1000 // of the square arena
	speed     = 10   // per tick
	reach     = 80
	reload    = 10 // ticks between two strikes
	toWin     = 10 // hits
)

// The pushes of a match. The ranks get wonEvent too.
const (
	tickEvent game.Event[Tick]    = "tick"
	hitEvent  game.Event[hit]     = "hit"
	wonEvent  game.Event[victory] = "won"
)

var teams = [2]string{"red", "blue"}

//go:embed page
var page embed.FS

// Game returns the game duel for the server.
func Game() game.Game {
	matches := game.RoomOf(
		game.Lobby((*match).open),
		game.Seats(func(match) game.Seating { return game.Seating{Players: seats, Spectators: 100} }),
		game.OnJoin((*match).join),
		game.OnLeave((*match).leave),
		game.View(match.view),
		game.Sync(match.view),
		game.OnTick((*match).tick),
		game.On("move", (*match).move),
		game.On("strike", (*match).strike),
		game.On("invite", (*match).invite),
	)

	ranks := game.RoomOf(game.Receive(wonEvent, addWin), game.Read("top", top, game.Anyone))
	return game.Game{Name: "duel", Page: page, Pushes: game.Pushes{tickEvent, hitEvent, wonEvent}, Room: func(id string) game.Room {
		if Lobby+id == Ranks {
			return ranks(id)
		}
		return matches(id)
	}}
}

type match struct {
	Round    int // 0: the lobby has not opened this room
	Tick     int
	Score    [2]int
	Fighters []fighter
}

// fighter is a player in a match. Near says within how many reaches the nearest enemy is; 0: there is none.
type fighter struct {
	Name         string
	X, Y, Near   int
	Team, DX, DY int `json:"-"`
	Moves        int `json:"-"` // how many the server has executed; a client that predicts its position needs that
	Ready        int `json:"-"` // the tick from which the fighter can strike
}

// maxLabels is the most bytes that the names and values of a match's labels may have. Clients choose them, and can open 128 matches each.
const maxLabels = 128

func (m *match) open(_ *game.RoomContext, labels game.Labels) error {
	size := 0
	for name, value := range labels {
		size += len(name) + len(value)
	}
	if size > maxLabels {
		return game.Refuse(protocol.CodeInvalid, "labels: %d bytes, at most %d", size, maxLabels)
	}
	m.Round = 1
	return nil
}

func (m *match) join(c *game.RoomContext, _ game.None) error {
	if m.Round == 0 {
		return game.Refuse(protocol.CodeNotFound, "no such match: call find on %s", Lobby)
	}

	f := fighter{Name: c.Player()}
	if c.GroupLen(teams[0]) > c.GroupLen(teams[1]) {
		f.Team = 1
	}

	c.SetGroup(f.Name, teams[f.Team])
	f.X, f.Y = f.home(), c.GroupLen(teams[f.Team])*size/6
	m.Fighters = append(m.Fighters, f)
	c.Every(tickEvery)
	return nil
}

// home is the X at which a team starts.
func (f *fighter) home() int { return size/10 + f.Team*size*8/10 }

func (m *match) leave(c *game.RoomContext) {
	m.Fighters = slices.DeleteFunc(m.Fighters, func(f fighter) bool { return f.Name == c.Player() })
}

func (m *match) fighter(c *game.RoomContext) *fighter {
	return &m.Fighters[slices.IndexFunc(m.Fighters, func(f fighter) bool { return f.Name == c.Player() })]
}

type view struct {
	Team        string
	Score       [2]int
	Size, Reach int
	Mates       []fighter
}

func (m match) view(c *game.RoomContext) view {
	return view{Team: c.OwnGroup(), Score: m.Score, Size: size, Reach: reach, Mates: m.mates(c.OwnGroup())}
}

func (m match) mates(team string) []fighter {
	return slices.DeleteFunc(slices.Clone(m.Fighters), func(f fighter) bool { return teams[f.Team] != team })
}

type direction struct {
	DX, DY int `limit:"-1..1" msgpack:",optional"`
}

type moved struct{ Moves int }

func (m *match) move(c *game.RoomContext, in direction) (moved, error) {
	f := m.fighter(c)
	f.DX = in.DX
	f.DY = in.DY
	f.Moves++
	return moved{f.Moves}, nil
}

// Tick is the push that a team gets twenty times a second.
type Tick struct {
	Tick  int
	AtUS  int64 // the server's time, in microseconds
	Mates []fighter
}

func (m *match) tick(c *game.RoomContext) {
	m.Tick++
	for i := range m.Fighters {
		f := &m.Fighters[i]
		f.X = min(max(f.X+f.DX*speed, 0), size)
		f.Y = min(max(f.Y+f.DY*speed, 0), size)
	}

	for i := range m.Fighters {
		_, m.Fighters[i].Near = m.nearest(&m.Fighters[i])
	}
	for _, team := range teams {
		tickEvent.Broadcast(c, Tick{Tick: m.Tick, AtUS: c.Now().UnixMicro(), Mates: m.mates(team)}, game.To(team), game.Latest("tick"))
	}
}

// nearest returns the nearest enemy, and its distance as in fighter.Near.
func (m *match) nearest(f *fighter) (enemy *fighter, near int) {
	least := math.Inf(1)
	for i, other := range m.Fighters {
		if d := math.Hypot(float64(other.X-f.X), float64(other.Y-f.Y)); other.Team != f.Team && d < least {
			enemy = &m.Fighters[i]
			near = int(d/reach) + 1
			least = d
		}
	}
	return enemy, near
}

type struck struct{ Hit bool }

type hit struct {
	By, Victim string
	Score      [2]int
}

type victory struct {
	Team    string
	Players []string
}

func (m *match) strike(c *game.RoomContext, _ game.None) (struck, error) {
	f := m.fighter(c)
	if m.Tick < f.Ready {
		return struck{}, errors.New("you can strike twice a second")
	}

	f.Ready = m.Tick + reload
	enemy, near := m.nearest(f)
	if near != 1 {
		return struck{}, nil
	}

	enemy.X = enemy.home()
	enemy.Y = (enemy.Y + size/2) % size
	m.Score[f.Team]++
	hitEvent.Broadcast(c, hit{By: f.Name, Victim: enemy.Name, Score: m.Score})

	if m.Score[f.Team] == toWin {
		m.win(c, f.Team)
	}
	return struck{true}, nil
}

func (m *match) win(c *game.RoomContext, team int) {
	v := victory{Team: teams[team]}
	for _, f := range m.mates(v.Team) {
		v.Players = append(v.Players, f.Name)
	}
	wonEvent.Broadcast(c, v)
	wonEvent.Deliver(c, game.Address{Topic: Ranks}, v)
	m.Round = m.Round + 1
	m.Score = [2]int{}
}

func (m *match) invite(c *game.RoomContext, in struct{ Player string }) (game.None, error) {
	return game.None{}, c.Invite(in.Player, 30*time.Second)
}

func addWin(_ *game.None, c *game.RoomContext, v victory) error {
	for _, name := range v.Players {
		c.Board("wins").Add(name, 1)
	}
	return nil
}

type ranking struct {
	Top []game.Place
	You game.Place
}

func top(_ game.None, c *game.RoomContext, _ game.None) (ranking, error) {
	return ranking{c.Board("wins").Top(10), c.Board("wins").Place(c.Player())}, nil
}
