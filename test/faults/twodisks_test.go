//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/part"
	"gamed/internal/testkit"
)

// rejectsDeposits checks that a deposit is not acknowledged. Its player is none of the sleepers, because it may take effect later.
func (w *world) rejectsDeposits() error {
	ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Second)
	defer cancel()
	if balance, err := w.once(ctx, "hasty", "deposit", part.NewMap().Int("amount", 1)); err == nil {
		return fmt.Errorf("a deposit was acknowledged on one disk, with the balance %d", balance)
	}
	return nil
}

// chats lets a player join a room and say something.
func (w *world) chats() error {
	ctx := w.t.Context()
	c, err := client.Dial(ctx, w.nodes.Alive(), client.Options{Name: sleeper(0), Dialer: w.nodes.Dial})
	if err != nil {
		return err
	}
	defer c.Close()

	_, joinErr := c.Call(ctx, "chat:lobby", "join", nil)
	_, sayErr := c.Call(ctx, "chat:lobby", "say", part.NewMap().Text("text", "hello"))
	_, leaveErr := c.Call(ctx, "chat:lobby", "leave", nil)
	return errors.Join(joinErr, sayErr, leaveErr)
}

// TestRestore_OnlyDurableWorkWaits restores a backup, and keeps two of three nodes from holding copies. Restored players log in, read,
// chat and leave memory again. Only their payments wait.
func TestRestore_OnlyDurableWorkWaits(t *testing.T) {
	s := withStore(t, "files", 3, 0)
	backup := filepath.Join(t.TempDir(), "backup.gamed")
	s.must(errors.Join(s.wake(), s.nodes.Command("a", "backup", backup).Run()))
	s.must(errors.Join(s.cutPower("a", "b", "c"), s.loseDisks("a", "b", "c")))
	s.must(exec.Command(testkit.Gamed(t), "restore", backup, "--data-dir", s.dataDir("a")).Run())

	s.must(s.powerOn("a", "b", "c"))
	s.must(errors.Join(s.nodes.Command("a", "node", "drain", "b").Run(), s.nodes.Command("a", "node", "drain", "c").Run()))
	s.must(s.says("1021 partitions without a second disk", true))
	if health, _ := s.nodes.Command("a", "node", "health").CombinedOutput(); !strings.Contains(string(health), "in 1021 of 1021 partitions") {
		t.Errorf("gamed node health = %q, want the number of partitions that wait for a second disk", health)
	}

	s.entrances = []string{"a"}
	s.must(errors.Join(s.checkBalances(), s.inMemory(0), s.chats(), s.rejectsDeposits()))
	s.must(s.nodes.Command("a", "node", "drain", "--undo", "b").Run())
	s.must(s.wake())
}

// TestForget_KeepsTwoDisks gives up one of three disks. The survivors accept payments, but neither does so alone, and gamed check names
// both ways out. The second one is tried.
func TestForget_KeepsTwoDisks(t *testing.T) {
	s := withStore(t, "files", 3, 0)
	s.must(errors.Join(s.wake(), s.cutPower("c"), s.loseDisks("c"), s.forget("a", "c"), s.wake()))
	s.must(errors.Join(s.says("Add a node", true), s.says("--copies 1", true)))

	voter, _ := s.leader()
	s.must(s.cutPower(without([]string{"a", "b"}, voter)...))
	s.must(errors.Join(s.says("without a second disk", true), s.rejectsDeposits()))

	s.must(s.cutPower(voter))
	s.must(s.nodes.Start(t.Context(), voter, cluster.StartOptions{Args: []string{"--copies", "1"}}))
	s.must(s.wake())
}
