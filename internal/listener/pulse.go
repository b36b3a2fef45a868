package listener

import (
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/wire"
)

// A machine that loses power does not close its connections, so a client can detect the failure only by a timeout. The node therefore
// promises a frame every timing.ClientHeartbeat to each player who is in play, that is, whose game asks for fast failure detection. Any
// frame counts. PULSE is the heartbeat that is sent when there is no other traffic, and it gets no reply. See docs/adr/0092.
const (
	// After a broadcast, all members' heartbeats would be due in the same tick. Jitter makes each one early by fewer than this many ticks.
	pulseSpreadTicks = 20
	// If WELCOME takes longer, PULSE tells the client that this node is alive, and that another node would not be faster. It is
	// repeated until WELCOME: clients that gave up and logged in again would keep a busy cluster working for sockets that are closed.
	loginPulseDelay = 500 * time.Millisecond
	// On a slow uplink a large call takes seconds, and the client's PING waits behind it. Without a PULSE the client would take the node
	// for dead, and begin the same upload again on another connection.
	uploadPulseInterval = time.Second
)

var (
	pulseFrame   = wire.AppendPulse(nil, timing.ClientHeartbeat.Milliseconds())
	noPulseFrame = wire.AppendPulse(nil, 0)
)

// pulseMode says whether the node has promised the client a heartbeat: at least one frame in each announced interval.
type pulseMode uint8

const (
	pulseUnwanted pulseMode = iota // HELLO did not ask for PULSE
	pulseLogin                     // no heartbeat is promised, and the client has received no frame yet
	pulseOff                       // no heartbeat is promised
	pulseOn
	pulseEnding // the player no longer needs fast failure detection. The next PULSE turns the heartbeat off
)

// pulseState is guarded by Conn.mu.
type pulseState struct {
	writtenTick uint16 // the low bits of the timer wheel's tick at the last PULSE, or any later write while one is promised
	mode        pulseMode
}

func (p pulseState) isPromised() bool { return p.mode >= pulseOn }

// SetInPlay sets whether the client must detect within seconds that this node has stopped responding. It has no effect before WELCOME, or
// if the client's HELLO did not ask for PULSE.
func (c *Conn) SetInPlay(isInPlay bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.pulse.mode == pulseUnwanted || phase(c.phase.Load()) != phaseLive:
	case isInPlay && !c.pulse.isPromised():
		c.pulse.mode = pulseOn
		c.writePulse(pulseFrame)
		c.srv.clock.scheduleCheck(c, c.nextPulseAt(c.srv.clock.now()))
	case isInPlay:
		c.pulse.mode = pulseOn
	case c.pulse.isPromised(): // send nothing now: one quiz question can eliminate a million players at once
		c.pulse.mode = pulseEnding
	}
}

// enablePulse is called for a HELLO that asks for PULSE.
func (c *Conn) enablePulse(now int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pulse.mode = pulseLogin
	c.srv.clock.scheduleCheck(c, now+int64(loginPulseDelay))
}

// sendPulseIfDue is called by the timer wheel, and sends a PULSE heartbeat if one is due. It returns when to call it again, or 0 for never.
func (c *Conn) sendPulseIfDue() (nextCheck int64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	isAwaitingWelcome := c.pulse.mode != pulseUnwanted && phase(c.phase.Load()) == phaseLogin
	if c.isClosing() || !isAwaitingWelcome && !c.pulse.isPromised() {
		return 0
	}

	now := c.srv.clock.now() // not the time of the tick, which may be before the last write
	due := c.lastFrameAt.Load() + int64(loginPulseDelay)
	if c.pulse.mode != pulseLogin {
		due = c.nextPulseAt(now)
	}
	if now < due {
		return due
	}

	if c.pulse.mode == pulseOn {
		c.writePulse(pulseFrame)
	} else {
		c.pulse.mode = pulseOff
		c.writePulse(noPulseFrame)
	}
	return c.nextPulseAt(now)
}

// pulseDuringUpload sends a PULSE in each uploadPulseInterval while a frame of the client is incomplete. It returns when to call it again.
func (c *Conn) pulseDuringUpload(partialSince, now int64) (nextCheck int64) {
	if due := partialSince + int64(uploadPulseInterval); now < due {
		return due
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	isDue := c.currentTick()-c.pulse.writtenTick >= uint16(uploadPulseInterval/tick)
	switch {
	case !isDue || c.pulse.mode == pulseUnwanted || c.isClosing():
	case c.pulse.isPromised():
		c.writePulse(pulseFrame)
	default:
		c.writePulse(noPulseFrame)
	}
	return now + int64(uploadPulseInterval)
}

// nextPulseAt returns when a promised PULSE is due, unless something else is written first. c.mu is held.
func (c *Conn) nextPulseAt(now int64) int64 {
	nowTick := now / int64(tick)
	writtenTick := nowTick - int64(int16(uint16(nowTick)-c.pulse.writtenTick))
	earlyTicks := 1 + int64(c.id%pulseSpreadTicks) // the wheel is up to one tick late
	return (writtenTick-earlyTicks)*int64(tick) + int64(timing.ClientHeartbeat)
}

// writePulse writes a PULSE frame. c.mu is held.
func (c *Conn) writePulse(frame []byte) {
	c.pulse.writtenTick = c.currentTick() // also if the frame has to wait in the send queue
	c.srv.metrics.pulses.Inc()
	c.writeInClientDialect(frame)
}

// recordWriteForPulse postpones the next PULSE. c.mu is held.
func (c *Conn) recordWriteForPulse() {
	if c.pulse.isPromised() {
		c.pulse.writtenTick = c.currentTick()
	}
}

func (c *Conn) currentTick() uint16 { return uint16(c.srv.clock.now() / int64(tick)) }
