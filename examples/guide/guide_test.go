package guide

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/game/monitor"
	"gamed/protocol"
)

type auction struct {
	Price  int
	Leader string
}

type bid struct {
	Price int `limit:"1..1000000"`
}

func (a *auction) bid(c *game.RoomContext, in bid) (auction, error) {
	if in.Price <= a.Price {
		return auction{}, game.Refuse(protocol.CodeTooLate, "bid more than %d", a.Price)
	}
	a.Price, a.Leader = in.Price, c.Player()
	c.Broadcast("bid", *a)
	c.After("hammer", 10*time.Second)
	return *a, nil
}

func (a *auction) hammer(c *game.RoomContext) {
	c.Broadcast("sold", *a)
	c.Close()
}

var auctions = game.Game{Name: "auction", Room: game.RoomOf(
	game.On("bid", (*auction).bid),
	game.OnTimer("hammer", (*auction).hammer),
	game.View(func(a auction, _ *game.RoomContext) auction { return a }),
)}

func TestAuction(t *testing.T) {
	w := gametest.New(t, auctions)
	ann := w.Player("ann")
	ann.OK("auction:vase", "join", nil)
	ann.OK("auction:vase", "bid", bid{50})
	ann.Refused(protocol.CodeTooLate, "auction:vase", "bid", bid{40})
	w.Crash(game.Address{Topic: "auction:vase"})
	w.Advance(10 * time.Second)
	if sold := ann.Push("sold"); sold.Int("price") != 50 {
		t.Errorf("ann saw %s", sold)
	}
}

type tug struct {
	Rope     int
	Strength map[string]int // by team
}

func (g *tug) join(c *game.RoomContext, _ game.None) error {
	team := "left"
	if c.GroupLen("left") > c.GroupLen("right") {
		team = "right"
	}
	c.SetGroup(c.Player(), team)
	c.Send(c.Player(), "team", team)
	c.SetTickInterval(50 * time.Millisecond)
	c.ExpireAfter(time.Minute)
	return nil
}

func (g *tug) pull(c *game.RoomContext, _ game.None) (game.None, error) {
	g.Strength[c.Group(c.Player())]++
	return game.None{}, nil
}

func (g *tug) tick(c *game.RoomContext) {
	g.Rope += g.Strength["right"] - g.Strength["left"]
	for _, team := range []string{"left", "right"} {
		c.Broadcast("rope", struct{ Rope, Strength int }{g.Rope, g.Strength[team]}, game.To(team), game.Latest("rope"))
	}
}

var tugs = game.Game{Name: "tug", Room: game.RoomOf(game.OnJoin((*tug).join), game.On("pull", (*tug).pull), game.OnTick((*tug).tick))}

type lap struct {
	Points int64  `limit:"0..100"`
	Car    string `limit:"..20"`
}

func finish(_ *game.None, c *game.RoomContext, in lap) (game.Place, error) {
	game.TableOf[lap](c, "last laps").Put(c.Player(), in)
	c.Board("season").Add(c.Player(), in.Points)
	return c.Board("season").Place(c.Player()), nil
}

func top(_ game.None, c *game.RoomContext, _ game.None) ([]game.Place, error) {
	return c.Board("season").Top(10), nil
}

func rivals(_ game.None, c *game.RoomContext, _ game.None) ([]game.Place, error) {
	return c.Board("season").Around(c.Player(), 2), nil
}

var races = game.Game{
	Name:     "race",
	HasTopic: func(id string) bool { return id == "" },
	Room: game.RoomOf(
		game.On("finish", finish, game.Anyone),
		game.Read("top", top, game.Anyone),
		game.Read("rivals", rivals, game.Anyone),
	),
}

type word struct {
	Text string `limit:"1..30"`
}

func (w *word) hide(c *game.RoomContext, in word) (game.None, error) {
	*w = in
	crowd.PublishStanding(c) // clients do not get it
	return game.None{}, nil
}

type guesser struct{ Tries int }

func (g *guesser) guess(c *game.PlayerContext, in word) (bool, error) {
	secret := *crowd.ReadStanding[word](c)
	if secret.Text == "" {
		return false, game.Refuse(protocol.CodeConflict, "there is no word yet")
	}
	g.Tries++
	return in == secret, nil
}

var riddles = game.Game{
	Name: "riddle",
	Room: game.RoomOf(
		game.On("hide", (*word).hide, game.Role("host")),
		crowd.Standing(func(w word, _ *game.RoomContext) word { return w }),
	),
	PlayerParts: game.EndWithRoom,
	Player:      game.PlayerOf(game.On("guess", (*guesser).guess, game.Members)),
}

type account struct{ Balance int }

type money struct {
	To     string
	Amount int `limit:"1..1000"`
}

func (a *account) transfer(c *game.PlayerContext, in money) (account, error) {
	if !protocol.ValidPlayer(in.To) || in.Amount > a.Balance {
		return account{}, errors.New("want a player's name and an amount that you have")
	}
	a.Balance -= in.Amount
	c.Deliver(game.Address{Player: in.To, Topic: "bank:"}, "credit", in)
	c.Durable() // the answer also waits for the store, and the credit is as durable as this change
	return *a, nil
}

func (a *account) credit(c *game.PlayerContext, in money) error {
	if a.Balance += in.Amount; a.Balance > 1000 {
		return errors.New("the account is full")
	}
	return nil
}

func (a *account) credited(_ *game.PlayerContext, sent money, refused error) {
	if refused != nil {
		a.Balance += sent.Amount
	}
}

var bank = game.Game{
	Name: "bank",
	Player: game.PlayerOf(
		game.On("transfer", (*account).transfer),
		game.OnDeliver("credit", (*account).credit),
		game.OnDelivered("credit", (*account).credited),
	),
}

type table struct{ Speed string }

func (t *table) open(_ *game.RoomContext, labels game.Labels) error {
	if t.Speed = labels["speed"]; t.Speed != "blitz" && t.Speed != "slow" {
		return errors.New("speed: want blitz or slow")
	}
	return nil
}

func (t *table) invite(c *game.RoomContext, in struct{ Friend string }) (game.None, error) {
	return game.None{}, c.Invite(in.Friend, time.Minute)
}

var chess = game.Game{Name: "chess", Room: game.RoomOf(
	game.Seats(func(table) game.Seating { return game.Seating{Players: 2, Spectators: 50} }),
	game.Lobby((*table).open),
	game.On("invite", (*table).invite),
)}

func TestMatchmaking(t *testing.T) {
	w := gametest.New(t, chess)
	play := func(name string) string {
		topic := w.Player(name).OK("chess:", "find", gametest.JSON(`{"labels":{"speed":"blitz"}}`)).Text("topic")
		w.Player(name).OK(topic, "join", nil)
		return topic
	}
	ann, bob, cat := play("ann"), play("bob"), play("cat")
	if ann != bob || cat == ann {
		t.Errorf("they play at %s, %s and %s", ann, bob, cat)
	}
	w.Player("eve").OK(ann, "join", gametest.JSON(`{"spectator":true}`))
	w.Player("cat").OK(cat, "invite", gametest.JSON(`{"friend":"eve"}`))
	w.Player("eve").OK(w.Player("eve").Push("invited").Text("topic"), "join", nil)
}

func want(t *testing.T, got gametest.Value, json string) {
	t.Helper()
	if got.String() != json {
		t.Errorf("got %s, want %s", got, json)
	}
}

func TestTug(t *testing.T) {
	w := gametest.New(t, tugs)
	ann, bob := w.Player("ann"), w.Player("bob")
	ann.OK("tug:a", "join", nil)
	bob.OK("tug:a", "join", nil)
	bob.Cast("tug:a", "pull", nil)
	w.Advance(2 * time.Minute)
	want(t, bob.Push("team").Value, `"right"`)
	want(t, ann.Push("rope").Value, `{"rope":1,"strength":0}`)
	want(t, bob.Push("rope").Value, `{"rope":1,"strength":1}`)
	bob.Refused(protocol.CodeForbidden, "tug:a", "pull", nil) // the room has expired
}

func TestRace(t *testing.T) {
	ann := gametest.New(t, races).Player("ann")
	ann.OK("race:", "finish", lap{Points: 25})
	want(t, ann.OK("race:", "top", nil), `[{"rank":1,"name":"ann","score":25}]`)
	want(t, ann.OK("race:", "rivals", nil), `[{"rank":1,"name":"ann","score":25}]`)
}

func TestRiddle(t *testing.T) {
	w := gametest.New(t, riddles)
	ann := w.Player("ann")
	w.Player("host").OK("riddle:", "hide", word{"owl"})
	ann.OK("riddle:", "join", nil)
	want(t, ann.OK("riddle:", "guess", word{"cat"}), "false")
	w.Crash(game.Address{Topic: "riddle:"})
	w.Advance(time.Hour)
	want(t, ann.OK("riddle:", "guess", word{"owl"}), "true")
}

func TestBank(t *testing.T) {
	w := gametest.New(t, bank)
	for _, name := range []string{"ann", "bob"} {
		w.Deliver(game.Address{Topic: "mint:"}, game.Address{Player: name, Topic: "bank:"}, "credit", money{Amount: 900})
	}
	w.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Twice })
	w.Player("ann").OK("bank:", "transfer", money{"bob", 500}) // refunded, because bob's account would exceed its limit
	want(t, w.Player("ann").OK("bank:", "transfer", money{"bob", 10}), `{"balance":890}`)
	want(t, w.Player("bob").OK("bank:", "transfer", money{"ann", 1}), `{"balance":909}`)
}

// goExample matches a page's block of Go. Its group leaves out the package clause and the imports.
var goExample = regexp.MustCompile("(?s)```go\n(?:package main\n\nimport \\(.*?\\)\n\n)?(.*?)```")

func TestGuide_PagesMatchExamples(t *testing.T) {
	source, _ := os.ReadFile("guide_test.go")
	guides, err := filepath.Glob("../../docs/guides/game-*.md")
	if len(guides) == 0 {
		t.Fatal("no guides:", err)
	}

	for _, name := range append(guides, "../../docs/tutorials/write-a-game.md") {
		page, err := os.ReadFile(name)
		blocks := goExample.FindAllStringSubmatch(string(page), -1)
		if len(blocks) == 0 {
			t.Errorf("no examples in %s: %v", name, err)
		}
		for _, block := range blocks {
			if !strings.Contains(string(source), block[1]) {
				t.Errorf("this example of %s is not in guide_test.go:\n%s", name, block[1])
			}
		}
	}
}

type pond struct {
	Fish  map[string]fish   // by id
	Baits map[string]string // by player: a secret
}

type fish struct{ X, Y float32 }

type sight struct {
	Fish map[string]fish
	Bait string
}

func (p pond) sight(c *game.RoomContext) sight { return sight{p.Fish, p.Baits[c.Player()]} }

func (p *pond) cast(c *game.RoomContext, in struct{ Bait string }) (game.None, error) {
	p.Baits[c.Player()] = in.Bait
	p.Fish["carp"] = fish{X: p.Fish["carp"].X + 1}
	return game.None{}, nil
}

var ponds = game.Game{Name: "pond", Room: game.RoomOf(game.Sync(pond.sight), game.On("cast", (*pond).cast))}

func TestPond(t *testing.T) {
	w := gametest.New(t, ponds)
	ann, bob := w.Player("ann"), w.Player("bob")
	ann.OK("pond:a", "join", nil)
	bob.OK("pond:a", "join", nil)
	bob.Drop()
	ann.OK("pond:a", "cast", gametest.JSON(`{"bait":"worm"}`))
	bob.Resume()
	if got := bob.State("pond:a").String(); got != `{"bait":"","fish":{"carp":{"x":1.0,"y":0.0}}}` {
		t.Errorf("bob sees %s", got)
	}
}

const emoted game.Event[emote] = "emoted"

type emote struct {
	By   string
	Face string `limit:"1..16"`
}

func show(_ *game.None, c *game.RoomContext, in emote) (game.None, error) {
	c.Broadcast(emoted, emote{c.Player(), in.Face})
	return game.None{}, nil
}

type entry struct {
	Track string `limit:"1..20"`
}

// fours fills races of four on each track. After ten seconds two players are enough.
func fours(waiting []game.Ticket[entry]) (matches [][]game.Ticket[entry]) {
	forming, players := map[string][]game.Ticket[entry]{}, map[string]int{}
	for _, t := range waiting {
		track := t.Wishes[0].Track
		if players[track]+len(t.Players) > 4 {
			continue
		}
		forming[track], players[track] = append(forming[track], t), players[track]+len(t.Players)
		if players[track] == 4 || players[track] >= 2 && t.Waited > 10*time.Second {
			matches = append(matches, forming[track])
			forming[track], players[track] = nil, 0
		}
	}
	return matches
}

var karts = game.Game{Name: "kart", Room: game.RoomOf(game.Matchmaker[game.None](fours, nil))}

func TestKarts(t *testing.T) {
	w := gametest.New(t, karts)
	w.Player("ann").OK("kart:", "queue", gametest.JSON(`{"track":"beach","party":["bob"]}`))
	w.Player("bob").OK("kart:", "queue", gametest.JSON(`{"track":"beach","party":["ann"]}`))
	w.Player("cat").OK("kart:", "queue", entry{"beach"})
	w.Player("dan").OK("kart:", "queue", entry{"beach"})
	w.Advance(time.Second)
	w.Player("dan").OK(w.Player("dan").Push("matched").Text("topic"), "join", nil)
}

type motion struct{ Round string }

func (m *motion) open(c *game.RoomContext, _ game.None) (motion, error) {
	round := crowd.NewRound(c)
	round.Open(10 * time.Second)
	m.Round = round.Name()
	crowd.PublishStanding(c)
	return *m, nil
}

func (m *motion) counted(c *game.RoomContext, t crowd.Tally) { c.Broadcast("result", t.Slots[:2]) }

type voter struct{ Voted string }

type ballot struct {
	Round  string
	Choice int `limit:"0..1"`
}

func (v *voter) vote(c *game.PlayerContext, in ballot) (game.None, error) {
	open := crowd.ReadStanding[motion](c).Round
	if in.Round != open && crowd.CatchUp(c) {
		return game.None{}, nil // the server runs this call again with the current standing
	}
	if open == "" || in.Round != open || v.Voted == open || !crowd.Add(c, open, in.Choice, 1) {
		return game.None{}, game.Refuse(protocol.CodeTooLate, "you have voted, or this motion is not open")
	}
	v.Voted = open
	return game.None{}, nil
}

var votes = game.Game{
	Name: "vote",
	Room: game.RoomOf(
		game.On("open", (*motion).open, game.Role("host")),
		crowd.OnTally((*motion).counted),
		crowd.Standing(func(m motion, _ *game.RoomContext) motion { return m }),
	),
	PlayerParts: game.EndWithRoom,
	Player:      game.PlayerOf(game.On("vote", (*voter).vote, game.Members)),
}

var weatherURL string

type reader struct{ Forecast string }

type lookup struct {
	URL    string
	Caller game.Caller
}

var fetch = &game.Task[lookup, string]{Name: "fetch", MaxAttempts: 3, Run: func(ctx context.Context, in lookup) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, in.URL, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1000))
	return string(text), err
}}

func (r *reader) ask(c *game.PlayerContext, _ game.None) (game.None, error) {
	return game.None{}, fetch.Start(c, lookup{weatherURL, c.Defer()})
}

func (r *reader) fetched(c *game.PlayerContext, in lookup, text string, err error) {
	if err != nil { // the node's log has the cause
		c.Reply(in.Caller, nil, game.Refuse(protocol.CodeAborted, "there is no forecast now"))
		return
	}
	r.Forecast = text
	c.Reply(in.Caller, *r, nil)
}

var weather = game.Game{Name: "weather", Player: game.PlayerOf(game.On("ask", (*reader).ask), game.OnResult(fetch, (*reader).fetched))}

type visitor struct{ Coins int }

func (v *visitor) create(*game.PlayerContext) { v.Coins = 100 }

func (v *visitor) session(c *game.PlayerContext, isOnline bool) {
	if isOnline {
		v.Coins += 1 + c.Rand().IntN(10)
		c.Push("bonus", *v)
	}
}

var bonuses = game.Game{Name: "bonus", Player: game.PlayerOf(game.OnCreate((*visitor).create), game.OnSession((*visitor).session))}

func TestEmotes(t *testing.T) {
	ann := gametest.New(t, game.Game{Name: "faces", Room: game.RoomOf(game.On("show", show))}).Player("ann")
	ann.OK("faces:", "join", nil)
	ann.OK("faces:", "show", emote{Face: "wink"})
	want(t, ann.Push("emoted").Value, `{"by":"ann","face":"wink"}`)
}

func TestVotes(t *testing.T) {
	w := gametest.New(t, votes)
	ann, bob := w.Player("ann"), w.Player("bob")
	ann.OK("vote:", "join", nil)
	round := ann.OK("vote:", "open", nil).Text("round")
	bob.OK("vote:", "join", nil) // joins after the standing was published
	ann.OK("vote:", "vote", ballot{round, 1})
	bob.OK("vote:", "vote", ballot{round, 1})
	w.Crash(game.Address{Player: "bob", Topic: "vote:"})
	bob.Refused(protocol.CodeTooLate, "vote:", "vote", ballot{round, 0})
	w.Advance(10*time.Second + crowd.NetworkAllowance)
	want(t, ann.Push("result").Value, "[0,2]")
}

func TestVote_WaitsForVoters(t *testing.T) {
	w := gametest.New(t, votes)
	ann := w.Player("ann")
	ann.OK("vote:", "join", nil)
	round := ann.OK("vote:", "open", nil).Text("round")
	w.LoseSockets("ann")
	w.Advance(12 * time.Second)
	ann.OK("vote:", "vote", ballot{round, 1}) // still in time
}

func TestWeather(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "sunny") }))
	defer service.Close()
	weatherURL = service.URL
	want(t, gametest.New(t, weather).Player("ann").OK("weather:", "ask", nil), `{"forecast":"sunny"}`)
}

func TestBonus(t *testing.T) {
	if coins := gametest.New(t, bonuses).Player("ann").Push("bonus").Int("coins"); coins < 101 || coins > 110 {
		t.Errorf("coins after the first login = %d, want 101 to 110", coins)
	}
}

type oldHero struct{ Coins, Level int }

type hero struct {
	Gold  int `was:"coins"`
	Level string
}

var heroes = game.Game{Name: "hero", Player: game.PlayerOf(
	game.Upgrade(1, func(h *hero, _ *game.PlayerContext, old struct{ Level int }) { h.Level = "L" + strconv.Itoa(old.Level) }),
	game.Read("show", func(h hero, _ *game.PlayerContext, _ game.None) (hero, error) { return h, nil }),
)}

func TestUpgrade(t *testing.T) {
	play := func(h *oldHero, _ *game.PlayerContext, _ game.None) (oldHero, error) {
		*h = oldHero{500, 3}
		return *h, nil
	}
	w := gametest.New(t, game.Game{Name: "hero", Player: game.PlayerOf(game.On("play", play))})
	w.Player("ann").OK("hero:", "play", nil)
	w.Restart(heroes)
	if h := w.Player("ann").OK("hero:", "show", nil); h.Int("gold") != 500 || h.Text("level") != "L3" {
		t.Errorf("ann has %s", h)
	}
}

type backpack struct{ Items []string }

type purchase struct {
	Item string `limit:"1..40"`
}

func (b *backpack) grant(c *game.PlayerContext, in purchase) error {
	if len(b.Items) >= 100 {
		return errors.New("the backpack is full")
	}
	b.Items = append(b.Items, in.Item)
	c.Push("granted", in)
	return nil
}

func (b backpack) list(*game.PlayerContext, game.None) (backpack, error) { return b, nil }

var shop = game.Game{Name: "shop", Player: game.PlayerOf(game.OnDeliver("grant", (*backpack).grant), game.OnAsk("list", backpack.list))}

// paid returns the status for the payment service, which repeats its webhook until it gets 200.
func paid(ctx context.Context, adminURL, token, orderID, player, item string) int {
	body, _ := json.Marshal(map[string]any{"player": player, "topic": "shop:", "event": "grant", "payload": map[string]any{"item": item}})
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, adminURL+"/api/v1/deliver", bytes.NewReader(body))
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Idempotency-Key", orderID)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return http.StatusServiceUnavailable
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusUnprocessableEntity {
		log.Printf("order %s was refused: refund it", orderID)
		return http.StatusOK
	}
	return res.StatusCode
}

var charades = game.Game{Name: "charades", Guests: []string{"create", "join"}, Room: game.RoomOf(game.PrivateRooms[game.None](nil))}

func TestPrivateRoom(t *testing.T) {
	w := gametest.New(t, charades)
	room := w.Player("ann").OK("charades:", "create", nil)
	w.Player("ann").OK(room.Text("topic"), "join", nil)
	w.Player("bob").OK("charades:"+room.Text("code"), "join", nil)
	w.Player("eve").Refused(protocol.CodeNotFound, "charades:TYPO", "join", nil)
}

type canvas struct{ Ink int }

func (s *canvas) dot(c *game.RoomContext, in struct{ Size int }) (canvas, error) {
	c.Log().Debug("dot", "size", in.Size, "ink", s.Ink)
	s.Ink += in.Size
	return *s, nil
}

func TestCanvas_ReproducesDebuggingGuideBug(t *testing.T) {
	w := gametest.New(t, game.Game{Name: "paint", Room: game.RoomOf(game.On("dot", (*canvas).dot, game.Anyone))})
	w.Player("ann").OK("paint:cat", "dot", map[string]int{"size": 3})
	want(t, w.Player("bob").OK("paint:cat", "dot", map[string]int{"size": -50}), `{"ink":-47}`)
}

// avatar has all that belongs to one player, in whichever zone.
type avatar struct {
	Zone string // "" for a new player
	Next string // the zone that it is on the way to
	Gold int
}

var exits = map[string][]string{"": {"meadow"}, "meadow": {"cave"}, "cave": {"meadow"}}

func (a *avatar) travel(c *game.PlayerContext, in struct{ To string }) (game.None, error) {
	if a.Next != "" || !slices.Contains(exits[a.Zone], in.To) {
		return game.None{}, game.Refuse(protocol.CodeConflict, "you cannot go there now")
	}
	a.Next = in.To
	c.Deliver(game.Address{Topic: "zone:" + a.Next}, "arrive", c.Defer())
	return game.None{}, nil
}

func (a *avatar) arrived(c *game.PlayerContext, caller game.Caller, refused error) {
	if refused == nil {
		if a.Zone != "" {
			c.Deliver(game.Address{Topic: "zone:" + a.Zone}, "depart", game.None{})
		}
		a.Zone = a.Next
	}
	a.Next = ""
	c.Reply(caller, *a, refused)
}

var avatars = game.Game{Name: "avatar", Needs: []string{"zone"}, Player: game.PlayerOf(
	game.On("travel", (*avatar).travel),
	game.OnDelivered("arrive", (*avatar).arrived),
	game.Read("where", func(a avatar, _ *game.PlayerContext, _ game.None) (avatar, error) { return a, nil }),
)}

type zone struct{ Ticks int }

type spot struct{ X, Y int }

func residents(c *game.RoomContext) game.Table[spot] { return game.TableOf[spot](c, "residents") }

var zones = game.Game{Name: "zone", HasTopic: func(id string) bool { return id != "" && exits[id] != nil }, Room: game.RoomOf(
	game.OnDeliver("arrive", func(_ *zone, c *game.RoomContext, _ game.Caller) error {
		residents(c).Put(c.Player(), spot{})
		return nil
	}),
	game.OnDeliver("depart", func(_ *zone, c *game.RoomContext, _ game.None) error {
		residents(c).Delete(c.Player())
		c.Remove(c.Player())
		return nil
	}),
	game.OnJoin(func(_ *zone, c *game.RoomContext, _ game.None) error {
		if _, ok := residents(c).Get(c.Player()); !ok {
			return game.Refuse(protocol.CodeForbidden, "your avatar is in another zone")
		}
		c.SetTickInterval(100 * time.Millisecond)
		return nil
	}),
	game.OnTick(func(z *zone, c *game.RoomContext) {
		z.Ticks++
		if c.MemberCount() == 0 {
			c.SetTickInterval(0)
		}
	}),
)}

func TestWorld_AvatarIsInOneZone(t *testing.T) {
	w := gametest.New(t, avatars, zones)
	ann := w.Player("ann")
	ann.Refused(protocol.CodeConflict, "avatar:", "travel", gametest.JSON(`{"to":"cave"}`))
	ann.OK("avatar:", "travel", gametest.JSON(`{"to":"meadow"}`))
	ann.OK("zone:meadow", "join", nil)
	ann.Refused(protocol.CodeForbidden, "zone:cave", "join", nil)

	w.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Twice })
	want(t, ann.OK("avatar:", "travel", gametest.JSON(`{"to":"cave"}`)), `{"zone":"cave","next":"","gold":0}`)
	ann.OK("zone:cave", "join", nil)
	ann.Refused(protocol.CodeForbidden, "zone:meadow", "join", nil)

	ann.End()
	w.Advance(30 * 24 * time.Hour) // it would fail if an empty zone kept ticking
	w.Restart()
	want(t, w.Player("ann").OK("avatar:", "where", nil), `{"zone":"cave","next":"","gold":0}`)
	w.Player("ann").OK("zone:cave", "join", nil)
}

const oldestBuild = 42

type app struct {
	Build int `msgpack:",optional"` // 0 for an app that is too old to send it
}

func admit(_ *game.None, _ *game.RoomContext, in app) error {
	if in.Build < oldestBuild {
		return game.Refuse(protocol.CodeForbidden, "update the app")
	}
	return nil
}

var plaza = game.Game{Name: "plaza", Room: game.RoomOf(game.OnJoin(admit))}

func TestPlaza_TellsOldAppsToUpdate(t *testing.T) {
	w := gametest.New(t, game.Game{Name: "plaza", Room: game.RoomOf[game.None]()})
	w.Player("member").OK("plaza:a", "join", nil)
	w.Restart(plaza)

	for _, sent := range []any{nil, gametest.JSON(`{}`), gametest.JSON(`{"build":41}`)} {
		code, reply := w.Player("ann").Call("plaza:a", "join", sent)
		if code != protocol.CodeForbidden || !bytes.Contains(reply, []byte("update the app")) {
			t.Errorf("join with %v = %s %s, want forbidden with the advice to update", sent, code, reply)
		}
	}

	w.Player("bob").OK("plaza:a", "join", gametest.JSON(`{"build":42}`))
	if got := w.Members("plaza:a"); !slices.Equal(got, []string{"member", "bob"}) {
		t.Errorf("members = %v, want the earlier member and the new app", got)
	}
}

type circle struct{ Friends []string }

func (f *circle) befriend(_ *game.PlayerContext, friend string) error {
	f.Friends = append(f.Friends, friend)
	return nil
}

func (f *circle) refresh(c *game.PlayerContext, _ game.None) (game.None, error) {
	for _, friend := range f.Friends {
		monitor.Find(c, friend)
	}
	return game.None{}, nil
}

func (f *circle) found(c *game.PlayerContext, friend string, isConnected bool, err error) {
	if err == nil || game.IsNotFound(err) { // after another error, the app keeps what it shows
		c.Push("online", map[string]bool{friend: isConnected})
	}
}

var friends = game.Game{Name: "friends", Player: game.PlayerOf(
	game.OnDeliver("befriend", (*circle).befriend), game.On("refresh", (*circle).refresh), monitor.OnFound((*circle).found))}

func TestFriends_ShowsWhoIsOnline(t *testing.T) {
	w := gametest.New(t, friends)
	ann := w.Player("ann")
	bob := w.Player("bob")
	for _, friend := range []string{"bob", "eve"} {
		w.Deliver(game.Address{}, game.Address{Player: "ann", Topic: "friends:"}, "befriend", friend)
	}
	ann.Refused(protocol.CodeNotFound, "friends:", "befriend", "stranger")

	expect := func(when string, isBobOnline bool) {
		t.Helper()
		ann.OK("friends:", "refresh", nil)
		var got []string
		for _, push := range ann.Pushes() {
			got = append(got, push.String())
		}
		slices.Sort(got)
		if want := []string{`- online {"bob":` + strconv.FormatBool(isBobOnline) + "}", `- online {"eve":false}`}; !slices.Equal(got, want) {
			t.Errorf("%s: pushes = %q, want %q", when, got, want)
		}
	}

	expect("at first", true)
	bob.Drop()
	expect("after bob's connection dropped", false)
	bob.Resume()
	expect("after bob resumed", true)
	bob.End()
	expect("after bob's session ended", false)
}
