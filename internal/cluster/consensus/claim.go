package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"gamed/internal/shard"
	"gamed/internal/store"
)

const (
	claimReadInterval     = time.Second
	claimFastReadInterval = 100 * time.Millisecond // while a node waits for the claim to become its cluster's
	claimRenewInterval    = 5 * time.Second
	claimMismatchGrace    = 3 * time.Second // a read may predate a bootstrap, and a rolled-back claim is repaired within this time
)

// maxPredecessors bounds shard.Table.Predecessors. If a database goes back past more recoveries, the nodes take it for that of another
// cluster, and exit.
const maxPredecessors = 32

// claimState is what a node knows about the claim: a cluster's exclusive lease on its database.
type claimState struct {
	last           store.Claim
	isKnown        bool  // last is the result of the last query
	err            error // error of the last query
	unchangedSince time.Duration

	isQuerying          bool
	queriedAt           time.Duration
	lastResultQueriedAt time.Duration // when the last query that has had a result or an error was sent
	renewedAt           time.Duration
	newCluster          shard.ClusterID // the cluster for which this node has tried to take the claim
	replaced            store.Claim     // the claim before that of newCluster

	isRenewalDue        bool          // a peer has connected, and must see the claim renewed; see isMissingClaimRenewals
	hasSeenRenewal      bool          // proves that this node uses its cluster's database
	missingRenewalSince time.Duration // since when this node has missed a renewal that another node has read; 0: none is missing

	highestCounter uint64        // the highest counter that this node has seen in its own cluster's claim; 0: it has never seen that claim
	mismatchSince  time.Duration // since when the claim is another cluster's; 0: it is not
}

func (m *Machine) emitClaimQuery(query QueryClaim) {
	m.claim.isQuerying = true
	m.claim.queriedAt = m.now
	m.actions = append(m.actions, query)
}

// requestClaimCompareAndSwap asks the database to give the claim to a cluster, by compare-and-swap.
func (m *Machine) requestClaimCompareAndSwap(cluster, parent shard.ClusterID, isReleased bool) {
	c := &m.claim
	next := store.Claim{Name: m.cfg.Name, Cluster: uint64(cluster), Parent: uint64(parent), Counter: max(c.last.Counter, c.highestCounter) + 1,
		IsReleased: isReleased, HasDirs: m.cfg.HasDir}
	m.emitClaimQuery(QueryClaim{Old: c.last, Next: next, WithTerms: cluster == c.newCluster})
}

// pollRenewOrReleaseClaim reads the claim regularly. The leader renews it, and the last node releases it.
func (m *Machine) pollRenewOrReleaseClaim() {
	c := &m.claim
	t := m.table
	interval := claimReadInterval
	m.stopIfClaimRenewalsMissing()

	isStarting := m.log == nil && c.err == nil && m.now-m.startedAt < clusterSearchTime
	if isStarting || c.missingRenewalSince != 0 {
		interval = claimFastReadInterval
	}

	renews := c.isKnown && m.leaderID() == m.member && c.missingRenewalSince == 0
	isOld := m.now-c.renewedAt >= claimRenewInterval || c.isRenewalDue

	// When all members stop, a renewal could undo the release. A rollback is still repaired, or they could not save their memory.
	isDue := m.clusterHoldsDatabaseClaim() && (isOld || c.last.IsReleased)
	switch {
	case c.isQuerying:
	case m.mustReleaseDatabaseClaim():
		m.requestClaimCompareAndSwap(t.Cluster, t.Parent, true)
	case m.isLeaving:
	case renews && isDue && !m.areAllMembersLeaving(), renews && m.isDatabaseRolledBack():
		c.renewedAt = m.now
		c.isRenewalDue = false
		m.requestClaimCompareAndSwap(t.Cluster, t.Parent, false)
	case c.queriedAt == 0 && !c.isKnown && c.err == nil, m.now-c.queriedAt >= interval:
		m.emitClaimQuery(QueryClaim{})
	}
}

func (m *Machine) clusterHoldsDatabaseClaim() bool {
	return m.claim.isKnown && m.claim.last.Cluster == uint64(m.table.Cluster) && m.log != nil
}

// mayHaveLostDatabaseClaim reports whether another cluster may have taken the database, for example while this one was paused.
func (m *Machine) mayHaveLostDatabaseClaim() bool {
	isOld := m.now-max(m.claim.lastResultQueriedAt, m.startedAt) > store.ClaimTimeout/2
	isOther := m.claim.mismatchSince != 0 || m.isMissingClaimRenewals()
	return m.cfg.Store == store.InDatabase && (isOld || isOther)
}

// isMissingClaimRenewals reports whether this node has never seen the database claim renewed, although another node of the cluster has read
// a later claim.
//
// Example: a node is started with the URL of a copy of the database. The copy's claim names the right cluster, but its player data is
// stale. The leader renews the claim in the real database when the node's link comes up. The copy never shows that renewal, which exposes
// the mistake.
func (m *Machine) isMissingClaimRenewals() bool {
	c := &m.claim
	isAhead := func(p *peer) bool {
		return uint64(p.report.Cluster) == c.last.Cluster && p.report.ClaimCounter > c.last.Counter
	}
	return c.isKnown && !c.hasSeenRenewal && slices.ContainsFunc(m.linkedPeers(), isAhead)
}

// stopIfClaimRenewalsMissing stops a node whose database does not show the renewals of its cluster.
func (m *Machine) stopIfClaimRenewalsMissing() {
	switch c := &m.claim; {
	case m.isLeaving || !m.isMissingClaimRenewals():
		c.missingRenewalSince = 0
	case c.missingRenewalSince == 0:
		c.missingRenewalSince = m.now + 1 // plus one, because 0 means never
	case c.lastResultQueriedAt-c.missingRenewalSince > claimMismatchGrace:
		m.stopNode(fmt.Errorf("the database: %w, or is a copy: it does not show what the other nodes write. Give all nodes the same --store",
			ErrOtherCluster))
	}
}

// isDatabaseRolledBack reports whether the database has an older claim (a cluster's lease on it) than this node has seen, as after a
// failover to a lagging standby. A claim is older if its counter is lower, and it is from the history of this cluster.
//
// The counter alone is not enough. A database that was restored from a backup has a low one too, and so has a claim that was taken after a
// rollback. Those name a cluster that came after this one, and has fenced it.
func (m *Machine) isDatabaseRolledBack() bool {
	c := &m.claim
	holder := shard.ClusterID(c.last.Cluster)
	return c.last.Counter < c.highestCounter && (holder == 0 || slices.Contains(historyOf(m.table), holder))
}

// historyOf returns the clusters that are known to have had the claim, up to that of t. Some may be repeated, or zero. The parent is among
// the predecessors, unless a leader of 0.5.0 has dropped them.
func historyOf(t *shard.Table) []shard.ClusterID {
	return append(slices.Clone(t.Predecessors), t.Parent, t.Cluster)
}

// predecessorsOfNewCluster returns the history of the cluster that this node has taken the claim for. old is its table until now. All
// members need the history, because any of them may be the one that has to repair the claim.
func (c *claimState) predecessorsOfNewCluster(old *shard.Table) (predecessors []shard.ClusterID) {
	if c.newCluster == 0 { // there is no database
		return nil
	}

	for _, id := range append(historyOf(old), shard.ClusterID(c.replaced.Parent), shard.ClusterID(c.replaced.Cluster)) {
		if id != 0 && !slices.Contains(predecessors, id) {
			predecessors = append(predecessors, id)
		}
	}
	return predecessors[max(0, len(predecessors)-maxPredecessors):]
}

// areAllMembersLeaving reports whether all members are stopping.
func (m *Machine) areAllMembersLeaving() bool {
	return m.isDraining && !slices.ContainsFunc(m.table.Members, func(member shard.Member) bool {
		p := m.peers[member.Node]
		drains := p != nil && p.report != nil && p.report.Draining
		stops := drains || p != nil && p.state == peerLeft
		return member.ID != m.member && !member.Draining && !stops
	})
}

func (m *Machine) mustReleaseDatabaseClaim() bool {
	isHeld := m.clusterHoldsDatabaseClaim() && !m.claim.last.IsReleased
	return m.isLeaving && isHeld && m.areAllMembersLeaving()
}

// mayTakeDatabaseClaim reports whether a blank node, which is in no cluster yet, may claim the database for a new cluster.
func (m *Machine) mayTakeDatabaseClaim() bool {
	c := &m.claim
	isGone := c.last.IsReleased || m.now-c.unchangedSince >= store.ClaimTimeout
	mayComeBack := c.last.HasDirs && m.join.recoverUntil <= m.now
	isFree := c.last.Cluster == 0 || isGone && !mayComeBack
	return c.isKnown && isFree
}

// whyCannotTakeDatabaseClaim explains why a node that is in no cluster yet may not claim the database. It returns "" if nothing prevents
// that.
func (m *Machine) whyCannotTakeDatabaseClaim() string {
	switch c := &m.claim; {
	case m.cfg.Store != store.InDatabase || m.mayTakeDatabaseClaim():
		return ""
	case c.err != nil:
		return fmt.Sprintf("a cluster can only be founded with its database: %v", c.err)
	case !c.isKnown:
		return "waiting for the database"
	case c.last.HasDirs:
		return "the database belongs to another cluster of this name, whose nodes have data directories: start those, or " +
			"see gamed cluster recover. " +
			"If a restore or an import was interrupted, repeat that instead"
	}

	return fmt.Sprintf("the database belongs to another cluster of this name. Join that with --join, or stop it: "+
		"after %v without a heartbeat this node takes the database over", store.ClaimTimeout)
}

// tryTakeDatabaseClaim tries to take the claim for a new cluster. A node that recovers its cluster takes the claim only if that cluster
// holds it, or would but for a rollback of the database. Only a leader repairs that, and a cluster that needs a recovery has none.
func (m *Machine) tryTakeDatabaseClaim() {
	c := &m.claim
	isForeign := m.log != nil && !m.clusterHoldsDatabaseClaim() && !m.isDatabaseRolledBack()
	if c.isQuerying || !c.isKnown || isForeign {
		return
	}
	if c.newCluster == 0 { // retries use the same id, because an attempt that seemed to fail may have worked
		c.newCluster = shard.ClusterID(m.randomID())
	}
	if c.last.Cluster != uint64(c.newCluster) {
		c.replaced = c.last
	}
	m.requestClaimCompareAndSwap(c.newCluster, m.table.Cluster, false)
}

// databaseAllowsJoining reports whether the database's claim allows this node to join a cluster. While the database is down the node may
// join: if it was the wrong cluster, its writes are rejected later. A node that the database rejects would take partitions that it cannot
// serve.
func (m *Machine) databaseAllowsJoining(cluster shard.ClusterID) bool {
	c := &m.claim
	if m.cfg.Store != store.InDatabase || c.err != nil {
		return !errors.Is(c.err, store.ErrRefused)
	}
	return c.isKnown && m.verifyClaimHolderOrStop(cluster) && !m.isMissingClaimRenewals()
}

// verifyClaimHolderOrStop reports whether the given cluster holds the claim. If another cluster keeps holding it, this node exits.
func (m *Machine) verifyClaimHolderOrStop(cluster shard.ClusterID) (isHolder bool) {
	c := &m.claim
	switch {
	case c.last.Cluster == uint64(cluster):
		c.mismatchSince = 0
		c.highestCounter = max(c.highestCounter, c.last.Counter) // also while the node joins: the database may go back right afterwards
		return true
	case c.mismatchSince == 0:
		c.mismatchSince = m.now + 1 // plus one, because 0 means never
	case c.queriedAt-c.mismatchSince > claimMismatchGrace && !c.isQuerying:
		m.stopNode(fmt.Errorf("the database: %w (id %s) than this node (id %s). Give all nodes of a cluster the same --store, "+
			"and each cluster its own",
			ErrOtherCluster, shard.ClusterID(c.last.Cluster), cluster))
	}
	return false
}

func (ev ClaimResult) apply(m *Machine) {
	c := &m.claim
	c.isQuerying = false
	c.err = ev.Err
	c.lastResultQueriedAt = c.queriedAt

	if ev.Err != nil || !c.isKnown || ev.Claim != c.last {
		c.unchangedSince = m.now
	}

	c.isKnown = ev.Err == nil
	if !c.isKnown {
		if errors.Is(ev.Err, store.ErrFormat) {
			m.stopNode(ev.Err)
		}
		return
	}

	isRenewed := c.last.Cluster != 0 && ev.Claim.Counter > c.last.Counter
	c.hasSeenRenewal = c.hasSeenRenewal || isRenewed
	m.mustSendHeartbeats = m.mustSendHeartbeats || isRenewed && m.leaderID() == m.member
	c.last = ev.Claim

	switch {
	case c.last.Name != "" && c.last.Name != m.cfg.Name:
		m.stopNode(fmt.Errorf("the database: %w, %q, and this node's is %q. Give each cluster its own database", ErrOtherCluster, c.last.Name,
			m.cfg.Name))
	case c.newCluster != 0 && c.last.Cluster == uint64(c.newCluster):
		m.foundClusterAfterClaim(ev.Terms)
	case m.log != nil && !m.isDatabaseRolledBack():
		m.verifyClaimHolderOrStop(m.table.Cluster)
	}
}

func (m *Machine) foundClusterAfterClaim(databaseTerms []uint64) {
	c := &m.claim
	if databaseTerms == nil || m.saving != nil {
		m.emitClaimQuery(QueryClaim{WithTerms: true})
		return
	}
	m.startNewClusterLog(c.newCluster, databaseTerms)
	c.newCluster = 0
	c.highestCounter = c.last.Counter
	c.renewedAt = m.now
	c.mismatchSince = 0
}

// claimQueryTimeout is how long one query to the database may take.
const claimQueryTimeout = 2 * time.Second

// Execute runs the query. It blocks, so the caller runs it on another goroutine.
func (q QueryClaim) Execute(ctx context.Context, db store.Database) (r ClaimResult) {
	ctx, cancel := context.WithTimeout(ctx, claimQueryTimeout)
	defer cancel()

	if q.Next.Cluster == 0 {
		r.Claim, r.Err = db.Claim(ctx)
	} else {
		r.Claim, r.Err = db.SwapClaim(ctx, q.Old, q.Next)
	}

	if q.WithTerms && r.Err == nil {
		var last []store.Version
		last, r.Err = db.LastBatches(ctx)
		for _, v := range last {
			r.Terms = append(r.Terms, v.Term)
		}
	}
	return r
}
