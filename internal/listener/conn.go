package listener

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/listener/wordmode"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// dialect is the encoding that a client uses. The first byte of the connection determines it.
type dialect uint8

const (
	dialectNone      dialect = iota // nothing has been received yet
	dialectBinary                   // length and msgpack
	dialectJSON                     // JSON, one frame per line
	dialectWords                    // commands that people type
	dialectHTTP                     // an HTTP request; after a WebSocket upgrade the dialect becomes one of the two below
	dialectWebJSON                  // WebSocket, text messages
	dialectWebBinary                // WebSocket, binary messages
)

// phase is a connection's position in its life cycle. It only increases, except that each further HTTP request begins at phaseHello again.
type phase uint32

const (
	phaseHello    phase = iota // HELLO is not complete yet
	phaseLogin                 // the handler has HELLO; WELCOME has not been sent
	phaseLive                  // WELCOME has been sent
	phaseHTTP                  // instead of the two above: the HTTP server has a request that starts no WebSocket
	phaseHTTPIdle              // the request has been answered; the header of the next one is not complete yet
	phaseClosing               // the connection is closing: input is ignored, and no output is accepted
	phaseClosed                // the socket is closed
)

func (p phase) isHTTP() bool { return p == phaseHTTP || p == phaseHTTPIdle }

// Conn is one player's connection. Its methods are safe for concurrent use and never block. A node has very many of them, so everything
// that most connections do not need most of the time is behind a pointer.
type Conn struct {
	// The fields that every message needs come first, in two cache lines.

	srv       *Server
	mu        sync.Mutex // guards writing, and transport, tls, words, sendQueue, closeInfo
	transport transport  // never changes
	tls       *tlsLayer  // nil without TLS, or before its first byte
	id        uint64     // never changes
	phase     atomic.Uint32
	blocked   atomic.Bool // bytes wait in the send queue; set with mu held

	// The fields down to partial belong to the reader, the goroutine that reads this connection.
	stage         closeStage
	dialect       dialect    // does not change after Handler.Hello
	hasHello      bool       // HELLO has arrived; the handler has it, unless the login is deferred
	gotBye        bool       // the client said BYE: reading has stopped, but earlier calls have no reply yet
	isByeReported bool       // the handler knows of BYE and will close the connection
	proxy         proxyState // whether the connection came through a load balancer; does not change after its first bytes were read
	wastedFrames  uint16     // frames of the last read that were dropped, rejected or not rate-limited; see maxWastedFrames
	pollState
	attachment any    // nil, a *pendingLogin or an *httpExchange
	partial    []byte // the start of an incomplete frame

	lastFrameAt atomic.Int64 // when the last complete frame came
	acceptedAt  int64        // never changes

	limiter            frameLimiter
	inheritedRateUsage atomic.Int64 // rate limit usage of the player's earlier connections; the reader adds it to limiter

	pingedFor uint32      // used by the timer wheel alone: the low 32 bits of lastFrameAt at the time of the last PING
	remote    compactAddr // does not change after the first bytes were read
	wheelSlot uint16      // slot in the timer wheel; guarded by timerWheel.mu, like checkTick
	checkTick uint32      // the low bits of the tick of that slot
	pulse     pulseState

	// Written by the connection's reader goroutine, read by the timer wheel.
	partialSince   atomic.Int64 // when the first bytes of the frame in partial came; 0: partial is empty
	readerWakeupAt atomic.Int64 // when the reader's wait expires (for a closing client, or a read pause); 0: it is not waiting

	links [numListKinds]links // for each list that the connection is in; guarded by the owner of that list

	// Written by the reader before Handler.Hello, unchanged after it.
	player string
	token  *Identity // nil without authentication

	arrival   atomic.Pointer[arrival] // nil after HELLO
	words     *wordmode.Session       // nil unless the client types text commands (dialectWords); written by the reader
	web       *webSocket              // nil unless this is a WebSocket; written by the reader with mu held
	sendQueue *sendQueue              // nil when nothing waits
	closeInfo *closeInfo              // nil until the connection closes
}

// compactAddr is a netip.AddrPort without a zone. It needs only 18 bytes.
type compactAddr struct {
	ip   [16]byte
	port [2]byte
}

func newCompactAddr(a netip.AddrPort) compactAddr {
	return compactAddr{a.Addr().As16(), [2]byte{byte(a.Port() >> 8), byte(a.Port())}}
}

// ID returns the connection's number, which is unique in the process and never 0.
func (c *Conn) ID() uint64 { return c.id }

// Player returns the player's name, from the token or, without authentication, from HELLO.
func (c *Conn) Player() string { return c.player }

// Role returns the role in the token. Without authentication it is part.AnyRole.
func (c *Conn) Role() string {
	if c.token == nil {
		return part.AnyRole
	}
	return c.token.Role
}

// Token returns the claims of the client's token, or nil without authentication. The caller must not change it.
func (c *Conn) Token() *Identity { return c.token }

// Identity returns what the player's entity needs to know about the login.
func (c *Conn) Identity() part.Identity {
	var identity part.Identity
	if c.token != nil {
		identity = c.token.ForEntity()
	}

	identity.Network = c.RemoteAddr().Addr()
	if identity.Network.Is6() {
		identity.Network = netip.PrefixFrom(identity.Network, 64).Masked().Addr()
	}
	return identity
}

// Text reports whether the client uses a text encoding: JSON, or commands typed by a person.
func (c *Conn) Text() bool {
	return c.dialect == dialectJSON || c.dialect == dialectWebJSON || c.dialect == dialectWords
}

// RemoteAddr returns the client's address. Behind a load balancer it is the one in the PROXY header or in X-Forwarded-For.
func (c *Conn) RemoteAddr() netip.AddrPort {
	p := c.remote.port
	return netip.AddrPortFrom(netip.AddrFrom16(c.remote.ip).Unmap(), uint16(p[0])<<8|uint16(p[1]))
}

// Age returns the time since the connection was accepted.
func (c *Conn) Age() time.Duration { return time.Duration(c.srv.clock.now() - c.acceptedAt) }

// backlogFactor limits the bytes queued before WELCOME, or in all topic queues together, as a multiple of SendQueueBytes. When a client
// resumes, all its topics replay what it missed. If that did not fit, every new attempt to resume would fail too.
const backlogFactor = 3

// Send sends complete binary frames. It copies what it cannot write at once, so the caller may reuse frames. Frames sent before WELCOME are
// queued and sent after it. If more than SendQueueBytes are queued for the client, the connection is closed (slow_consumer). If the
// connection has ended, the frames are dropped.
func (c *Conn) Send(frames []byte) { c.Push(frames, nil) }

// Push is like Send, but each envelope.Mark in marks labels one frame as one that may be dropped or replaced. marks must be in the order of
// the frames. Marks matter only while bytes are queued for the client:
//   - part.ClassLatest: a newer push of the same topic and key replaces the queued one. It goes to the end of the queue.
//   - part.ClassDroppable: these pushes are dropped when more than half of SendQueueBytes would be queued.
//
// Bytes that are already being written cannot be replaced or dropped. These are the rest of an earlier Send or Push, and up to 8 KiB after
// it. A mark of part.ClassKept only names the topic of a reply, see Interleave.
func (c *Conn) Push(frames []byte, marks []envelope.Mark) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch phase(c.phase.Load()) {
	case phaseLive:
		switch blocked := c.blocked.Load(); {
		case !blocked && c.dialect == dialectBinary && c.tls == nil: // keeps the stack short, see epollTransport.read
			c.writeRaw(frames)
		case blocked:
			c.enqueueFrames(frames, marks)
		default:
			c.writeInClientDialect(frames)
		}
		c.chargeSendQueue()
	case phaseHello, phaseLogin:
		if c.sendQueue == nil {
			c.sendQueue = &sendQueue{}
		}
		if len(c.sendQueue.beforeWelcome)+len(frames) > backlogFactor*c.srv.opt.SendQueueBytes {
			c.requestCloseLocked(newGoawayClose(protocol.CodeSlowConsumer, "too much waited for WELCOME"))
			return
		}
		c.sendQueue.beforeWelcome = append(c.sendQueue.beforeWelcome, frames...)
	case phaseHTTP, phaseHTTPIdle, phaseClosing, phaseClosed:
	}
}

// Interleave keeps one topic from delaying another when the client reads slowly. From now on the kernel takes only a few unsent bytes. The
// rest waits in the send queue, where the topics take turns. Frames without a topic go first. It has no effect on a client that types text
// commands (word mode), whose output stays in order.
func (c *Conn) Interleave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isClosing() && c.dialect != dialectWords {
		c.isInterleaved = true
		c.transport.limitUnsentBytes()
	}
}

// IsBlocked reports whether bytes are queued for the client.
func (c *Conn) IsBlocked() bool { return c.blocked.Load() }

// maxBytesAhead is how much may wait in front of a topic's next push before the client counts as behind. It is enough to keep the link busy
// until the room has learned that the client is ready for more.
const maxBytesAhead = 3 * chunkSize

// IsBehind reports whether a topic should wait before it sends more of a large view. Pushes that can be dropped or replaced do not count,
// nor do other topics after Interleave: they may keep the link busy for ever.
func (c *Conn) IsBehind(topic string) bool {
	if !c.blocked.Load() {
		return false
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	o := c.sendQueue
	return o != nil && len(o.writing)-o.sent+o.backlog.reliableBytes(topic) > maxBytesAhead
}

// Welcome sends the WELCOME frame, with the addresses of other nodes, and then everything that waited for it. Only the first call has an
// effect, and only while the connection is open.
func (c *Conn) Welcome(frame []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if phase(c.phase.Load()) != phaseLogin {
		return
	}

	c.lastFrameAt.Store(c.srv.clock.now()) // a client that has waited for WELCOME was not idle
	c.phase.Store(uint32(phaseLive))
	owner := c.srv.opt.Owner(c.player)
	b := wire.AppendWelcomeAddrs(make([]byte, 0, 2*len(frame)), frame, c.sampleOtherNodeAddrs(), c.formatAddrForClient(owner))
	if o := c.sendQueue; o != nil {
		b = append(b, o.beforeWelcome...)
		o.beforeWelcome = nil
		if !c.blocked.Load() {
			c.sendQueue = nil
		}
	}

	c.writeInClientDialect(b)
	c.chargeSendQueue()
	c.srv.clock.scheduleCheck(c, c.lastFrameAt.Load()+min(int64(c.srv.opt.Heartbeat), int64(c.srv.opt.FrameTimeout)))
}

// HungUp reports whether the client has closed the connection, even if earlier input of the client has not been read yet. A client that
// sends text commands (word mode) may close only its sending side and still wait for replies; it has not hung up.
func (c *Conn) HungUp() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosing() {
		return true
	}
	view := c.transport.queryTCPState()
	return view.isGone || view.hasPeerClosed && c.words == nil
}

// Silence returns how long ago the client's last bytes reached this machine. After a pause of the process, that is long before they were
// read. It returns 0 if that is unknown.
func (c *Conn) Silence() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosing() {
		return 0
	}
	return c.transport.queryTCPState().silence
}

// Goaway closes the connection. The send queue and then a GOAWAY are written, for at most WriteTimeout. The client gets a moment to read
// them, then the socket closes. retryMS is the delay in milliseconds before the client may reconnect, or -1 for never. Only the first call
// that closes the connection counts.
func (c *Conn) Goaway(code protocol.Code, reason string, retryMS int64) {
	c.requestClose(closeInfo{reason: reasonOf(code), code: code, text: reason, retryMS: retryMS})
}

// Close closes the connection without a GOAWAY. The send queue is still written, for at most WriteTimeout.
func (c *Conn) Close() { c.requestClose(closeInfo{reason: ReasonClosed}) }
