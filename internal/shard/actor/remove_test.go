package actor

import (
	"errors"
	"slices"
	"testing"
)

func TestMailbox_RemoveFreesQuota(t *testing.T) {
	m := NewMailbox[int]()
	for i := range PerReceiver.Value() {
		if err := m.Put(i, 7); err != nil {
			t.Fatal(err)
		}
	}

	_ = m.PutAlways(-1)
	if err := m.Put(0, 7); !errors.Is(err, ErrFull) {
		t.Fatalf("Put beyond the quota = %v, want ErrFull", err)
	}

	odd := m.Remove(func(i *int) bool { return *i%2 == 1 })
	if len(odd) != PerReceiver.Value()/2 || !slices.IsSorted(odd) {
		t.Fatalf("Remove = %d items, sorted %v; want %d, true", len(odd), slices.IsSorted(odd), PerReceiver.Value()/2)
	}

	for i := range PerReceiver.Value() / 2 {
		if err := m.Put(PerReceiver.Value()+2*i, 7); err != nil {
			t.Fatalf("Put %d after Remove = %v, want nil", i, err)
		}
	}

	if err := m.Put(0, 7); !errors.Is(err, ErrFull) {
		t.Fatalf("Put beyond the freed quota = %v, want ErrFull", err)
	}

	batch, ok := m.Take(nil, nil)
	if !ok || len(batch) != PerReceiver.Value()+1 || batch[0] != 0 || batch[1] != 2 || batch[PerReceiver.Value()/2] != -1 {
		t.Fatalf("Take = %d items starting with %v, want %d in their original order", len(batch), batch[:4], PerReceiver.Value()+1)
	}
}
