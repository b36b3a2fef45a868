package cli

import (
	"context"
	"slices"
	"strings"
	"testing"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

type lossySource struct{ source }

func (*lossySource) Loss(_ context.Context, node string) (admin.Loss, error) {
	return admin.Loss{Node: node, Empty: 7, Text: "7 partitions"}, nil
}

func TestForget_RequiresConfirmationForDataLoss(t *testing.T) {
	s := &lossySource{}
	addr := adminPort(t, s)
	said := expect(t, cmdkit.ExitProblem, "forget", "b", "--admin", addr)
	if !strings.Contains(said, "7 partitions") || len(s.done) > 0 {
		t.Errorf("forget without --yes: output %q, actions %q, want the loss and no action", said, s.done)
	}

	expect(t, cmdkit.ExitOK, "forget", "b", "--yes", "--admin", addr)
	if !slices.Equal(s.done, []string{"forget b"}) {
		t.Errorf("forget --yes: actions = %q, want forget b", s.done)
	}
}

func (s *lossySource) handlers() []admin.Handler {
	return []admin.Handler{admin.GetLoss.HandledBy(s.Loss), admin.ForgetNode.HandledBy(s.Forget)}
}
