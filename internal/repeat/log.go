package repeat

import (
	"encoding/binary"
	"hash/crc32"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/state"
	"gamed/protocol"
)

// Bounds of the commands that are kept, in bytes.
const (
	maxEntity = 1 << 20   // of one entity
	maxNode   = 256 << 20 // of all entities that a node runs
	counted   = 4 << 10   // logs up to this length do not count for maxNode; in normal operation none is longer
	keptSpare = 512       // an empty log keeps its memory up to this size
)

// Policy is shared by the entities of a node. It may be used from many goroutines. A nil Policy keeps no commands: with the policy quorum
// only one side of a split serves, so there is nothing to merge.
type Policy struct {
	apart atomic.Bool
	bytes atomic.Int64 // the length of all logs that are longer than counted
}

// SetApart sets whether some node cannot be reached that may have an older copy of an entity and go on from it. While it is true, no log
// drops a command.
func (p *Policy) SetApart(apart bool) {
	if p != nil {
		p.apart.Store(apart)
	}
}

// Apart returns what SetApart has set.
func (p *Policy) Apart() bool { return p != nil && p.apart.Load() }

// limit returns the greatest length that a log may have now. It shrinks as the node's memory for logs fills up, so the longest logs, those
// of the busiest entities, are given up first.
func (p *Policy) limit() int {
	return int(min(maxEntity, max(0, maxNode-p.bytes.Load())/(maxNode/2/maxEntity)))
}

// Section is the section of an entity's state that holds its log. It has two numbers and then the commands. The first number is that of
// the first command. The second is 0; if the log was given up, it is the number after the last command, and Log.sum follows.
const Section = "kept"

// Log is the commands that an entity keeps. The commands of an entity are numbered from 1. Those before first are part of every copy that
// may exist. The zero value is the log of a new entity. A Log belongs to one goroutine.
type Log struct {
	first, next uint64 // the numbers of the first command in the log and of the next one to come; 0 counts as 1
	lost        bool   // the log was given up because it was too long; the commands since first are not known any more
	sum         uint64 // if lost: a hash of those commands
	past
	records []byte
	counted int // the part of Policy.bytes that is this log's
	mark    mark
	added   uint64 // Sent.Last when the last command was added. That command's own change has a larger number
}

// mark is a place in a log. Under load there is always some change that the copies have not confirmed yet, so the log is never confirmed
// as a whole. Instead, when the changes before the mark are confirmed, the commands before it are dropped and the mark moves to the end.
type mark struct {
	number uint64 // the number of the first command behind the mark; 0: there is no mark
	at     int    // the mark's position in records
	change uint64 // the number of the last change before the mark
}

// Sent says how far the copies of an entity are: the number of its last change, and the number of the last change that all copies have.
type Sent struct{ Last, Confirmed uint64 }

// Add keeps a command that the entity has executed. It adds the command to c, the change that the command made. sent describes the changes
// before this one. Commands in changes that all copies have are dropped, unless some copy may be out of reach. effects are those of the
// handler; the log keeps the messages to other entities among them.
func (l *Log) Add(p *Policy, sent Sent, c *state.Change, e *envelope.Envelope, first *part.Answer, effects []part.Effect) {
	if p == nil {
		return
	}
	wasLost := l.lost
	trimmed := !p.Apart() && sent.Last > l.added && l.trim(p, sent)
	l.added = sent.Last
	from := len(l.records)
	l.records = appendRecord(l.records, e, first, effects)
	if trimmed {
		if from = 0; wasLost {
			c.Put(pastSection, l.past.encode())
		}
	}
	l.note(p, c, from)
}

// Again keeps a command of the other side that the entity has executed again, or has refused.
func (l *Log) Again(p *Policy, c *state.Change, cmd *Command) {
	if p == nil || cmd.Whole() {
		return
	}
	from := len(l.records)
	l.records = append(l.records, cmd.record...)
	l.note(p, c, from)
}

// note counts a command whose record begins at from, and adds the record to the change.
func (l *Log) note(p *Policy, c *state.Change, from int) {
	if l.next == 0 {
		l.origin = crc32.ChecksumIEEE(l.records) | 1
		c.Put(pastSection, l.past.encode())
	}
	l.first = max(l.first, 1)
	l.next = max(l.next, l.first) + 1
	if len(l.records) > counted && !l.lost {
		p.bytes.Add(int64(len(l.records) - l.counted))
		l.counted = len(l.records)
		if len(l.records) > p.limit() {
			l.early = earlyHashes(l.records)
			c.Put(pastSection, l.past.encode())
			l.lost = true
		}
	}
	if l.lost {
		l.sum += xxhash.Sum64(l.records)
		l.Release(p)
	}
	if l.lost || from == 0 {
		var head [3 * binary.MaxVarintLen64]byte
		c.Put(Section, l.head(head[:0]))
	}
	if len(l.records) > from {
		c.Extend(Section, l.records[from:])
	}
}

// head encodes the beginning of a log's section.
func (l *Log) head(b []byte) []byte {
	b = protocol.AppendUint(b, l.first)
	if l.lost {
		return protocol.AppendUint(protocol.AppendUint(b, l.next), l.sum)
	}
	return protocol.AppendUint(b, 0)
}

// trim drops the commands that all copies have. It reports whether there were any.
func (l *Log) trim(p *Policy, sent Sent) bool {
	switch m := &l.mark; {
	case sent.Confirmed >= sent.Last:
		l.drop(p)
		return true
	case l.lost:
		return false
	case m.number == 0:
		*m = mark{l.next, len(l.records), sent.Last}
		return false
	case sent.Confirmed < m.change || m.at == 0:
		return false
	}
	l.records = append(l.records[:0], l.records[l.mark.at:]...)
	l.first = l.mark.number
	l.mark = mark{l.next, len(l.records), sent.Last}
	return true
}

// drop removes all commands, because all copies have them.
func (l *Log) drop(p *Policy) {
	l.first, l.lost, l.mark = l.next, false, mark{}
	l.sum, l.early = 0, ""
	if l.counted > 0 || cap(l.records) > keptSpare {
		l.Release(p)
	}
	l.records = l.records[:0]
}

// Forget drops the commands, and tells the copies so. It is called when no copy is out of reach any more. If the copies do not have
// everything, a link may just have broken again. Then the commands stay until the next one comes.
func (l *Log) Forget(p *Policy, sent Sent, c *state.Change) {
	if sent.Confirmed >= sent.Last {
		l.drop(p)
		l.Record(c)
	}
}

// Long reports whether Forget is worth a call. A short log is dropped with the next command anyway.
func (l *Log) Long() bool { return l.counted > 0 || l.lost }

// Release frees the log's memory when the entity leaves the node.
func (l *Log) Release(p *Policy) {
	if l.counted > 0 {
		p.bytes.Add(int64(-l.counted))
	}
	l.records, l.counted = nil, 0
}

// Record adds the whole log to a change.
func (l *Log) Record(c *state.Change) {
	if l.next == 0 {
		return
	}
	c.Put(Section, append(l.head(nil), l.records...))
	c.Put(pastSection, l.past.encode())
}

// Load restores the log from an entity's state.
func (l *Log) Load(p *Policy, s state.Sections) {
	*l, _ = parse(s)
	l.records = append([]byte(nil), l.records...)
	if p != nil && len(l.records) > counted {
		l.counted = len(l.records)
		p.bytes.Add(int64(l.counted))
	}
}

// parse reads a log and its commands. The log aliases the state. A damaged log counts as given up.
func parse(s state.Sections) (l Log, list []Command) {
	b := s[Section]
	if len(b) == 0 {
		return l, nil
	}
	c := protocol.NewCursor(b)
	first, ok1 := c.Uint()
	end, ok2 := c.Uint()
	var sum uint64
	if end != 0 {
		sum, _ = c.Uint()
	}
	list = parseRecords(c.Rest())
	l = Log{first: first, next: max(first+uint64(len(list)), end), lost: end != 0 || !ok1 || !ok2, sum: sum, records: c.Rest()}
	l.past = parsePast(s[pastSection])
	return l, list
}

// Retire prepares the end of an entity that has no state any more. It reports whether the entity may leave now. If not, the caller commits c,
// and asks again when the copies have it. Keeps must be false.
//
// A copy that is cut off in the next moment never hears that the entity has ended. Its state may later meet the entity's next life, and
// must then know that its old commands have left nothing behind.
func (l *Log) Retire(p *Policy, c *state.Change) (done bool) {
	if p == nil || l.blank == l.next {
		return true
	}
	l.drop(p)
	l.blank = l.next
	l.origin |= 1 // an older version stored no origin
	l.Record(c)
	return false
}

// Keeps reports whether an entity must stay in memory because of its log.
// That holds after Retire too, because the missing copy may lack that change.
func (l *Log) Keeps(p *Policy) bool { return l.next > 0 && p.Apart() }
