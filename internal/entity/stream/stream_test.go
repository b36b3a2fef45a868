package stream

import (
	"bytes"
	"strconv"
	"testing"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The stream behaves like a list of all pushes.
func TestStreamModel(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		var s Stream
		var all [][]byte
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				size := rapid.SampledFrom([]int{1, 10, 900, 1100, 20 << 10, 64 << 10, 64<<10 + 1}).Draw(t, "size")
				for range rapid.IntRange(1, 40).Draw(t, "n") {
					f := bytes.Repeat([]byte{byte(len(all))}, size)
					all = append(all, f)
					s.Append(f)
				}
			},
			"travel": func(*rapid.T) {
				var other Stream
				other.Restore(s.Offset(), append([][]byte{}, s.Frames()...))
				s = other
			},
			"": func(t *rapid.T) {
				if s.Offset() != uint64(len(all)) {
					t.Fatalf("Offset = %d, want %d", s.Offset(), len(all))
				}

				kept := len(s.Frames())
				sum := 0
				if s.First() != s.Offset()+1-uint64(kept) {
					t.Fatalf("First = %d, inconsistent with %d retained frames at offset %d", s.First(), kept, s.Offset())
				}

				for i, f := range s.Frames() {
					sum += len(f)
					if &f[0] != &all[len(all)-kept+i][0] {
						t.Fatalf("retained frame %d of %d is not the appended one", i, kept)
					}
				}

				if kept > MaxPushes.Value() || sum > MaxBytes {
					t.Fatalf("history = %d frames, %d bytes; want at most MaxPushes and MaxBytes", kept, sum)
				}
				if next := len(all) - kept - 1; next >= 0 && kept < MaxPushes.Value() && sum+len(all[next]) <= MaxBytes && !oversized(all[next:]) {
					t.Fatalf("history = %d frames, %d bytes; an evicted frame would still fit", kept, sum)
				}

				for seen := range uint64(len(all) + 2) {
					frames, missed := s.Since(seen)
					if want := seen < uint64(len(all)-kept) || seen > uint64(len(all)); missed != want {
						t.Fatalf("Since(%d) at offset %d with %d retained: missed = %v, want %v", seen, len(all), kept, missed, want)
					}
					if !missed && len(frames) != len(all)-int(seen) {
						t.Fatalf("Since(%d) at offset %d = %d frames, want %d", seen, len(all), len(frames), len(all)-int(seen))
					}
				}
			},
		})
	})
}

// oversized reports whether a frame empties the history. The pushes before it are lost then.
func oversized(frames [][]byte) bool {
	for _, f := range frames {
		if len(f) > MaxBytes/4 {
			return true
		}
	}
	return false
}

func TestRestore_EnforcesLimits(t *testing.T) {
	frame := func(size int) []byte { return make([]byte, size) }
	for name, tt := range map[string]struct {
		offset uint64
		frames [][]byte
		kept   int
	}{
		"more than were ever pushed": {2, [][]byte{frame(1), frame(1), frame(1)}, 2},
		"at the beginning":           {0, [][]byte{frame(1)}, 0},
		"too many bytes":             {9, [][]byte{frame(40 << 10), frame(40 << 10), frame(1)}, 2},
		"one too large":              {9, [][]byte{frame(64<<10 + 1)}, 0},
		"too many":                   {1000, make([][]byte, 70), 64},
		"all":                        {3, [][]byte{frame(1), frame(1), frame(1)}, 3},
	} {
		var s Stream
		s.Restore(tt.offset, tt.frames)
		if len(s.Frames()) != tt.kept || s.First() != tt.offset+1-uint64(tt.kept) || s.Offset() != tt.offset {
			t.Errorf("%s: %d frames, First = %d; want %d frames up to offset %d", name, len(s.Frames()), s.First(), tt.kept, tt.offset)
		}
		s.Append(frame(1))
		if got, missed := s.Since(tt.offset); missed || len(got) != 1 {
			t.Errorf("%s: Since after Append = %d frames, missed %v; want 1, false", name, len(got), missed)
		}
	}
}

func TestSince_CoversRetainedHistory(t *testing.T) {
	var s Stream
	for i := 1; i <= 100; i++ {
		s.Append([]byte(strconv.Itoa(i)))
	}
	if s.Offset() != 100 {
		t.Fatalf("Offset = %d, want 100", s.Offset())
	}

	got, missed := s.Since(36)
	if missed || len(got) != 64 || string(got[0]) != "37" || string(got[63]) != "100" {
		t.Fatalf("Since(36) = %d frames from %s, missed %v; want 64 from 37, false", len(got), got[0], missed)
	}
	if _, missed := s.Since(35); !missed {
		t.Fatal("Since(35): missed = false, want true: only 64 pushes are retained")
	}
	if got, missed := s.Since(100); missed || len(got) != 0 {
		t.Fatalf("Since(100) = %d frames, missed %v; want 0, false", len(got), missed)
	}
	if _, missed := s.Since(101); !missed {
		t.Fatal("Since(101): missed = false, want true for a future offset")
	}
}

func TestHistory_IsBoundedInBytes(t *testing.T) {
	var s Stream
	for range 5 {
		s.Append(make([]byte, 20<<10))
	}
	if _, missed := s.Since(2); missed {
		t.Fatal("Since(2): missed = true, want false: 3 frames of 20 KiB fit")
	}
	if _, missed := s.Since(1); !missed {
		t.Fatal("Since(1): missed = false, want true: 4 frames of 20 KiB exceed 64 KiB")
	}

	s.Append(make([]byte, 65<<10))
	if _, missed := s.Since(5); !missed {
		t.Fatal("Since(5): missed = false, want true: an oversized frame is not retained")
	}

	s.Append([]byte("x"))
	if got, missed := s.Since(6); missed || len(got) != 1 {
		t.Fatalf("Since(6) after an oversized frame = %d frames, missed %v; want 1, false", len(got), missed)
	}
}
