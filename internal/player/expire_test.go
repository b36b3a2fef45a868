package player

import (
	"strings"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
)

func TestPart_ExpiresOnSchedule(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		ms := func(n int64) part.Payload { return part.NewMap().Int("ms", n).Payload() }
		n := func(ref uint64, topic, event string, p part.Payload) int64 {
			re := r.call(1, ref, topic, event, p)
			f := part.Payload(re.Payload).Fields()
			return f.Int("n")
		}

		r.call(1, 1, "probe:gone", "expire", ms(1000))
		r.call(1, 2, "probe:gone", "after", ms(500_000))
		r.call(1, 3, "probe:stays", "expire", ms(1000))
		r.call(1, 4, "probe:stays", "expire", ms(0))
		r.call(1, 5, "probe:later", "expire", ms(1000))
		time.Sleep(900 * time.Millisecond)
		r.call(1, 6, "probe:later", "expire", ms(1000))
		time.Sleep(200 * time.Millisecond)

		if n(7, "probe:gone", "get", nil) != 0 || n(8, "probe:stays", "get", nil) != 2 || n(9, "probe:later", "get", nil) != 2 {
			t.Error("the wrong parts expired, want only probe:gone")
		}

		for name, b := range r.Copy() {
			if name == state.PlayerPartPrefix+"probe:gone" || name == state.TimersSection && strings.Contains(string(b), "probe:gone") {
				t.Errorf("the copy still has %s", name)
			}
		}

		next := r.successor(r.Copy()) // the timer continues there
		defer next.Close()

		time.Sleep(1100 * time.Millisecond)
		for name := range next.Copy() {
			if name == state.PlayerPartPrefix+"probe:later" {
				t.Error("probe:later did not expire after a failover")
			}
		}
	})
}

// A player without state is evicted from the owner and the copy, even after a push.
func TestPlayer_EvictedWithoutState(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.call(1, 1, "probe:a", "push", nil)
		r.call(1, 2, "probe:a", "expire", part.NewMap().Int("ms", 1000).Payload())
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far, Flags: envelope.FlagBye})
		time.Sleep(11 * time.Minute)
		if n, _ := r.Workers.Entities(); n != 0 || len(r.Copy()) > 0 {
			t.Errorf("entities = %d, sections on the copy = %d, want 0, 0", n, len(r.Copy()))
		}
		r.hello(2, "")
		r.entity(func(_ *shard.Worker, p *Entity) {
			if p.ownStream.Offset() != 0 {
				t.Error("the own stream's offset is not 0 after the eviction")
			}
		})
	})
}
