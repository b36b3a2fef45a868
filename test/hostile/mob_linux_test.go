//go:build integration

package hostile

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/wire"
)

// abuse is one way to fill a server's memory within the rate limit.
type abuse struct {
	name   string
	isDeaf bool // the player does not read
	// from this frame on the player resets its socket each second, and resumes; 0: never
	resumesFrom int
	// call returns the nth frame of a player. A ref of 0 makes it a cast.
	call func(player, n int) []byte
}

var abuses = []abuse{
	{name: "pairs talk in many rooms", call: func(player, n int) []byte {
		room := fmt.Sprintf("chat:pair%d-%d", player/2, n/34%128)
		if n%34 == 0 {
			return callOf(0, room, "join", part.NewMap())
		}
		return callOf(0, room, "say", part.NewMap().Text("text", longLine))
	}},
	{name: "long answers are not read", isDeaf: true, call: func(_, n int) []byte {
		return callOf(n+1, "echo:", "e", part.NewMap().Text("text", strings.Repeat(longLine, 5)))
	}},
	{name: "players grow", call: func(_, n int) []byte {
		return callOf(n+1, fmt.Sprint("hoard:", n), "grow", part.NewMap().Int("bytes", 100_000))
	}},
	{name: "rooms grow", call: func(player, n int) []byte {
		return callOf(n+1, fmt.Sprint("hoard:", player), "store", part.NewMap().Int("bytes", 900))
	}},
	{name: "invented players get gifts", call: func(player, n int) []byte {
		return callOf(n+1, "hoard:", "give", part.NewMap().Text("to", fmt.Sprintf("nobody-%d-%d", player, n)).Text("text", longLine))
	}},
	{name: "gifts wait for a player of the show", call: func(_, n int) []byte {
		return callOf(n+1, "hoard:", "give", part.NewMap().Text("to", "fan-0").Text("text", longLine))
	}},
	{name: "rooms of all games are named", call: func(player, n int) []byte {
		id := fmt.Sprintf("%d-%d", player, n)
		if n%5 == 4 {
			return callOf(n+1, "duel:", "find", part.NewMap().Raw("labels", part.NewMap().Text("of", id).Payload()))
		}
		return callOf(n+1, []string{"chat:", "trivia:", "odds:", "cards:"}[n%5]+id, "join", part.NewMap())
	}},
	{name: "members of many rooms resume again and again", resumesFrom: 200, call: func(player, n int) []byte {
		return callOf(n+1, fmt.Sprintf("trivia:%d-%050d", player, n), "join", part.NewMap())
	}},
	{name: "long frames are not completed", call: func(_, n int) []byte {
		if n > 0 {
			return nil
		}
		return callOf(1, "echo:", "e", part.NewMap().Text("text", strings.Repeat(longLine, 30)))[:59_000]
	}},
}

// mobAddress is where all hostile players come from. Honest ones come from 127.0.0.1.
var mobAddress = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 66)}

// mob is a group of hostile players with valid tokens. Each reconnects when its socket is closed.
type mob struct {
	nodes     []*node
	perSecond int // calls of each player
	addresses int // the number of addresses from mobAddress on that the players share; 0 counts as 1
	logins    atomic.Int64
	isSlow    atomic.Bool // each player makes only one call in five seconds
}

// mintToken is faster than vault.token, which starts a process.
func (v *vault) mintToken(player, role string) string {
	v.t.Helper()
	keys, err := auth.ReadKeys(v.file("sign.json"))
	testkit.Must(v.t, err)
	token, err := auth.Mint(keys[0], "gamed", auth.Claims{Player: player, Role: role}, time.Now(), time.Now().Add(time.Hour))
	testkit.Must(v.t, err)
	return token
}

// attack runs until the test ends. Neighbours in pairs use the same abuse.
func (m *mob) attack(t *testing.T, v *vault, players int, kinds []abuse) {
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for i := range players {
		token := v.mintToken(fmt.Sprint("eve-", i), "")
		wg.Go(func() {
			sent := 0
			pause := time.Duration(i) * 5 * time.Millisecond // an address may open 200 connections a second
			for sleep(t.Context(), pause) {
				m.abuseOneConnection(t.Context(), i, token, &kinds[i/2%len(kinds)], &sent)
				pause = time.Second + time.Duration(i)*4*time.Millisecond
			}
		})
	}
}

func sleep(ctx context.Context, d time.Duration) (isAwake bool) {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func (m *mob) abuseOneConnection(ctx context.Context, player int, token string, kind *abuse, sent *int) {
	from := &net.TCPAddr{IP: slices.Clone(mobAddress.IP)}
	from.IP[len(from.IP)-1] += byte(player % max(m.addresses, 1))
	dialer := tls.Dialer{NetDialer: &net.Dialer{LocalAddr: from},
		Config: &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}}
	c, err := dialer.DialContext(ctx, "tcp", m.nodes[player%len(m.nodes)].Players)
	if err != nil {
		return
	}

	raw := c.(*tls.Conn).NetConn()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	defer func() { _ = raw.Close() }()

	p := wrapPeer(c.(stream))
	_, _ = p.Write(helloWith(token, wire.LastSession))
	if _, err := p.next(wire.KindWelcome); err != nil {
		return
	}

	m.logins.Add(1)
	if !kind.isDeaf {
		go func() { _, _ = io.Copy(io.Discard, p.r) }()
	}
	for err == nil {
		var frames []byte
		for range m.perSecond {
			frames = append(frames, kind.call(player, *sent)...)
			*sent++
			if m.isSlow.Load() {
				sleep(ctx, 4*time.Second)
				break
			}
		}
		if _, err = p.Write(frames); !sleep(ctx, time.Second) {
			return
		}
		if kind.resumesFrom > 0 && *sent >= kind.resumesFrom {
			return
		}
	}
}
