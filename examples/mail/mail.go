// Command mail is a server for a game by mail. Two players take one to three stones in turn, and whoever takes the last one wins.
// A turn may last three days. docs/guides/play-by-mail.md explains the code.
package main

import (
	"embed"
	"errors"
	"slices"
	"time"

	"gamed"
	"gamed/game"
)

const (
	day         = 24 * time.Hour
	week        = 7 * day
	turnTime    = 3 * day
	dailyReward = 10
	prize       = 50
)

//go:embed page
var page embed.FS

var matches = game.Game{Name: "mail", Page: page, Needs: []string{"profile", "ladder"}, Guests: []string{"create", "join", "take"},
	Room: game.RoomOf(
		game.PrivateRooms((*match).open),
		game.Seats(match.seats),
		game.OnJoin((*match).join),
		game.On("take", (*match).take),
		game.OnTimer("turn", (*match).forfeit),
		game.OnDelivered(changed, func(*match, *game.RoomContext, news, error) {}), // only an erased player rejects news
		game.OnClose((*match).withdraw),
		game.Sync(func(m match, _ *game.RoomContext) match { return m }),
	)}

var profiles = game.Game{Name: "profile", Guests: []string{"read", "rename", "claim"}, Player: game.PlayerOf(
	game.Read("read", func(p profile, _ *game.PlayerContext, _ game.None) (profile, error) { return p, nil }),
	game.On("rename", (*profile).rename),
	game.On("claim", (*profile).claim),
	game.OnTimer("reward", func(p *profile, _ *game.PlayerContext) { p.HasClaimed = false }),
	game.OnDeliver(changed, (*profile).update),
	game.OnClose((*profile).retire),
)}

var ladders = game.Game{Name: "ladder", Guests: []string{"top"}, HasTopic: func(id string) bool { return id == "" }, Room: game.RoomOf(
	game.Read("top", ladder.top, game.Anyone),
	game.OnDeliver(won, (*ladder).addWin),
	game.OnDeliver(retired, (*ladder).remove),
	game.OnTimer("week", (*ladder).endWeek),
)}

func main() { gamed.Main(matches, profiles, ladders) }

const (
	changed game.Event[news]   = "changed" // from a match to its players' profiles
	won     game.Event[winner] = "won"     // from a profile to the ladder
	retired game.Event[string] = "retired" // from a profile to the ladder
)

var ladderAddress = game.Address{Topic: "ladder:"}

type winner struct{ Player, Nickname string }

type news struct {
	Code                     string
	IsMyTurn, IsOver, HasWon bool
}

type match struct {
	Players      []string
	Stones       int
	Turn, Winner string
	Deadline     time.Time
}

func (m *match) open(c *game.RoomContext, _ game.Labels) error {
	m.Stones = 21
	c.ExpireAfter(2 * week)
	return nil
}

func (m match) seats() game.Seating { return game.Seating{Players: 2, InviteOnly: len(m.Players) == 2} }

// join also runs whenever a player returns.
func (m *match) join(c *game.RoomContext, _ game.None) error {
	if slices.Contains(m.Players, c.Player()) {
		return nil
	}

	m.Players = append(m.Players, c.Player())
	if len(m.Players) == 2 {
		m.beginTurn(c, c.Player())
	} else {
		m.notify(c)
	}
	return nil
}

type move struct {
	Stones int `limit:"1..3"`
}

func (m *match) take(c *game.RoomContext, in move) (game.None, error) {
	if c.Player() != m.Turn {
		return game.None{}, errors.New("it is not your turn")
	}

	m.Stones = max(m.Stones-in.Stones, 0)
	if m.Stones == 0 {
		m.finish(c, m.Turn)
	} else {
		m.beginTurn(c, m.opponent())
	}
	c.Durable() // the player closes the app now, and would not notice a lost move
	return game.None{}, nil
}

func (m *match) opponent() string { return m.Players[1-slices.Index(m.Players, m.Turn)] }

func (m *match) beginTurn(c *game.RoomContext, player string) {
	m.Turn = player
	m.Deadline = c.Now().Add(turnTime)
	c.AfterPlay("turn", turnTime)
	m.notify(c)
}

func (m *match) forfeit(c *game.RoomContext) { m.finish(c, m.opponent()) }

func (m *match) finish(c *game.RoomContext, winner string) {
	m.Turn = ""
	m.Winner = winner
	c.Cancel("turn")
	m.notify(c)
}

func (m *match) notify(c *game.RoomContext) {
	for _, player := range m.Players {
		n := news{Code: c.ID(), IsMyTurn: player == m.Turn, IsOver: m.Winner != "", HasWon: player == m.Winner}
		c.Deliver(game.Address{Player: player, Topic: "profile:"}, changed, n)
	}
}

// withdraw removes a match that has found no opponent from its host's list.
func (m *match) withdraw(c *game.RoomContext) {
	if len(m.Players) == 1 {
		c.Deliver(game.Address{Player: m.Players[0], Topic: "profile:"}, changed, news{Code: c.ID(), IsOver: true})
	}
}

type profile struct {
	Nickname   string
	Matches    map[string]bool // by code: whether it is the player's turn
	Coins      int
	HasClaimed bool
}

type renaming struct {
	Nickname string `limit:"1..60"` // in bytes
}

func (p *profile) rename(_ *game.PlayerContext, in renaming) (game.None, error) {
	p.Nickname = in.Nickname
	return game.None{}, nil
}

// retire runs when the player is erased, or expires as a guest.
func (p *profile) retire(c *game.PlayerContext) { c.Deliver(ladderAddress, retired, c.Player()) }

func (p *profile) update(c *game.PlayerContext, n news) error {
	p.Matches[n.Code] = n.IsMyTurn
	if n.IsOver {
		delete(p.Matches, n.Code)
	}
	if n.HasWon {
		p.Coins += prize
		c.Deliver(ladderAddress, won, winner{Player: c.Player(), Nickname: p.Nickname})
	}
	return nil
}

func (p *profile) claim(c *game.PlayerContext, _ game.None) (profile, error) {
	if p.HasClaimed {
		return *p, errors.New("come back tomorrow")
	}

	p.Coins += dailyReward
	p.HasClaimed = true
	c.After("reward", untilNext(day, c.Now()))
	return *p, nil
}

// untilNext returns the time until the next day or week begins. Both begin at midnight in UTC, and weeks on Monday.
func untilNext(period time.Duration, now time.Time) time.Duration {
	return now.Truncate(period).Add(period).Sub(now)
}

type ladder struct{ Champion string }

type ranking struct {
	Champion  string // of the last week that had a winner
	Top       []game.Place
	Nicknames map[string]string
}

func nicknames(c *game.RoomContext) game.Table[string] { return game.TableOf[string](c, "nicknames") }

func (l ladder) top(c *game.RoomContext, _ game.None) (ranking, error) {
	r := ranking{Champion: l.Champion, Top: c.Board("wins").Top(10), Nicknames: map[string]string{}}
	for _, place := range r.Top {
		r.Nicknames[place.Name], _ = nicknames(c).Get(place.Name)
	}
	if l.Champion != "" {
		r.Nicknames[l.Champion], _ = nicknames(c).Get(l.Champion)
	}
	return r, nil
}

func (l *ladder) addWin(c *game.RoomContext, w winner) error {
	if c.Board("wins").Len() == 0 {
		c.After("week", untilNext(week, c.Now()))
	}
	c.Board("wins").Add(w.Player, 1)
	nicknames(c).Put(w.Player, w.Nickname)
	return nil
}

func (l *ladder) remove(c *game.RoomContext, player string) error {
	c.Board("wins").Delete(player)
	nicknames(c).Delete(player)
	if l.Champion == player {
		l.Champion = ""
	}
	return nil
}

func (l *ladder) endWeek(c *game.RoomContext) {
	if best := c.Board("wins").Top(1); len(best) > 0 { // the week's only winner may have been erased
		l.Champion = best[0].Name
	}
	c.Board("wins").Clear()
}
