//go:build integration

package hostile

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/client"
	"gamed/game"
	"gamed/internal/listener/routes"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// stop is a call that a guest makes before it leaves. A %d in the topic becomes the guest's number.
type stop struct{ name, topic, event string }

const finishedShow = "trivia:over"

var stops = []stop{
	{name: "a show that nobody has opened", topic: "trivia:unopened", event: "join"},
	{name: "invented shows", topic: "trivia:invented-%d", event: "join"},
	{name: "a show's lobby", topic: "trivia:lobby", event: "join"},
	{name: "a show's question", topic: "trivia:question", event: "join"},
	{name: "a finished show", topic: finishedShow, event: "join"},
	{name: "invented chats", topic: "chat:invented-%d", event: "join"},
	{name: "a lobby of duels", topic: "duel:", event: "find"}, // the guest joins the match too, which waits or runs
	{name: "a matchmaker of cards", topic: "cards:", event: "join"},
	{name: "odds", topic: "odds:final", event: "join"},
	{name: "the bank", topic: "bank:", event: "balance"},
}

// TestGuestsWhoLeave_FillNoNode: the guests of one address come and go, in each phase of each built-in game, until a small node lets no
// more in. Then guests of other addresses must get in, and a host must get a complete export. The full tier also tries each place alone.
func TestGuestsWhoLeave_FillNoNode(t *testing.T) {
	t.Run("everywhere", func(t *testing.T) {
		t.Parallel()
		playLeavers(t, stops, 0)
	})

	// Guests who stay in memory are charged to their address, which is refused for that. Those of a finished show leave only alarms, which
	// would need minutes to fill the node alone.
	t.Run("only alarms", func(t *testing.T) {
		t.Parallel()
		if !playLeavers(t, []stop{{topic: finishedShow, event: "join"}}, 68) {
			t.Error("no guest was refused by the quota of its address")
		}
	})

	for i, s := range stops {
		t.Run(s.name, func(t *testing.T) {
			tier.Require(t, tier.Full)
			playLeavers(t, stops[i:i+1], 45)
		})
	}
}

// TestPlayersWhoLeave_PayForTheirRooms: players with accounts have no quota of entries. Those of one address each open a match and leave
// at once, and the match waits for them. Their address must be limited before the node redirects everybody.
func TestPlayersWhoLeave_PayForTheirRooms(t *testing.T) {
	for _, dispatch := range []string{"sharded", "per-player"} { // with the second, a player's worker ends at the eviction
		t.Run(dispatch, func(t *testing.T) { playLeaversWithAccounts(t, dispatch) })
	}
}

func playLeaversWithAccounts(t *testing.T, dispatch string) {
	const mostPlayers, enoughRejections = 4000, 100
	v := newVault(t, "unused")
	n := startNodeForLeavers(t, v, "--dispatch", dispatch)
	defer logMemory(t, []*node{n})
	seatAudience(t, n, 0.62*(leaversLimitMiB<<20)) // so the address is limited as soon as it is large, however slow the machine

	var attempts, limited atomic.Int64
	var streams errgroup.Group
	for range 2 { // more of them would share their matches
		streams.Go(func() error {
			for attempts.Load() < mostPlayers && limited.Load() < enoughRejections {
				player := attempts.Add(1)
				switch p, err := loginFrom(n, mobAddress, v.mintToken(fmt.Sprint("eve-", player), "")); {
				case err == nil:
					p.visitStops(player, []stop{{topic: "duel:", event: "find"}})
				case strings.Contains(err.Error(), "GOAWAY"):
					limited.Add(1)
					sleep(t.Context(), 20*time.Millisecond)
				default:
					return err
				}
			}
			return nil
		})
	}
	testkit.Must(t, streams.Wait())
	t.Logf("%d players have come and gone", attempts.Load()-limited.Load())
	if limited.Load() < enoughRejections {
		t.Errorf("%d of %d logins were rejected, want the address limited", limited.Load(), attempts.Load())
	}

	p, err := loginFrom(n, &net.TCPAddr{IP: net.IPv4(127, 2, 0, 1)}, v.mintToken("ann", ""))
	if err != nil {
		t.Fatalf("a player of another address: %v", err)
	}
	p.leave()
}

// A node stops a stream of guests at 75 % of its limit, and redirects everybody at 85 %. Its measurements vary by 3 MiB whatever its size,
// and the newcomers take 1 MiB. So a smaller node would redirect them by chance.
const leaversLimitMiB = 64

func startNodeForLeavers(t *testing.T, v *vault, flags ...string) *node {
	cmd := exec.Command(testkit.Gamed(t))
	cmd.Env = append(os.Environ(), fmt.Sprintf("GOMEMLIMIT=%dMiB", leaversLimitMiB))
	n := startAs(t, cmd, append(flags, "--auth", "jwt", "--auth-key-file", v.file("sign.json"), "--guests", "--guests-per-address", "off",
		"--data-dir", t.TempDir())...)
	n.forgiven = true // a busy machine makes the store slow
	return n
}

// playLeavers begins with an audience that takes the node to a percentage of its limit.
func playLeavers(t *testing.T, stops []stop, startPercent float64) (hasMetQuota bool) {
	const contestants, newcomers = 20, 50
	v := newVault(t, "unused")
	n := startNodeForLeavers(t, v)
	defer logMemory(t, []*node{n})

	host, err := client.Dial(t.Context(), []string{n.Players}, client.Options{Token: v.mintToken("host", "host")})
	testkit.Must(t, err)
	defer host.Close()
	prepareShows(t, n, host, v.mintToken("feed", "feed"), contestants)

	seatAudience(t, n, startPercent/100*(leaversLimitMiB<<20))

	guests, hasMetQuota := streamLeavers(t, n, stops)
	t.Logf("%d guests have come and gone", guests)
	for i := range newcomers {
		from := &net.TCPAddr{IP: net.IPv4(127, 2, 0, byte(1+i))}
		p, err := loginNewGuest(n, from)
		if err != nil {
			t.Fatalf("newcomer %d: %v", i, err)
		}
		t.Cleanup(func() { _ = p.Close() })
		if reply, err := p.call(1, "trivia:lobby", "join", nil); err != nil || reply.Status != protocol.CodeOK {
			t.Fatalf("newcomer %d: join = %+v, %v", i, reply, err)
		}
	}

	if rows := countExportedRows(t, host); rows != contestants {
		t.Errorf("the export has %d rows, want %d", rows, contestants)
	}
	return hasMetQuota
}

// prepareShows leaves a show in each phase, and starts a match of odds.
func prepareShows(t *testing.T, n *node, host *client.Client, feedToken string, contestants int) {
	call := func(topic, event string, payload any) *part.Fields {
		reply, err := host.Call(t.Context(), topic, event, game.Encode(payload))
		testkit.Must(t, err)
		return new(reply.Fields())
	}
	awaitPhase := func(topic, phase string) {
		testkit.Await(t, topic+" is in the phase "+phase, func() bool { return call(topic, "stage", game.None{}).Text("phase") == phase })
	}

	question := map[string]any{"text": "Which?", "choices": []string{"this", "that"}, "answer": 0, "seconds": 120}
	for _, topic := range []string{"trivia:lobby", "trivia:question", finishedShow} {
		call(topic, "open", map[string]any{"questions": []any{question}, "prize": 0, "pause": 0, "pages": true, "export": true})
	}

	var players []*peer
	for range contestants {
		p, err := loginNewGuest(n, nil)
		testkit.Must(t, err)
		defer p.leave()
		for ref, topic := range []string{"trivia:question", finishedShow} {
			_, err = p.call(uint64(ref+1), topic, "join", nil)
			testkit.Must(t, err)
		}
		players = append(players, p)
	}
	for _, topic := range []string{"trivia:question", finishedShow} {
		call(topic, "start", game.None{})
		awaitPhase(topic, "question")
	}
	for _, p := range players {
		_, err := p.call(3, finishedShow, "answer", part.NewMap().Int("q", 1).Int("choice", 0).Payload())
		testkit.Must(t, err)
	}
	_, _ = host.Call(t.Context(), finishedShow, "close", nil) // it may have closed, because all have answered
	awaitPhase(finishedShow, "over")

	n.visit(feedToken, func(call func(string, string, *part.Map)) {
		call("odds:final", "event", part.NewMap().Int("seq", 1).Text("kind", "clock").Int("minute", 1))
	})
}

// seatAudience logs in guests of many addresses until the node uses this much memory. They stay to the end of the test.
func seatAudience(t *testing.T, n *node, bytes float64) {
	const perAddress, perStep = 200, 50
	var audience []*peer
	for ; n.metric("gamed_node_memory_used_bytes") < bytes; n.live() { // which collects garbage, so that the metric is fresh
		from := &net.TCPAddr{IP: net.IPv4(127, 3, 0, byte(1+len(audience)/perAddress))}
		for range perStep {
			p, err := loginNewGuest(n, from)
			testkit.Must(t, err)
			testkit.Must(t, p.SetDeadline(time.Time{}))
			t.Cleanup(func() { _ = p.Close() })
			audience = append(audience, p)
		}
	}

	t.Logf("the audience has %d guests, and the node uses %.0f MiB", len(audience), n.metric("gamed_node_memory_used_bytes")/(1<<20))
	every(t, 5*time.Second, func() bool {
		for _, p := range audience {
			_, _ = p.Write(wire.AppendPong(nil, wire.AppendUint(nil, 0))) // a guest who is dropped only makes room
		}
		return true
	})
}

// streamLeavers sends guests until the node has refused them all for a while. Guests who leave no alarms free their memory again, so they
// may trickle in forever. Their stream ends when many have come, or some time after the first refusal.
func streamLeavers(t *testing.T, n *node, stops []stop) (count int64, hasMetQuota bool) {
	const manyGuests, mostGuests = 10_000, 80_000
	const steadyAfter = 5 * time.Second // the node needs 2 s to see memory that has become free
	const longestTrickle = 20 * time.Second
	firstRefusal := sync.OnceValue(time.Now)
	var guests, refusedByQuota atomic.Int64
	leaveNoAlarms := func() bool { return n.metric("gamed_replica_alarms") < float64(min(guests.Load(), manyGuests))/10 }
	var lastLogin atomic.Pointer[time.Time]
	lastLogin.Store(new(time.Now()))

	var streams errgroup.Group
	for range 8 {
		streams.Go(func() error {
			for isSteady := false; !isSteady && guests.Load() < mostGuests; {
				p, err := loginNewGuest(n, mobAddress)
				switch {
				case err == nil:
					lastLogin.Store(new(time.Now()))
					guest := guests.Add(1)
					p.visitStops(guest, stops)
					isSteady = guest >= manyGuests && guest%100 == 0 && leaveNoAlarms()
				case strings.Contains(err.Error(), "GOAWAY"):
					if strings.Contains(err.Error(), "too many guests have come from your address") {
						refusedByQuota.Add(1)
					}
					isSteady = time.Since(*lastLogin.Load()) > steadyAfter || time.Since(firstRefusal()) > longestTrickle && leaveNoAlarms()
					sleep(t.Context(), 20*time.Millisecond)
				default:
					return err
				}
			}
			return nil
		})
	}
	testkit.Must(t, streams.Wait())
	return guests.Load(), refusedByQuota.Load() > 0
}

// loginNewGuest gets its token from another address than from, as somebody who has hoarded tokens would.
func loginNewGuest(n *node, from *net.TCPAddr) (*peer, error) {
	response, err := http.Post("http://"+n.Players+"/guest", "", nil) //nolint:noctx // the node's end cancels it
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var guest routes.Guest
	if err := json.NewDecoder(response.Body).Decode(&guest); err != nil {
		return nil, fmt.Errorf("POST /guest returned %s: %w", response.Status, err)
	}
	return loginFrom(n, from, guest.Token)
}

func loginFrom(n *node, from *net.TCPAddr, token string) (*peer, error) {
	c, err := (&net.Dialer{LocalAddr: from, Timeout: patience}).Dial("tcp", n.Players)
	if err != nil {
		return nil, err
	}
	_ = c.SetDeadline(time.Now().Add(2 * patience))
	p := wrapPeer(c.(stream))
	_, _ = p.Write(helloWith(token, "")) // if it fails, so does the read
	if _, err := p.next(wire.KindWelcome); err != nil {
		_ = p.Close()
		return nil, err
	}
	return p, nil
}

// visitStops ignores rejections, as an attacker would.
func (p *peer) visitStops(guest int64, stops []stop) {
	defer p.leave()
	for i, s := range stops {
		ref := uint64(2*i + 1)
		reply, err := p.call(ref, strings.Replace(s.topic, "%d", fmt.Sprint(guest), 1), s.event, nil)
		if err == nil && reply.Status == protocol.CodeOK && s.event == "find" {
			_, _ = p.call(ref+1, new(part.Payload(reply.Payload).Fields()).Text("topic"), "join", nil)
		}
	}
}

// leave sends BYE, and waits until the server has closed the connection.
func (p *peer) leave() {
	_, _ = p.Write(wire.AppendBye(nil))
	_, _, _ = p.last()
	_ = p.Close()
}

func countExportedRows(t *testing.T, host *client.Client) (rows int) {
	for at := (map[string]any{}); at != nil; {
		reply, err := host.Call(t.Context(), finishedShow, "export", game.Encode(at))
		testkit.Must(t, err)
		var page struct {
			CSV        string         `msgpack:"csv"`
			Next       map[string]any `msgpack:"next"`
			Incomplete bool           `msgpack:"incomplete"`
		}
		testkit.Must(t, reply.Decode(&page))
		if page.Incomplete {
			t.Errorf("the export is incomplete: %q", page.CSV)
		}
		rows += strings.Count(page.CSV, "\n")
		at = page.Next
	}
	return rows - 1 // the header
}
