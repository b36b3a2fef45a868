package outcome

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

func sectionName(callerKey string, name Name) string {
	return state.OutcomePrefix + strconv.FormatUint(name.Ref, 10) + "/" + name.Session + "/" + callerKey
}

func putSection(c *state.Change, callerKey string, n *Note) {
	var buffer [128]byte
	b := wire.AppendUint(buffer[:0], uint64(n.Phase))
	b = wire.AppendUint(b, n.Fingerprint)
	b = wire.AppendUint(b, n.Attempt)
	b = wire.AppendBool(b, n.IsDurable)
	if n.Phase != Running {
		b = wire.AppendStr(b, string(n.Answer.Code))
		b = wire.AppendBin(b, envelope.AnswerPayload(n.Answer))
	}
	c.Put(sectionName(callerKey, n.Name), b)
}

// Record adds all cached outcomes to a snapshot of the entity's whole state.
func (l *Ledger) Record(c *state.Change) {
	for i := 0; l != nil && i < len(l.due); i++ {
		for _, n := range l.due[i].notes {
			putSection(c, l.due[i].key, n)
		}
	}
}

// Load reads the ledger from an entity's saved state. It returns nil if the state records no call. damaged counts the sections that cannot
// be read.
func Load(now time.Time, sections state.Sections) (l *Ledger, damaged int) {
	var names []string // a room has a section for each member too, so only these are sorted
	for section := range sched.Range(sections) {
		if strings.HasPrefix(section, state.OutcomePrefix) {
			names = append(names, section)
		}
	}
	if len(names) == 0 {
		return nil, 0
	}

	l = &Ledger{}
	slices.Sort(names)
	for _, section := range names {
		callerKey, note := parseNote(section[len(state.OutcomePrefix):], sections[section])
		if note == nil {
			damaged++
			continue
		}
		l.insertNote(now, callerKey, note)
	}
	return l, damaged
}

// parseNote returns nil if the section is corrupt.
func parseNote(name string, b []byte) (callerKey string, n *Note) {
	fields := strings.SplitN(name, "/", 3)
	ref, err := strconv.ParseUint(fields[0], 10, 64)
	if len(fields) != 3 || err != nil {
		return "", nil
	}

	c := wire.NewCursor(b)
	phase, hasPhase := c.Uint()
	fingerprint, _ := c.Uint()
	attempt, _ := c.Uint()
	isDurable, isComplete := c.Bool()
	if !hasPhase || !isComplete || phase > uint64(Joined) {
		return "", nil
	}

	n = &Note{Name: Name{fields[1], ref}, Phase: Phase(phase), Fingerprint: fingerprint, Attempt: attempt, IsDurable: isDurable}
	if n.Phase == Running {
		return fields[2], n
	}

	code, _ := c.Text()
	payload, hasAnswer := c.Text()
	if !hasAnswer {
		return "", nil
	}
	n.Answer = envelope.AnswerOf(string(code), bytes.Clone(payload))
	return fields[2], n
}
