//go:build integration

package hostile

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/admin"
	"gamed/internal/listener/routes"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/wire"
)

// guestToken asks for a new guest, or renews the token old.
func (n *node) guestToken(old string) (guest routes.Guest) {
	n.t.Helper()
	request, err := http.NewRequestWithContext(n.t.Context(), http.MethodPost, "http://"+n.Players+"/guest", nil)
	testkit.Must(n.t, err)
	request.Close = true
	if old != "" {
		request.Header.Set("Authorization", "Bearer "+old)
	}

	response, err := http.DefaultClient.Do(request)
	testkit.Must(n.t, err)
	testkit.Must(n.t, errors.Join(json.NewDecoder(response.Body).Decode(&guest), response.Body.Close()))
	return guest
}

// visit logs in, plays, and sends BYE.
func (n *node) visit(token string, play func(call func(topic, event string, payload *part.Map))) {
	n.t.Helper()
	c, err := client.Dial(n.t.Context(), []string{n.Players}, client.Options{Token: token})
	testkit.Must(n.t, err)
	play(func(topic, event string, payload *part.Map) {
		_, err := c.Call(n.t.Context(), topic, event, payload)
		testkit.Must(n.t, err)
	})
	testkit.Must(n.t, c.Close())
}

// hasState reports whether a player or a topic has state, in memory or in the store.
func (n *node) hasState(name string) bool {
	n.t.Helper()
	var err error
	if strings.Contains(name, ":") {
		_, err = admin.GetRoomState.Call(n.t.Context(), n.Client(""), admin.RoomStateQuery{Topic: name})
	} else {
		_, err = admin.GetPlayerState.Call(n.t.Context(), n.Client(""), admin.PlayerStateQuery{Player: name, Topic: "hoard:"})
	}

	if refusal, ok := errors.AsType[*admin.StatusError](err); ok && refusal.Status == http.StatusNotFound {
		return false
	}
	testkit.Must(n.t, err)
	return true
}

// TestGuestData_ExpiresWithLastToken: a guest's state expires with its last token, both in memory and in the store. A guest who renews
// the token without logging in keeps everything, and so does a room that an account has changed.
func TestGuestData_ExpiresWithLastToken(t *testing.T) {
	t.Parallel()
	for where, idle := range map[string]string{"in memory": "1h", "in the store": "1s"} {
		t.Run(where, func(t *testing.T) {
			t.Parallel()
			v := newVault(t, "unused")
			args := []string{"--auth", "jwt", "--auth-key-file", v.file("sign.json"), "--guests", "--guest-ttl", "12s", "--idle", idle,
				"--data-dir", t.TempDir()}
			n := startAs(t, hoardCommand(), args...)
			n.forgiven = true // a busy machine makes the store slow

			bytes := func() *part.Map { return part.NewMap().Int("bytes", 10) }
			loyal, gone := n.guestToken(""), n.guestToken("")
			n.visit(loyal.Token, func(call func(string, string, *part.Map)) { call("hoard:", "grow", bytes()) })
			n.visit(gone.Token, func(call func(string, string, *part.Map)) {
				call("hoard:", "give", part.NewMap().Text("to", "invented").Text("text", "hi"))
				call("hoard:", "grow", bytes())
				call("hoard:shared", "store", bytes())
				call("hoard:own", "store", bytes())
			})
			n.visit(v.token("ann"), func(call func(string, string, *part.Map)) {
				call("hoard:shared", "store", bytes())
				call("hoard:", "give", part.NewMap().Text("to", "guest-absent").Text("text", "hi"))
				call("hoard:", "give", part.NewMap().Text("to", "bob").Text("text", "hi"))
			})

			ending := []string{gone.Player, "hoard:own", "guest-absent"}
			for _, name := range ending {
				testkit.Await(t, name+" has state", func() bool { return n.hasState(name) })
			}
			for _, name := range ending {
				testkit.Await(t, name+" has expired", func() bool {
					loyal = n.guestToken(loyal.Token)
					time.Sleep(100 * time.Millisecond)
					return !n.hasState(name)
				})
			}

			n.visit(loyal.Token, func(func(string, string, *part.Map)) {})
			for name, lasts := range map[string]bool{loyal.Player: true, "hoard:shared": true, "bob": true, "invented": false} {
				if n.hasState(name) != lasts {
					t.Errorf("hasState(%s) = %v, want %v", name, !lasts, lasts)
				}
			}
		})
	}
}

// TestSlowClient_SurvivesUnsolicitedPushes: a player reads nothing for a while, and a stranger sends her gifts. Even within the limit for
// strangers they would fill her socket in the end. So they must stop while she is behind, and all arrive when she reads again.
func TestSlowClient_SurvivesUnsolicitedPushes(t *testing.T) {
	t.Parallel()
	n := startAs(t, hoardCommand())
	ann, _ := mustLogin(t, n.Players, "ann", "")
	for ref, room := range []string{"chat:a", "chat:b"} { // with two rooms, the kernel takes only a few unsent bytes
		_, err := ann.call(uint64(ref+1), room, "join", nil)
		testkit.Must(t, err)
	}

	// Her own calls fill her receive buffer, until the server's kernel cannot send any more.
	for ref := 3; n.metric("gamed_listener_connections_blocked") == 0; ref++ {
		_, err := ann.Write(echoOf(ref, 30_000))
		testkit.Must(t, err)
		time.Sleep(20 * time.Millisecond)
	}

	const gifts = 8
	eve, _ := mustLogin(t, n.Players, "eve", "")
	for ref := range uint64(gifts) { // half of what a player with an empty socket takes at once
		_, err := eve.call(ref+1, "hoard:", "give", part.NewMap().Text("to", "ann").Text("text", longLine).Payload())
		testkit.Must(t, err)
		time.Sleep(50 * time.Millisecond)
	}
	testkit.Await(t, "unsolicited pushes are held back", func() bool { return n.metric("gamed_player_unasked_pushes_refused_total") > 0 })

	for range gifts {
		_, err := ann.next(wire.KindPush)
		testkit.Must(t, err)
	}
}
