package gateway

import (
	"testing"

	"pgregory.net/rapid"

	"gamed/internal/part"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

// Pushes come twice, late or not at all. The client gets the stream without gaps, and each gap is reported.
func TestOwnStream_WrittenOnceInOrder(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		var o playerPushStream
		if out, gap := o.dropDuplicateAndEarlyPushes(wire.AppendPush(nil, "", 1, "e", part.EmptyMap)); len(out) > 0 || !gap {
			t.Fatal("a push before WELCOME was not dropped and reported as a gap")
		}

		begin := rapid.Uint64Range(0, 3).Draw(t, "begin")
		o.setStartOffsetOnce(begin)
		o.setStartOffsetOnce(begin + 5) // a later WELCOME changes nothing

		last := begin
		others := 0
		for range rapid.IntRange(1, 30).Draw(t, "outs") {
			var in []byte
			sent := 0
			highest := uint64(0)
			for range rapid.IntRange(1, 4).Draw(t, "frames") {
				switch offset := rapid.Uint64Range(0, 12).Draw(t, "offset"); rapid.IntRange(0, 3).Draw(t, "kind") {
				case 0:
					in = wire.AppendReply(in, offset+1, part.EmptyMap)
					sent++
				case 1:
					in = wire.AppendPush(in, "chat:a", offset, "e", part.EmptyMap)
					sent++
				default:
					in = wire.AppendPush(in, "", offset, "e", part.EmptyMap)
					highest = max(highest, offset)
					if offset == 0 {
						sent++
					}
				}
			}

			out, gap := o.dropDuplicateAndEarlyPushes(in)
			for len(out) > 0 {
				n := wire.LengthSize + int(out[2])<<8 + int(out[3])
				if offset, own := ownPush(out[wire.LengthSize:n]); !own {
					others++
					sent--
				} else if last++; offset != last {
					t.Fatalf("push %d is written after %d", offset, last-1)
				}
				out = out[n:]
			}

			if sent != 0 {
				t.Fatalf("other frames written - sent = %d, want 0", -sent)
			}
			if o.offset != last || highest > last && !gap {
				t.Fatalf("offset = %d, want %d; highest seen = %d, gap = %v, want a gap if that is higher", o.offset, last, highest, gap)
			}
		}
	})
}

func TestOwnStream_NotCopiedWithoutGaps(t *testing.T) {
	o := playerPushStream{isStarted: true}
	in := wire.AppendReply(wire.AppendPush(nil, "", 1, "e", part.EmptyMap), 1, part.EmptyMap)
	if n := testing.AllocsPerRun(100, func() {
		o.offset = 0
		if out, _ := o.dropDuplicateAndEarlyPushes(in); len(out) != len(in) {
			t.Fatal("a frame was dropped from a stream without gaps")
		}
	}); n > 0 {
		t.Errorf("allocations = %v, want 0", n)
	}
}

func TestOwnStream_DropsOvertakenDerivedPushes(t *testing.T) {
	numbered := wire.AppendReply(wire.AppendPush(nil, "", 1, "e", part.EmptyMap), 1, part.EmptyMap)
	all := append(wire.AppendPush(nil, "", 0, "verdict", part.EmptyMap), numbered...)

	var o playerPushStream
	for i, step := range []struct {
		ownerTerm uint64
		want      []byte
	}{{5, all}, {7, all}, {5, numbered}, {6, numbered}, {7, all}} {
		if got := o.dropOvertakenPushes(all, step.ownerTerm); string(got) != string(step.want) {
			t.Errorf("step %d, term %d: frames = %q, want %q", i, step.ownerTerm, got, step.want)
		}
	}
}

// ownPush reports whether a frame is a numbered push of the player's own stream, and returns its offset.
func ownPush(body []byte) (offset uint64, own bool) {
	p, ok := wire.ParsePush(body)
	return p.Offset, ok && len(p.Topic) == 0 && p.Offset > 0
}
