package player

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

const tokenTTL = time.Minute

// loginUntil logs in without a role, and returns the session.
func (r *rig) loginUntil(conn uint64, session string, expiry time.Time) string {
	hello := envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far, Session: session}
	hello.SetIdentity(part.Identity{ExpiresAt: expiry.Unix()})
	r.sayHello(hello)
	return r.conn(conn).welcome.Session
}

func (r *rig) sendExpired(conn uint64, f frames) heard {
	r.Post(envelope.Envelope{Kind: envelope.Frames, Flags: envelope.FlagExpired, Conn: conn, Node: far, Payload: f})
	return r.conn(conn)
}

// wantExpiredCall makes a call with an expired token on connection 1. It must either succeed, or close the socket.
func (r *rig) wantExpiredCall(ref uint64, topic, event string, wantsReply bool) {
	r.t.Helper()
	h := r.sendExpired(1, frames{}.call(ref, topic, event, nil))
	isClosed := h.goaway != nil && h.goaway.Code == protocol.CodeUnavailable && h.goaway.RetryMS == 0
	if isAnswered := len(h.replies) > 0; isAnswered != wantsReply || isClosed == wantsReply {
		r.t.Errorf("call %d, %s %s: replies = %+v, GOAWAY = %+v, want a reply = %t", ref, topic, event, h.replies, h.goaway, wantsReply)
	}
}

// runInPlay is run for a player who is in play in the topic "solo:", and whose token has just expired.
func runInPlay(t *testing.T, f func(t *testing.T, r *rig, session string)) {
	runWithClocksApart(t, func(t *testing.T, r *rig) {
		session := r.loginUntil(1, "", time.Now().Add(tokenTTL))
		r.call(1, 1, "solo:", "play", nil)
		time.Sleep(tokenTTL)
		f(t, r, session)
	})
}

func TestExpiredToken_CallsOnlyTopicsInPlay(t *testing.T) {
	runInPlay(t, func(t *testing.T, r *rig, session string) {
		r.wantExpiredCall(2, "solo:", "add", true)

		later := frames{}.call(4, "probe:a", "add", nil).call(5, "solo:", "add", nil)
		h := r.sendExpired(1, append(frames{}.call(3, "solo:", "get", nil), later...))
		if len(h.replies) != 1 || h.goaway == nil {
			t.Fatalf("replies = %+v, GOAWAY = %+v, want the reply to call 3, and GOAWAY", h.replies, h.goaway)
		}
		if h := r.sendExpired(1, frames{}.call(6, "solo:", "add", nil)); len(h.replies) > 0 {
			t.Errorf("a call behind the refused one got %+v, want no reply", h.replies)
		}

		r.loginUntil(2, session, time.Now().Add(tokenTTL))
		h = r.send(2, later)
		for ref, want := range map[uint64]int64{4: 1, 5: 2} {
			wantCode(t, h.reply(t, ref), protocol.CodeOK)
			fields := part.Payload(h.reply(t, ref).Payload).Fields()
			if got := fields.Int("n"); got != want {
				t.Errorf("after the login, call %d counted to %d, want %d", ref, got, want)
			}
		}
	})
}

func TestExpiredToken_CannotQueue(t *testing.T) {
	run(t, func(_ *testing.T, r *rig) {
		lobbies := part.SingleKind(part.Capabilities{OpensRooms: true}, func() part.Room { return nil })
		r.deps.Games["match"] = &part.Game{Name: "match", Player: r.deps.Games["solo"].Player, Room: lobbies}
		r.loginUntil(1, "", time.Now().Add(tokenTTL))
		r.call(1, 1, "match:", "play", nil)
		time.Sleep(tokenTTL)

		r.wantExpiredCall(2, "match:", "get", true)
		r.wantExpiredCall(3, "match:", "queue", false)
	})
}

// runMatched is run for a player whose token has expired while its ticket waited. The match "probe:a" has taken a stake from "probe:".
func runMatched(t *testing.T, f func(r *rig, session string)) {
	runWithClocksApart(t, func(_ *testing.T, r *rig) {
		session := r.loginUntil(1, "", time.Now().Add(tokenTTL))
		r.call(1, 1, "probe:", "add", nil)
		time.Sleep(tokenTTL)
		r.setInPlay("probe:", true)
		r.pushMatched("probe:a")
		f(r, session)
	})
}

func (r *rig) pushMatched(topic string) {
	r.entity(func(w *shard.Worker, p *Entity) {
		p.beginMessage()
		p.pushToOwnStream(matchedEvent, part.NewMap().Text("topic", topic).Payload())
		p.finishMessage(w)
	})
}

// joinMatch joins a room with an expired token. It uses two refs.
func (r *rig) joinMatch(ref uint64, session, topic string) {
	r.t.Helper()
	r.wantExpiredCall(ref, topic, "join", true)
	r.joinRoom(1, ref+1, session, topic)
}

func TestExpiredToken_PlaysMatchOfEarlierTicket(t *testing.T) {
	runMatched(t, func(r *rig, session string) {
		r.wantExpiredCall(2, "probe:", "get", true)
		r.joinMatch(3, session, "probe:a")
		time.Sleep(2 * playGrace)
		r.wantExpiredCall(5, "probe:a", "add", true)

		r.setInPlay("probe:", false)
		time.Sleep(playGrace - time.Second)
		r.wantExpiredCall(6, "probe:a", "get", true)
		time.Sleep(time.Second)
		r.wantExpiredCall(7, "probe:a", "join", false)
	})
}

func TestExpiredToken_KeepsMatchBehindLaterPushes(t *testing.T) {
	runMatched(t, func(r *rig, session string) {
		r.pushMatched("sums:a")
		r.entity(func(w *shard.Worker, p *Entity) {
			p.beginMessage()
			for range 1000 { // more than the history holds
				p.pushToOwnStream("news", nil)
			}
			p.finishMessage(w)
		})
		second := r.successor(r.Copy())
		defer second.Close()
		second.says(1, 1002)
		second.joinMatch(2, session, "probe:a")
	})
}

// Any game can push an event with the name of a match.
func TestExpiredToken_RecordsOnlyRoomsOfKnownGames(t *testing.T) {
	runMatched(t, func(r *rig, _ string) {
		for _, topic := range []string{"", "probe", "probe:", "probe:a b", "probe:" + strings.Repeat("a", protocol.MaxID+1), "unknown:a"} {
			r.pushMatched(topic)
			r.entity(func(_ *shard.Worker, p *Entity) {
				if want := []string{"probe:a"}; !slices.Equal(p.session.matches, want) {
					r.t.Errorf("after a match in %q, the matches are %q, want %q", topic, p.session.matches, want)
				}
			})
		}
	})
}

func TestExpiredToken_PlaysMatchThatPredecessorPushed(t *testing.T) {
	run(t, func(_ *testing.T, r *rig) {
		session := r.loginUntil(1, "", time.Now().Add(tokenTTL))
		r.pushMatched("probe:a")
		r.entity(func(w *shard.Worker, p *Entity) { // 0.5.0 writes no matches
			p.beginMessage()
			p.session.matches = nil
			p.dirty |= dirtySession
			p.finishMessage(w)
		})
		second := r.successor(r.Copy())
		defer second.Close()
		second.entity(func(_ *shard.Worker, p *Entity) { // the rig's copy cannot tell: it gets the whole state at a takeover
			if p.dirty&dirtySession == 0 {
				r.t.Error("the restore has not saved the match, so it may leave the history before the next move")
			}
		})

		second.says(1, 1)
		time.Sleep(tokenTTL)
		second.joinMatch(2, session, "probe:a")
	})
}

func TestExpiredToken_GainsOnlyItsMatch(t *testing.T) {
	for name, call := range map[string]func(r *rig, session string){
		"another room":         func(r *rig, _ string) { r.wantExpiredCall(2, "probe:b", "join", false) },
		"a call before a join": func(r *rig, _ string) { r.wantExpiredCall(2, "probe:a", "add", false) },
		"a match without play": func(r *rig, session string) {
			r.pushMatched("sums:a")
			r.joinMatch(2, session, "sums:a")
			r.wantExpiredCall(4, "sums:a", "add", false)
		},
		"an earlier match": func(r *rig, _ string) {
			r.pushMatched("probe:b")
			r.wantExpiredCall(2, "probe:a", "join", false)
		},
		"a play that the token begins": func(r *rig, _ string) {
			r.wantExpiredCall(2, "probe:", "rest", true)
			r.wantExpiredCall(3, "probe:", "play", true)
			time.Sleep(playGrace)
			r.wantExpiredCall(4, "probe:", "get", false)
		},
		"a match of an earlier session": func(r *rig, _ string) {
			r.loginUntil(2, "", time.Now())
			if h := r.sendExpired(2, frames{}.call(1, "probe:a", "join", nil)); h.goaway == nil {
				r.t.Errorf("join got %+v, want GOAWAY", h.replies)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { runMatched(t, call) })
	}
}

// The player queues again right after a game, and reads the wallet while the ticket waits. The app reads it again during the next game.
func TestExpiredToken_MatchResumesGamesOwnTopic(t *testing.T) {
	run(t, func(_ *testing.T, r *rig) {
		session := r.loginUntil(1, "", time.Now().Add(tokenTTL))
		r.call(1, 1, "probe:", "play", nil)
		time.Sleep(tokenTTL)
		r.setInPlay("probe:", false)
		r.wantExpiredCall(2, "probe:", "get", true)

		r.setInPlay("probe:", true)
		r.pushMatched("probe:a")
		r.joinMatch(3, session, "probe:a")
		time.Sleep(2 * playGrace)
		r.wantExpiredCall(5, "probe:", "get", true)
	})
}

func TestExpiredToken_KeepsMatchThroughFailover(t *testing.T) {
	runMatched(t, func(r *rig, session string) {
		second := r.successor(r.Copy())
		defer second.Close()
		second.says(1, 1)
		second.setInPlay("probe:", true)
		second.joinMatch(2, session, "probe:a")
		second.wantExpiredCall(4, "probe:a", "get", true)

		third := second.successor(second.Copy())
		defer third.Close()
		third.wantExpiredCall(5, "probe:a", "get", true)
	})
}

func TestExpiredToken_CannotCast(t *testing.T) {
	runInPlay(t, func(_ *testing.T, r *rig, _ string) { r.wantExpiredCall(0, "probe:a", "add", false) })
}

func TestExpiredToken_GetsCachedReply(t *testing.T) {
	runInPlay(t, func(_ *testing.T, r *rig, _ string) {
		r.call(1, 2, "probe:a", "add", nil)
		r.wantExpiredCall(2, "probe:a", "add", true)
	})
}

// The client is silent from before the expiry until after the end of the play.
func TestExpiredToken_HasFiveMinutesAfterPlay(t *testing.T) {
	runInPlay(t, func(_ *testing.T, r *rig, _ string) {
		time.Sleep(2 * playGrace)
		r.endPlay()

		time.Sleep(playGrace - time.Second)
		r.wantExpiredCall(2, "solo:", "get", true)
		time.Sleep(time.Second)
		r.wantExpiredCall(3, "solo:", "get", false)
	})
}

func TestExpiredToken_GainsNoTimeByPlayingAgain(t *testing.T) {
	runInPlay(t, func(_ *testing.T, r *rig, _ string) {
		r.wantExpiredCall(2, "solo:", "rest", true)
		r.wantExpiredCall(3, "solo:", "play", true)
		time.Sleep(playGrace)
		r.wantExpiredCall(4, "solo:", "get", false)
	})
}

func TestExpiredToken_GainsNothingFromEarlierPlay(t *testing.T) {
	run(t, func(_ *testing.T, r *rig) {
		r.loginUntil(1, "", time.Now().Add(tokenTTL))
		r.call(1, 1, "solo:", "play", nil)
		r.call(1, 2, "solo:", "rest", nil)
		time.Sleep(tokenTTL)
		r.wantExpiredCall(3, "solo:", "get", false)
	})
}

// The owner's time of day is an hour ahead of the gateway's, or an hour behind.
func TestExpiredToken_IsJudgedByGateway(t *testing.T) {
	for _, left := range []time.Duration{-time.Hour, time.Hour} {
		run(t, func(t *testing.T, r *rig) {
			r.loginUntil(1, "", time.Now().Add(left))
			wantCode(t, r.call(1, 1, "probe:a", "add", nil), protocol.CodeOK)
			r.call(1, 2, "solo:", "play", nil)

			r.wantExpiredCall(3, "solo:", "add", true)
			r.wantExpiredCall(4, "probe:a", "add", false)
		})
	}
}

// endPlay ends the play in "solo:" without a call of the client.
func (r *rig) endPlay() { r.setInPlay("solo:", false) }

// setInPlay begins or ends a play without a call of the client.
func (r *rig) setInPlay(topic string, isInPlay bool) {
	r.entity(func(w *shard.Worker, p *Entity) {
		p.beginMessage()
		p.findPart(topic).Player.(*probe).isInPlay = isInPlay
		p.finishMessage(w)
	})
}

// resumePlay puts the player in play after a failover, because the probe does not save that.
func (r *rig) resumePlay() {
	r.entity(func(_ *shard.Worker, p *Entity) { p.findPart("solo:").Player.(*probe).isInPlay = true })
}

func TestExpiredToken_KeepsItsFiveMinutesThroughFailover(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"the game ends the play": (*rig).endPlay,
		"a call ends the play":   func(r *rig) { r.wantExpiredCall(2, "solo:", "rest", true) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(_ *testing.T, r *rig) {
				r.loginUntil(1, "", time.Now().Add(tokenTTL))
				r.call(1, 1, "solo:", "play", nil)
				time.Sleep(tokenTTL)
				end(r)
				time.Sleep(playGrace - time.Second)

				next := r.successor(r.Copy())
				defer next.Close()
				next.wantExpiredCall(3, "solo:", "get", true)
				time.Sleep(time.Second)
				next.wantExpiredCall(4, "solo:", "get", false)
			})
		})
	}
}

func TestExpiredToken_GainsNoTimeByFailover(t *testing.T) {
	run(t, func(_ *testing.T, r *rig) {
		r.loginUntil(1, "", time.Now().Add(tokenTTL))
		r.call(1, 1, "solo:", "play", nil)
		time.Sleep(tokenTTL)
		r.wantExpiredCall(2, "solo:", "rest", true)
		time.Sleep(playGrace)

		next := r.successor(r.Copy())
		defer next.Close()
		next.resumePlay()
		next.wantExpiredCall(3, "solo:", "get", false)
	})
}

// The play ends before the gateway has told the new owner that the socket is still open.
func TestExpiredToken_HasFiveMinutesAfterPlayThatEndsInFailover(t *testing.T) {
	run(t, func(_ *testing.T, r *rig) {
		r.loginUntil(1, "", time.Now().Add(tokenTTL))
		r.call(1, 1, "solo:", "play", nil)
		time.Sleep(tokenTTL)

		next := r.successor(r.Copy())
		defer next.Close()
		next.resumePlay()
		next.endPlay()
		next.wantExpiredCall(2, "solo:", "get", true)
	})
}

func TestExpiredToken_FinishesPlaysInAllRooms(t *testing.T) {
	run(t, func(_ *testing.T, r *rig) {
		session := r.loginUntil(1, "", time.Now().Add(tokenTTL))
		for i := range uint64(maxTopics) {
			r.joinRoom(1, 2*i+1, session, fmt.Sprint("probe:", i))
			r.call(1, 2*i+2, fmt.Sprint("probe:", i), "play", nil)
		}
		r.call(1, 1000, "solo:", "play", nil)
		time.Sleep(tokenTTL)

		r.wantExpiredCall(1001, fmt.Sprint("probe:", maxTopics-1), "get", true)
		r.wantExpiredCall(1002, "solo:", "get", true)
	})
}

func TestLastPlays_FullListDropsPlayThatEndedFirst(t *testing.T) {
	var plays lastPlays
	for i := range maxPlays {
		plays.add(fmt.Sprint("probe:", i))
	}
	plays.list[3].endedAt = 20
	plays.list[7].endedAt = 10

	plays.add("probe:new")
	if len(plays.list) != maxPlays || plays.indexOf("probe:new") != 7 {
		t.Errorf("the list has %d plays, and the new one at %d; want %d and 7", len(plays.list), plays.indexOf("probe:new"), maxPlays)
	}
}
