package player

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// A session's id is 16 bytes in hex: 8 random bytes, the time of the login (6 bytes, in milliseconds), and a checksum with the player's
// key.
//
// The time tells which of two sessions is the later one, although the player remembers only its current session. The checksum distinguishes
// an id of this player from any other text.
const (
	loginShift    = 16
	sessionIDSize = 16
)

// maxClockSkewMS is how far the clocks of two gateways may differ, in milliseconds. Two logins whose timestamps are closer than that are
// ordered by their arrival instead, if the socket of the second is still open.
const maxClockSkewMS = 100

func newSessionID(key string, loginMS uint64) string {
	var id [sessionIDSize]byte
	_, _ = rand.Read(id[:8]) // never fails
	binary.BigEndian.PutUint64(id[8:], loginWithChecksum(key, id[:8], loginMS))
	return hex.EncodeToString(id[:])
}

func loginWithChecksum(key string, random []byte, loginMS uint64) uint64 {
	sum := xxhash.Sum64(binary.BigEndian.AppendUint64(append([]byte(key), random...), loginMS))
	return loginMS<<loginShift | sum>>(64-loginShift)
}

// loginTimeOf returns the time of the login that a session goes back to. ok is false if id is not a session of this player.
func loginTimeOf(key, id string) (loginMS uint64, ok bool) {
	b, err := hex.DecodeString(id)
	if err != nil || len(b) != sessionIDSize {
		return 0, false
	}
	sealed := binary.BigEndian.Uint64(b[8:])
	loginMS = sealed >> loginShift
	return loginMS, sealed == loginWithChecksum(key, b[:8], loginMS)
}

// nextSessionID returns the id of the session that a HELLO begins.
//
// A resume that comes after its session has expired is not a new login, so the new id keeps the old login time. If the new session's
// WELCOME is lost, the client tries to resume the old session again, and must not be told that a later login has replaced it.
func (p *Entity) nextSessionID(w *shard.Worker, hello *envelope.Envelope) string {
	if login, ok := loginTimeOf(p.Key, hello.Session); ok {
		return newSessionID(p.Key, login)
	}
	login := cmp.Or(hello.Received, uint64(p.deps.Clock.Of(w.Now()).UnixMilli()))
	if p.session != nil {
		last, _ := loginTimeOf(p.Key, p.session.id)
		login = max(login, last+1)
	}
	return newSessionID(p.Key, login)
}

// rejectIfSupersededLogin rejects a HELLO that names a session which a later login has replaced. Example: Ann's laptop sleeps, and she logs
// in on her phone. When the laptop wakes up, its library reconnects by itself. That must not end the session of the phone.
//
// It also rejects a login that its gateway got before the current one. Example: a HELLO waits in the link to a paused owner, and the client
// gives up and logs in again. When the first HELLO arrives at last, it must not end that session.
func (p *Entity) rejectIfSupersededLogin(now time.Time, hello *envelope.Envelope) bool {
	if p.session == nil {
		return false
	}

	currentLogin, _ := loginTimeOf(p.Key, p.session.id)
	goaway := wire.Goaway{Code: protocol.CodeReplaced, Reason: "the player has logged in again since this session began", RetryMS: -1}
	switch namedLogin, isResume := loginTimeOf(p.Key, hello.Session); {
	case isResume && namedLogin < currentLogin:
	case !isResume && p.isReceivedBefore(now, hello, currentLogin):
		goaway = wire.Goaway{Code: protocol.CodeUnavailable, Reason: "a later login has superseded this one", RetryMS: 1000}
	default:
		return false
	}

	p.sendToConn(p.gatewayOf(hello), hello.Conn, envelope.FlagClose, wire.AppendGoaway(nil, goaway))
	return true
}

// isReceivedBefore reports whether a gateway surely got a HELLO before a login. A login in the future proves nothing: a stop of all nodes
// has set cluster time back since, and the player must not be locked out until it has caught up.
func (p *Entity) isReceivedBefore(now time.Time, hello *envelope.Envelope, loginMS uint64) bool {
	isInFuture := loginMS > uint64(p.deps.Clock.Of(now).UnixMilli())+maxClockSkewMS
	return !isInFuture && hello.Received != 0 && hello.Received+maxClockSkewMS <= loginMS
}

// isFromLostSocket reports whether a HELLO is the one that has begun the session, although a table has since declared its gateway dead. The
// gateway repeats it until WELCOME comes. A second session would replace the one of the first WELCOME, and lock the client out.
func (p *Entity) isFromLostSocket(hello *envelope.Envelope) bool {
	s := p.session
	return s != nil && s.lostConn == hello.Conn && s.node == p.gatewayOf(hello)
}

// mayPrecedeLogin reports whether a HELLO is a new login whose timestamp is not after the session's. Within maxClockSkewMS that proves
// nothing. But a client whose connection has broken logs in again so soon, and its first HELLO may then arrive last.
//
// It also reports a HELLO that names an expired session of the current login. It may be older than the one that began the current session.
func (p *Entity) mayPrecedeLogin(hello *envelope.Envelope) bool {
	currentLogin, _ := loginTimeOf(p.Key, p.session.id)
	if namedLogin, isResume := loginTimeOf(p.Key, hello.Session); isResume {
		return namedLogin == currentLogin && hello.Session != p.session.id
	}
	return hello.Session == "" && hello.Received != 0 && hello.Received <= currentLogin
}
