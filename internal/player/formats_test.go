package player

import (
	"testing"

	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/state"
)

func TestFormats(t *testing.T) {
	s := session{id: "session", node: envelope.NodeID{Name: "a", Boot: 9}, conn: 5, text: true, role: "host", began: 1, lost: 2, attempt: 3,
		topics: []string{"chat:a"}}
	s.answers = answers{highest: 9, dropped: 6, retry: []uint64{4}}
	s.open = []openCall{{ref: 5}}
	p := &Entity{session: &s, local: &Local{}}
	var sections state.Change
	p.putAnswer(&sections, answer{ref: 7, order: 2, sum: 3, frame: []byte("frame")})
	p.recordRefs(&sections)
	p.recordOpen(&sections, true)
	added := &gave{&given{"quiz:a", "round"}, tally.Contribution{Slots: []int64{1, -2}, Score: &part.Scored{Label: "Ann", Score: 7}}, 3}
	sections.Put(added.section(), p.appendGave(added))
	envelopetest.Golden(t, &storedLeave{}, envelopetest.Bytes{Name: "session", Encoded: s.append(nil)},
		envelopetest.Bytes{Name: "answers and tallies", Encoded: sections.Append(nil)})
}
