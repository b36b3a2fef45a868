package standings

import (
	"testing"

	"gamed/internal/entity"
)

type countingPlayer struct {
	Player
	part   entity.Part
	visits int
}

func (*countingPlayer) String() string { return "" }

func (p *countingPlayer) FindPart(string) *entity.Part {
	p.visits++
	return &p.part
}

func TestHaveReceived_VisitsCrowdOnce(t *testing.T) {
	const topic = "quiz:a"
	s := NewSubscribers[*countingPlayer](nil)
	var last *countingPlayer
	for range BatchSize.Value() + 1 {
		last = &countingPlayer{part: entity.Part{Incarnation: 7, Standing: &entity.Standing{Room: 7, Number: 4}}}
		s.Add(last, topic)
	}

	last.visits = 0
	for range 3 {
		if got := s.HaveReceived(topic, 7, 4); !got || last.visits != 1 {
			t.Fatalf("HaveReceived = %v after %d visits to a player, want true after 1", got, last.visits)
		}
	}
	if s.HaveReceived(topic, 7, 5) {
		t.Error("HaveReceived = true for a later standing, want false")
	}
	s.Add(&countingPlayer{part: entity.Part{Incarnation: 7}}, topic)
	if s.HaveReceived(topic, 7, 4) {
		t.Error("HaveReceived = true after a player without a standing was added, want false")
	}
}
