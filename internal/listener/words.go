package listener

import (
	"gamed/internal/listener/wordmode"
	"gamed/internal/wire"
)

// handleCommandLine handles one line of word mode. If it makes a call, its CALL frame is appended to calls.
func (c *Conn) handleCommandLine(in *readState, calls, line []byte) (updatedCalls []byte) {
	switch step := c.words.Execute(string(line), c.hasHello); step.Kind {
	case wordmode.Reply:
		if c.chargeRateLimit(in, wire.KindPing, 0) {
			c.writeAfterPendingAnswers(step.Text)
		}
	case wordmode.Hello:
		c.handleHello(in, step.Frame[wire.LengthSize:])
	case wordmode.Call:
		if c.admitCall(in, step.Ref) {
			return append(calls, step.Frame...)
		}
	case wordmode.Bye:
		in.mustStop = true
		in.gotBye = c.hasHello
		in.closeInfo = closeInfo{reason: ReasonBye}
	case wordmode.Close:
		in.stopWithGoaway(step.Code, step.Text)
	}
	return calls
}

// writeAfterPendingAnswers replies to a command that makes no call, after the replies to earlier commands.
func (c *Conn) writeAfterPendingAnswers(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.words.QueueReply(text) && !c.isClosing() {
		c.writeOrEnqueue(append([]byte(text), '\n'), false)
	}
}

// hasUnansweredTextCommands reports whether commands are awaiting replies.
func (c *Conn) hasUnansweredTextCommands() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.words != nil && c.words.IsWaiting()
}
