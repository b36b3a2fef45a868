package ops

import (
	"fmt"
	"slices"
	"time"

	"gamed/internal/admin"
	"gamed/internal/base/budget"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// Limits implements admin.Source.
func (s *Service) Limits() []admin.Limit {
	memory := admin.Limit{Name: "memory_bytes", Limit: int64(s.opt.Memory.Limit()), Used: int64(s.opt.Memory.Used())}
	memory.Refusing = describeMemoryRefusals(s.opt.Memory.Budget())
	return append([]admin.Limit{memory}, s.listener.Limits()...)
}

// describeMemoryRefusals describes whom the memory budget rejects, or returns "" for nobody.
func describeMemoryRefusals(memory *budget.Budget) string {
	const advice = "give the nodes more memory, or add a node"
	address, isAddressRefused := memory.RefusedGuestAddress(time.Now())
	switch {
	case isAddressRefused:
		return fmt.Sprintf("so many guests have come from %s that it gets no more. If that is an attack, block the address. "+
			"If it is a proxy, use --proxy-networks. Otherwise %s", address, advice)
	case memory.IsRefusing() || memory.IsLimiting():
	case memory.AlarmsExceed(budget.AlarmShare):
		return "so many players and rooms wait for a timer that guests cannot create rooms with one: " + advice
	default:
		return ""
	}

	if largest := memory.LargestAddress(); largest.Name != "" {
		return fmt.Sprintf("the players from %s hold about %d MiB. If that is an attack, block the address. If it is a proxy, "+
			"use --proxy-networks. Otherwise %s", largest.Name, largest.Bytes>>20, advice)
	}
	return "the players who use the most memory may not grow: " + advice
}

// ClusterFindings implements admin.Source.
func (s *Service) ClusterFindings() []admin.Finding {
	findings := s.diagnoseQuarantines()
	if s.cluster.StoreKind() == store.InFiles {
		findings = append(findings, diagnoseTooFewDisks(s.router.Table())...)
	}
	return findings
}

// diagnoseThisNode returns the problems of this node that other nodes cannot see. It is their only source, also when this node is the one
// that an operator asks. notReady says why the node accepts no players.
func (s *Service) diagnoseThisNode(notReady []string) []admin.Finding {
	if s.opt.Draining() { // a drain needs no finding here, because the other nodes see it themselves
		notReady = nil
	}

	findings := slices.Concat(admin.NodeFindings(notReady, s.core.StoreWriter.Problems(), s.Limits()), s.opt.Findings(),
		s.diagnoseStatesAndDeliveries())
	findings = append(findings, diagnoseSymptoms(s.core.Symptoms.Current(time.Now()), s.core.Players.Games)...)
	if s.guard.IsReporterDown() {
		findings = append(findings, admin.Finding{Level: admin.Note,
			Text: "its crash reporter is not running, so a stack overflow in a game can take down several nodes",
			Todo: "The log says why. The node must be allowed to start its own executable."})
	}
	findings = append(findings, s.diagnoseRepairs()...)
	findings = append(findings, s.diagnoseMissingDisks()...)
	for _, problem := range s.cluster.Status().Problems {
		findings = append(findings, admin.Finding{Level: admin.Critical, Text: problem})
	}
	if s.router.Table().IsCutOff {
		findings = append(findings, admin.Finding{Level: admin.Critical, Text: "it is cut off: it plays on in memory, and refuses durable calls",
			Todo: "Start the missing voters, or repair the network. If they are permanently lost: gamed cluster recover."})
	}
	return append(findings, diagnosePendingWork(&s.core.Pending)...)
}

// diagnoseMissingDisks reports the partitions of this node that wait for the disk of another node, either to start or to accept durable
// calls.
func (s *Service) diagnoseMissingDisks() (findings []admin.Finding) {
	if count, waited := s.core.Partitions.StartingPartitions(); count > 0 {
		findings = append(findings, admin.Finding{
			Level: admin.Critical,
			Text: fmt.Sprintf("%s start from files, and have waited %v for the disks of other nodes", admin.Plural(count, "partition"),
				waited.Round(time.Second)),
			Todo: "Start the missing nodes: they may have newer state. After 30 s a partition waits only for a disk that it needs. " +
				"If that node is permanently lost: gamed node decommission NODE.",
		})
	}

	rejecting, acknowledging := s.core.Partitions.LonePartitions()
	if rejecting > 0 {
		findings = append(findings, admin.Finding{
			Level: admin.Critical,
			Text:  admin.Plural(rejecting, "partition") + " without a second disk: durable calls are rejected until a copy has caught up",
			Todo: "If no other node is available for that, start or add a node, or use gamed node drain --undo. " +
				"To accept durable calls on one disk, set --copies 1.",
		})
	}

	table := s.router.Table()
	shouldHaveCopies := len(table.Members) > 1 || table.WantCopies >= 2
	if acknowledging > 0 && shouldHaveCopies && s.opt.Config.Copies != 1 {
		findings = append(findings, admin.Finding{
			Level: admin.Note,
			Text:  "the durable changes of " + admin.Plural(acknowledging, "partition") + " are on one disk, until a copy has caught up",
		})
	}
	return findings
}

// tooFewNodes is also a reason why a node is degraded.
const tooFewNodes = "the cluster has too few nodes for --copies"

// diagnoseTooFewDisks reports a cluster that has lost nodes for good, and so cannot afford to restart one. The loss of a node does not
// lower the number of copies.
func diagnoseTooFewDisks(t *shard.Table) []admin.Finding {
	staying := t.CountStaying()
	needsTwoDisks := slices.ContainsFunc(t.Assignments[:], func(a shard.Assignment) bool { return a.RequiredDisks() >= 2 })
	if !needsTwoDisks || staying >= 3 {
		return nil
	}

	return []admin.Finding{{
		Level: admin.Warning,
		Text: fmt.Sprintf("%s %d: it has %s, and rejects durable calls whenever fewer than two are running", tooFewNodes, t.WantCopies,
			admin.Plural(staying, "node")),
		Todo: "Add a node. Or set --copies 1 on all nodes: a node that is alone then acknowledges durable calls on its own disk.",
	}}
}
