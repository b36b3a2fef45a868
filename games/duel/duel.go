// Package duel is an action game: two teams of five hunt each other in the dark. It demonstrates matchmaking, ticks, teams and a
// leaderboard.
//
// A client calls find on "duel:", and joins the topic that it gets. Then it can use
//
//	move   {dx, dy}  → {moves}  sets the direction, each -1, 0 or 1; also as a cast
//	strike           → {hit}    hits the nearest enemy within reach, twice a second at most
//	invite {player}             reserves a seat for a friend
//
// room.state has the score and the player's own team; the push "tick" has the team too. Enemies' positions never leave the server: a
// fighter only senses how near the closest one is. Everybody gets "hit" and "won". top on "duel:ranks" lists the best players.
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
	seats       = 10
	tickEvery   = 50 * time.Millisecond
	arenaSize   = 1000 // side length of the square arena
	speed       = 10   // per tick
	reach       = 80
	reloadTicks = 10 // between two strikes
	hitsToWin   = 10
)

// The pushes of a match. The leaderboard's room gets wonEvent too.
const (
	tickEvent game.Event[Tick]    = "tick"
	hitEvent  game.Event[hit]     = "hit"
	wonEvent  game.Event[victory] = "won"
)

var teams = [2]string{"red", "blue"}

//go:embed page
var page embed.FS

// Game returns the duel game for the server.
func Game() game.Game {
	matches := game.RoomOf(
		game.Lobby((*match).handleOpen),
		game.Seats(func(match) game.Seating { return game.Seating{Players: seats, Spectators: 100} }),
		game.OnJoin((*match).addFighter),
		game.OnLeave((*match).removeFighter),
		game.View(match.viewForMember),
		game.Sync(match.viewForMember),
		game.OnTick((*match).advanceTick),
		game.On("move", (*match).setDirection),
		game.On("strike", (*match).strikeNearestEnemy),
		game.On("invite", (*match).invitePlayer),
	)

	ranks := game.RoomOf(
		game.OnDeliver(wonEvent, addWin),
		game.OnDelivered(rankedEvent, removeWinnerIfErased),
		game.OnDeliver(forgetEvent, removeSender),
		game.OnTimer(backfillTimer, (*leaderboard).backfill),
		game.Read("top", readLeaderboard, game.Anyone),
	)
	return game.Game{
		Name:        "duel",
		Page:        page,
		Guests:      []string{"list", "find", "join", "move", "strike", "invite", "top"},
		Pushes:      game.Pushes{tickEvent, hitEvent, wonEvent},
		PlayerParts: game.EndWithRoom,
		Player:      game.PlayerOf(game.OnDeliver(rankedEvent, (*career).markRanked), game.OnClose((*career).leaveLeaderboard)),
		Room: func(id string) game.Room {
			if Lobby+id == Ranks {
				return ranks(id)
			}
			return matches(id)
		},
	}
}

type match struct {
	Round    int
	Tick     int
	Score    [2]int
	Fighters []fighter
}

// fighter is a player in a match. Near is the distance to the nearest enemy, in multiples of the striking reach, rounded up; 0: there is
// none.
type fighter struct {
	Name         string
	X, Y, Near   int
	Team, DX, DY int `json:"-"`
	Moves        int `json:"-"` // how many the server has executed; a client that predicts its position needs that
	Ready        int `json:"-"` // the tick from which the fighter can strike
}

// maxLabels is the most bytes that the names and values of a match's labels may have. Clients choose them, and can open 128 matches each.
const maxLabels = 128

func (m *match) handleOpen(_ *game.RoomContext, labels game.Labels) error {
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

func (m *match) addFighter(c *game.RoomContext, _ game.None) error {
	f := fighter{Name: c.Player()}
	if c.GroupLen(teams[0]) > c.GroupLen(teams[1]) {
		f.Team = 1
	}

	c.SetGroup(f.Name, teams[f.Team])
	f.X = f.spawnX()
	f.Y = c.GroupLen(teams[f.Team]) * arenaSize / 6
	m.Fighters = append(m.Fighters, f)
	c.SetTickInterval(tickEvery)
	return nil
}

// spawnX is the X at which a team starts.
func (f *fighter) spawnX() int { return arenaSize/10 + f.Team*arenaSize*8/10 }

func (m *match) removeFighter(c *game.RoomContext) {
	m.Fighters = slices.DeleteFunc(m.Fighters, func(f fighter) bool { return f.Name == c.Player() })
}

func (m *match) callersFighter(c *game.RoomContext) *fighter {
	return &m.Fighters[slices.IndexFunc(m.Fighters, func(f fighter) bool { return f.Name == c.Player() })]
}

type view struct {
	Team        string
	Score       [2]int
	Size, Reach int
	Mates       []fighter
}

func (m match) viewForMember(c *game.RoomContext) view {
	return view{Team: c.OwnGroup(), Score: m.Score, Size: arenaSize, Reach: reach, Mates: m.fightersOfTeam(c.OwnGroup())}
}

func (m match) fightersOfTeam(team string) []fighter {
	return slices.DeleteFunc(slices.Clone(m.Fighters), func(f fighter) bool { return teams[f.Team] != team })
}

type direction struct {
	DX, DY int `limit:"-1..1" msgpack:",optional"`
}

type moved struct{ Moves int }

func (m *match) setDirection(c *game.RoomContext, in direction) (moved, error) {
	f := m.callersFighter(c)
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

func (m *match) advanceTick(c *game.RoomContext) {
	m.Tick++
	for i := range m.Fighters {
		f := &m.Fighters[i]
		f.X = min(max(f.X+f.DX*speed, 0), arenaSize)
		f.Y = min(max(f.Y+f.DY*speed, 0), arenaSize)
	}

	for i := range m.Fighters {
		_, m.Fighters[i].Near = m.nearestEnemy(&m.Fighters[i])
	}
	for _, team := range teams {
		c.Broadcast(tickEvent, Tick{Tick: m.Tick, AtUS: c.Now().UnixMicro(), Mates: m.fightersOfTeam(team)}, game.To(team), game.Latest("tick"))
	}
}

// nearestEnemy returns the nearest enemy, and its distance as in fighter.Near.
func (m *match) nearestEnemy(f *fighter) (enemy *fighter, distanceInReaches int) {
	least := math.Inf(1)
	for i, other := range m.Fighters {
		if d := math.Hypot(float64(other.X-f.X), float64(other.Y-f.Y)); other.Team != f.Team && d < least {
			enemy = &m.Fighters[i]
			distanceInReaches = int(d/reach) + 1
			least = d
		}
	}
	return enemy, distanceInReaches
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

func (m *match) strikeNearestEnemy(c *game.RoomContext, _ game.None) (struck, error) {
	f := m.callersFighter(c)
	if m.Tick < f.Ready {
		return struck{}, errors.New("too soon after your last strike: you can strike twice a second")
	}

	f.Ready = m.Tick + reloadTicks
	enemy, near := m.nearestEnemy(f)
	if near != 1 {
		return struck{}, nil
	}

	enemy.X = enemy.spawnX()
	enemy.Y = (enemy.Y + arenaSize/2) % arenaSize
	m.Score[f.Team]++
	c.Broadcast(hitEvent, hit{By: f.Name, Victim: enemy.Name, Score: m.Score})

	if m.Score[f.Team] == hitsToWin {
		m.announceWinAndResetScore(c, f.Team)
	}
	return struck{true}, nil
}

func (m *match) announceWinAndResetScore(c *game.RoomContext, team int) {
	v := victory{Team: teams[team]}
	for _, f := range m.fightersOfTeam(v.Team) {
		v.Players = append(v.Players, f.Name)
	}
	c.Broadcast(wonEvent, v)
	c.Deliver(game.Address{Topic: Ranks}, wonEvent, v)
	m.Round++
	m.Score = [2]int{}
}

func (m *match) invitePlayer(c *game.RoomContext, in struct{ Player string }) (game.None, error) {
	return game.None{}, c.Invite(in.Player, 30*time.Second)
}
