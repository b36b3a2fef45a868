//go:build integration

package node

import (
	"fmt"
	"testing"
	"time"

	"gamed/games/bank"
	"gamed/internal/config"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// BenchmarkDepositWithID compares deposits on accounts that remember 128 ids with deposits on accounts that remember at most 8. The aim
// for old/new is 1. Both kinds take turns, so that other work on the machine slows them alike.
func BenchmarkDepositWithID(b *testing.B) {
	for _, storage := range []string{"memory", "files"} {
		b.Run(storage, func(b *testing.B) {
			nodes := startCluster(b, 3, func(cfg *config.Config) {
				if storage == "files" {
					cfg.DataDir = b.TempDir()
				}
			})

			ref := uint64(0)
			deposit := func(account *raw, times int) time.Duration {
				began := time.Now()
				for range times {
					ref++
					order := part.NewMap().Int("amount", 1).Text("id", fmt.Sprintf("order-%030d", ref)).Payload()
					if reply, _ := account.call(ref, bank.Topic, "deposit", order); reply.Status != protocol.CodeOK {
						b.Fatalf("deposit status = %s, want ok", reply.Status)
					}
				}
				return time.Since(began)
			}

			var old []*raw
			for i := range 12 { // enough accounts to cover all owners
				old = append(old, rawDial(b, nodes[0], wire.Hello{Name: fmt.Sprint("old", i)}))
				deposit(old[i], 130)
			}

			var onOld, onNew time.Duration
			for i := 0; b.Loop(); i++ {
				fresh := rawDial(b, nodes[0], wire.Hello{Name: fmt.Sprint("new", i)})
				deposit(fresh, 1)
				onNew += deposit(fresh, 7)
				onOld += deposit(old[i%len(old)], 7)
				_ = fresh.c.Close()
			}
			b.ReportMetric(float64(onOld)/float64(onNew), "old/new")
		})
	}
}
