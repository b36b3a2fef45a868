package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"gamed/internal/cli/cmdkit"
	"gamed/internal/store/archive"
)

// flakyBackupSource fails at the end of its first backup.
type flakyBackupSource struct {
	source
	sizeBytes int
	attempts  atomic.Int32
}

func (s *flakyBackupSource) Backup(_ context.Context, to io.Writer) error {
	out, err := archive.NewWriter(to, archive.Header{Cluster: "flaky"})
	line := fmt.Sprintf("{\"key\":\"player/ann\",\"state\":%q}\n", strings.Repeat("A", 1<<16))
	for size := 0; err == nil && size < s.sizeBytes; size += len(line) {
		_, err = io.WriteString(out, line)
	}
	if s.attempts.Add(1) == 1 {
		err = errors.New("a node has died")
	}
	return out.Finish(err)
}

func TestBackup_ToPipeCompletesOrFails(t *testing.T) {
	t.Parallel()
	for sizeBytes, code := range map[int]int{1: cmdkit.ExitOK, pipeBufferBytes + 1<<20: cmdkit.ExitProblem} {
		written := expect(t, code, "backup", "-", "--admin", adminPort(t, &flakyBackupSource{sizeBytes: sizeBytes}))
		_, err := archive.Read(strings.NewReader(written), func([]byte) error { return nil })
		if (err == nil) != (code == cmdkit.ExitOK) {
			t.Errorf("%d bytes: exit code %d, archive.Read = %v, want both to succeed or both to fail", sizeBytes, code, err)
		}
	}
}
