package node

import (
	"testing"

	"gamed/internal/store/files"
)

func TestDisk_NearlyFullIsReported(t *testing.T) {
	for space, want := range map[files.Space]int{
		{Free: 1 << 20, Total: 200 << 20}:  1,
		{Free: 50 << 20, Total: 200 << 20}: 0,
		{Free: 20 << 30, Total: 1 << 40}:   0,
		{Free: 5 << 30, Total: 1 << 40}:    1,
		{}:                                 0, // it could not be measured
	} {
		if got := diagnoseDiskSpace(space); len(got) != want {
			t.Errorf("diagnoseDiskSpace(%+v) = %v, want %d findings", space, got, want)
		}
	}
}
