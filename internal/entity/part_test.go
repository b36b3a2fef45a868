package entity

import (
	"bytes"
	"testing"

	"gamed/internal/state"
)

// A copy gets differences, so it must not get one to a snapshot that it has never seen.
func TestACopyCatchesUpAfterALazyCommit(t *testing.T) {
	p := &Part{Topic: "a:b"}
	copied := state.Sections{}
	snapshot := make([]byte, 4000)
	for i, isLazy := range []bool{false, true, true, false, false} {
		snapshot[i*500] = 1
		if isLazy {
			p.CommitLazily(snapshot)
			continue
		}
		var c state.Change
		p.Commit(&c, snapshot)
		if err := copied.Apply(c.Append(nil)); err != nil || !bytes.Equal(copied[p.sectionName()], snapshot) {
			t.Fatalf("commit %d: the copy differs: %v", i, err)
		}
	}
}
