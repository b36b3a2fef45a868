package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/cluster"
	"gamed/internal/shard"
	"gamed/internal/store"
)

var (
	drainQuery   = newQuery("drain", (*Service).handleDrain)
	undrainQuery = newQuery("undrain", (*Service).handleUndrain)
)

func init() {
	implementAction(admin.DrainNode, (*Service).Drain)
	implementAction(admin.UndrainNode, (*Service).Undrain)
	implementAction(admin.DecommissionNode, (*Service).Decommission)
	implementAction(admin.ForgetNode, (*Service).Forget)
	implement(admin.GetLoss, (*Service).Loss)
}

// This file handles cluster membership, and the operator commands that change it (rule 9 of docs/how-it-works/architecture.md).

// listMembers returns the nodes that the partition table lists, and the nodes that are about to join. Gossip alone would omit a node that
// was stopped, and would list one that was removed.
func (s *Service) listMembers(table *shard.Table) []cluster.MemberStatus {
	members := slices.DeleteFunc(s.cluster.Members(), func(m cluster.MemberStatus) bool {
		return m.State == "dead" && table.Term != 0 && table.MemberByName(m.Node.Name) == nil
	})

	for _, listed := range table.Members {
		isKnown := slices.ContainsFunc(members, func(m cluster.MemberStatus) bool { return m.Node.Name == listed.Node.Name })
		hasLeft := listed.IsLeaving() && !listed.Voter && countHeldPartitions(table, listed.ID) == 0 // the next table removes the member
		if isKnown || hasLeft {
			continue
		}

		missing := cluster.MemberStatus{Node: listed.Node, State: "dead", Role: "learner", Zone: listed.Zone}
		if listed.Voter {
			missing.Role = "voter"
		}
		members = append(members, missing)
	}
	return members
}

var absenceNames = map[shard.Absence]admin.Absence{
	shard.Drained:        admin.Drained,
	shard.Stopping:       admin.Stopping,
	shard.Leaving:        admin.Leaving,
	shard.Decommissioned: admin.Decommissioned,
}

// describeMembership adds what the table says about a node.
func describeMembership(m *admin.Member, table *shard.Table) {
	listed := table.MemberByName(m.Node)
	if listed == nil {
		return
	}

	m.Holds = countHeldPartitions(table, listed.ID)
	m.IsAiling = listed.IsAiling
	m.IsLeftOut = listed.Presence == shard.Silent
	if listed.Draining {
		m.Absence = absenceNames[listed.Absence]
	}
}

func countHeldPartitions(table *shard.Table, member shard.MemberID) (count int) {
	for p := range table.Assignments {
		if slices.ContainsFunc(table.Assignments[p].Replicas, func(r shard.Replica) bool { return r.Member == member && r.IsHolder() }) {
			count++
		}
	}
	return count
}

// Drain implements admin.DrainNode.
func (s *Service) Drain(ctx context.Context, node string) error {
	_, err := drainQuery.askByName(ctx, s, node, none{})
	return err
}

// handleDrain only starts the drain.
func (s *Service) handleDrain(context.Context, none) (none, error) {
	s.startDrain(func() {})
	return none{}, nil
}

// Undrain implements admin.UndrainNode.
func (s *Service) Undrain(ctx context.Context, node string) error {
	_, err := undrainQuery.askByName(ctx, s, node, none{})
	return err
}

func (s *Service) handleUndrain(context.Context, none) (none, error) {
	switch {
	case s.isDecommissioned():
		return none{}, fmt.Errorf("%w: the node is decommissioned: stop it, and start it with an empty data directory", admin.ErrConflict)
	case s.health.isExhausted.Load():
		return none{}, fmt.Errorf("%w: the node drains because a worker died too often: restart it", admin.ErrConflict)
	}
	return none{}, s.opt.Undrain()
}

// Decommission implements admin.DecommissionNode.
func (s *Service) Decommission(ctx context.Context, node string) error {
	return classifyClusterError(s.cluster.Decommission(ctx, node))
}

func (s *Service) isDecommissioned() bool {
	self := s.router.Table().MemberOf(s.router.Self())
	return self != nil && self.Absence == shard.Decommissioned
}

// drainWhenDecommissioned disconnects the players when the table marks this node as decommissioned. The cluster's leader moves the node's
// partitions, but not its connections.
func (s *Service) drainWhenDecommissioned(ctx context.Context) {
	for range wait.Ticks(ctx, 2*wait.Tick) {
		if s.isDecommissioned() && !s.opt.Draining() {
			s.RecordEvent("decommissioned", s.router.Self().Name, "an operator is removing this node from the cluster")
			s.startDrain(func() {})
		}
	}
}

// Forget implements admin.ForgetNode.
func (s *Service) Forget(ctx context.Context, node string) error {
	return classifyClusterError(s.cluster.Forget(ctx, node))
}

func classifyClusterError(err error) error {
	switch {
	case errors.Is(err, cluster.ErrUnknown):
		return fmt.Errorf("%w: %w", admin.ErrNotFound, err)
	case errors.Is(err, cluster.ErrLive), errors.Is(err, cluster.ErrLastMember):
		return fmt.Errorf("%w: %w", admin.ErrConflict, err)
	}
	return wrapUnavailable(err)
}

// Loss implements admin.GetLoss.
func (s *Service) Loss(_ context.Context, node string) (admin.Loss, error) {
	table := s.router.Table()
	member := table.MemberByName(node)
	if member == nil {
		return admin.Loss{}, fmt.Errorf("%w: the cluster's partition table lists no node %.80q", admin.ErrNotFound, node)
	}
	if store.IsDatabase(s.opt.Config.Store) {
		return admin.Loss{Node: node, Text: "nothing that is in the database"}, nil
	}
	return computeLoss(table, member), nil
}

// computeLoss returns what is lost if a member is forgotten. A partition that has no in-sync replica left is restored from the node that
// was in sync most recently, or else begins empty (rule 3 of docs/how-it-works/architecture.md).
func computeLoss(table *shard.Table, member *shard.Member) admin.Loss {
	loss := admin.Loss{Node: member.Node.Name}
	isOwn := func(r shard.Replica) bool { return r.Member == member.ID }
	isHolderInReach := func(r shard.Replica) bool { return r.IsHolder() && table.Member(r.Member).Presence == shard.Up }
	for p := range table.Assignments {
		replicas := table.Assignments[p].Replicas
		own := slices.IndexFunc(replicas, isOwn)
		others := slices.DeleteFunc(slices.Clone(replicas), isOwn)
		switch {
		case own < 0 || !replicas[own].IsHolder() || slices.ContainsFunc(others, isHolderInReach):
		case slices.ContainsFunc(others, shard.Replica.IsHolder):
			loss.Waiting++
		case slices.ContainsFunc(others, func(r shard.Replica) bool { return r.HeldUntil > 0 }):
			loss.Older++
		default:
			loss.Empty++
		}
	}

	switch {
	case loss.Older+loss.Empty > 0:
		loss.Text = fmt.Sprintf("accounts and rooms: of %d partitions, %d begin empty and %d go back to an older state",
			shard.Partitions, loss.Empty, loss.Older)
	case loss.Waiting > 0:
		loss.Text = fmt.Sprintf("nothing yet, but %d partitions then depend on other nodes that are missing too", loss.Waiting)
	default:
		loss.Text = "nothing: other nodes hold all its partitions"
	}
	return loss
}
