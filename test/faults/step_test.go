//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestMove_KillAtEachStep lets a node join, so that partitions move. One process dies at a chosen step of these moves: a node that
// hands partitions over, or the new node. At the end live nodes must own everything, and nothing may be lost or duplicated.
func TestMove_KillAtEachStep(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		who    string // c gives partitions to the new node; d is the new node
		point  string
		times  int
		always bool
	}{
		{"d", "nothing-filling", 1, false},
		{"d", "filling-copy", 1, false},
		{"d", "copy-owner", 1, false},
		{"c", "owner-copy", 1, true},
		{"c", "copy-nothing", 1, false},
	} {
		t.Run(fmt.Sprintf("%s at %s %d", c.who, c.point, c.times), func(t *testing.T) {
			if !c.always {
				tier.Require(t, tier.Full)
			}

			fault := func(name string) (x cluster.StartOptions) {
				if name == "a" { // the others are not there yet
					x.Args = []string{"--expect", "1"}
				}
				if name == c.who {
					x.Env = []string{fmt.Sprintf("GAMED_FAULT=%s:%d:kill", c.point, c.times)}
				}
				return x
			}

			w := build(t, -1, 5, cluster.NodesOptions{})
			for _, name := range []string{"a", "b", "c"} {
				if err := errors.Join(w.nodes.Start(t.Context(), name, fault(name)), w.whole(t.Context(), time.Now())); err != nil {
					t.Fatal(err)
				}
			}

			w.under(workload{savers: 100}, func(ctx context.Context) error {
				if c.who != "d" {
					if _, err := w.nodes.ExpectExit(c.who); err != nil {
						return err
					}
				}

				at := time.Now()
				if err := w.nodes.Start(ctx, "d", fault("d")); err != nil {
					return err
				}

				if ended, err := w.nodes.ExpectExit(c.who); err == nil { // otherwise it has died already
					select {
					case <-ended:
					case <-time.After(testkit.Timeout):
						return fmt.Errorf("%s did not reach the fault point %s:%d", c.who, c.point, c.times)
					}
				}

				w.note("%s died %v after d was started", c.who, time.Since(at))
				at = time.Now()
				if err := w.whole(ctx, at); err != nil {
					return err
				}

				wait.Sleep(ctx, time.Second)
				at = time.Now()
				return errors.Join(w.nodes.Start(ctx, c.who, cluster.StartOptions{}), w.whole(ctx, at))
			})
		})
	}
}
