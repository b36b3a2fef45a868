package player

import (
	"gamed/internal/part"
	"gamed/internal/wire"
)

// After a start from the store, the player may be behind what its client has seen. Example: a power cut has undone Ann's answer, whose
// reply she has. So her own stream jumps, and her next resumes find a gap until she has received something newer. A gap brings the state
// of each topic in which she has a player part, and that shows her page that the answer is missing.
//
// The stream jumps when it is next used, so a start changes no record of a player who does not return.

// storedEndKey is the key, in the first push after a jump, of the offset at which the stored stream ended.
const storedEndKey = "after"

// needsJump is false for a player without a session, because a client forgets its offsets with its session.
func (p *Entity) needsJump() bool {
	return p.session != nil && p.session.historyTerm != p.HistoryTerm()
}

// jumpAfterStart must be called before the own stream gets a push, or is read for a resume.
func (p *Entity) jumpAfterStart() {
	if p.needsJump() {
		p.jump(part.NewMap().Int(storedEndKey, int64(p.ownStream.Offset())).Payload())
	}
}

func (p *Entity) jump(reset part.Payload) {
	s := p.session
	p.ownStream.Jump(&p.local.Change, s.historyTerm, p.HistoryTerm())
	s.historyTerm = p.HistoryTerm()
	p.dirty |= dirtySession
	p.pushToOwnStream(wire.EventOffsetReset, reset)
}

// ownPushesForResume returns the last pushes of the own stream, for a client that has it up to seen. If the client has missed some, it gets
// only a new offset.
//
// A client that is where the stored stream ended has missed none, although the stream has jumped. Otherwise its library would take a join
// that the store has lost for a membership that has ended, and would not repeat it.
func (p *Entity) ownPushesForResume(seen uint64) (frames [][]byte, missed bool) {
	if frames, missed = p.ownStream.Since(seen); !missed {
		return frames, false
	}
	if history := p.ownStream.Frames(); len(history) > 0 && isJumpFrom(history[0], seen) {
		return history, false
	}

	p.pushToOwnStream(wire.EventOffsetReset, part.EmptyMap)
	frames, _ = p.ownStream.Since(p.ownStream.Offset() - 1)
	return frames, true
}

func isJumpFrom(frame []byte, offset uint64) bool {
	push, _ := wire.ParsePush(frame[wire.LengthSize:])
	fields := part.Payload(push.Payload).Fields()
	return string(push.Event) == wire.EventOffsetReset && fields.Has(storedEndKey) && uint64(fields.Int(storedEndKey)) == offset
}
