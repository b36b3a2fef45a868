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
	readClaimEvery = time.Second
	waitClaimEvery = 100 * time.Millisecond // while a node waits for the claim to become its cluster's
	renewEvery     = 5 * time.Second
	mismatchFor    = 3 * time.Second // a read may be older than a founding, and a database that went back is repaired within this time
)

// claimState is what a node knows about its database's claim.
type claimState struct {
	last      store.Claim
	isKnown   bool  // last is the result of the last question
	err       error // of the last question
	sameSince time.Duration

	isAsking  bool
	asked     time.Duration
	answered  time.Duration // when the last question was asked that has had a result or an error
	renewed   time.Duration
	taking    shard.ClusterID // the cluster for which this node has tried to take the claim
	takenFrom uint64          // the cluster that had it before

	isRenewalDue   bool          // a node has come, and must see a renewal
	hasSeenRenewal bool          // so this node's database is the one of its cluster
	lackingSince   time.Duration // see lacksRenewal; 0: it does not

	highest       uint64        // the highest counter that this node has seen in its own cluster's claim; 0: it has never seen that claim
	mismatchSince time.Duration // since when the claim is another cluster's; 0: it is not
}

func (m *Machine) ask(a AskClaim) {
	m.claim.isAsking = true
	m.claim.asked = m.now
	m.out = append(m.out, a)
}

// swapTo asks to make the claim that of a cluster.
func (m *Machine) swapTo(cluster, parent shard.ClusterID, isReleased bool) {
	c := &m.claim
	next := store.Claim{Name: m.cfg.Name, Cluster: uint64(cluster), Parent: uint64(parent), Counter: max(c.last.Counter, c.highest) + 1,
		IsReleased: isReleased, HasDirs: m.cfg.HasDir}
	m.ask(AskClaim{Old: c.last, Next: next, WithTerms: cluster == c.taking})
}

// keepClaim reads the claim regularly. The leader renews it, and the last node releases it.
func (m *Machine) keepClaim() {
	c := &m.claim
	t := m.table
	every := readClaimEvery
	m.watchRenewals()

	isStarting := m.log == nil && c.err == nil && m.now-m.started < searchTime
	if isStarting || c.lackingSince != 0 {
		every = waitClaimEvery
	}

	isLeading := m.leader() == m.member && !m.isLastToLeave()
	renews := c.isKnown && isLeading && c.lackingSince == 0
	isOld := m.now-c.renewed >= renewEvery || c.isRenewalDue

	isDue := m.hasClaim() && (isOld || c.last.IsReleased)
	switch {
	case c.isAsking:
	case m.mustRelease():
		m.swapTo(t.Cluster, t.Parent, true)
	case m.leaving:
	case renews && (isDue || m.wentBack()):
		c.renewed = m.now
		c.isRenewalDue = false
		m.swapTo(t.Cluster, t.Parent, false)
	case c.asked == 0 && !c.isKnown && c.err == nil, m.now-c.asked >= every:
		m.ask(AskClaim{})
	}
}

func (m *Machine) hasClaim() bool {
	return m.claim.isKnown && m.claim.last.Cluster == uint64(m.table.Cluster) && m.log != nil
}

// doubtsClaim reports whether another cluster may have taken the database, for example while this one was paused.
func (m *Machine) doubtsClaim() bool {
	isOld := m.now-max(m.claim.answered, m.started) > store.StillFor/2
	isOther := m.claim.mismatchSince != 0 || m.lacksRenewal()
	return m.cfg.Store == store.InDatabase && (isOld || isOther)
}

// lacksRenewal reports whether another node of the cluster has read a later claim than this one, which has never seen a renewal.
//
// Example: a node is started with the URL of a copy of the database. The copy has the right claim, and old accounts. But the leader renews
// the claim when the node's link comes up, and the copy never shows that.
func (m *Machine) lacksRenewal() bool {
	c := &m.claim
	isAhead := func(p *peer) bool {
		return uint64(p.report.Cluster) == c.last.Cluster && p.report.Counter > c.last.Counter
	}
	return c.isKnown && !c.hasSeenRenewal && slices.ContainsFunc(m.linked(), isAhead)
}

// watchRenewals ends a node whose database does not show the renewals of its cluster.
func (m *Machine) watchRenewals() {
	switch c := &m.claim; {
	case m.leaving || !m.lacksRenewal():
		c.lackingSince = 0
	case c.lackingSince == 0:
		c.lackingSince = m.now + 1 // plus one, because 0 means never
	case c.answered-c.lackingSince > mismatchFor:
		m.stop(fmt.Errorf("the database: %w, or is a copy: it does not show what the other nodes write. Give all nodes the same --store",
			ErrOtherCluster))
	}
}

// wentBack reports whether the database has an older claim than this node has seen, as after a failover to a standby that lags.
//
// A database that was restored from a backup has a low counter too, but the claim of a cluster that came after this one.
func (m *Machine) wentBack() bool {
	c := &m.claim
	earlier := []uint64{0, c.takenFrom, uint64(m.table.Parent), uint64(m.table.Cluster)}
	return c.last.Counter < c.highest && slices.Contains(earlier, c.last.Cluster)
}

// isLastToLeave reports whether all members stop.
func (m *Machine) isLastToLeave() bool {
	return m.draining && !slices.ContainsFunc(m.table.Members, func(member shard.Member) bool {
		p := m.peers[member.Node]
		drains := p != nil && p.report != nil && p.report.Draining
		stops := drains || p != nil && p.state == left
		return member.ID != m.member && !member.Draining && !stops
	})
}

func (m *Machine) mustRelease() bool {
	isHeld := m.hasClaim() && !m.claim.last.IsReleased
	return m.leaving && isHeld && m.isLastToLeave()
}

// mayTakeClaim reports whether a blank node may take the claim.
func (m *Machine) mayTakeClaim() bool {
	c := &m.claim
	isGone := c.last.IsReleased || m.now-c.sameSince >= store.StillFor
	mayComeBack := c.last.HasDirs && m.entry.recoverUntil <= m.now
	isFree := c.last.Cluster == 0 || isGone && !mayComeBack
	return c.isKnown && isFree
}

// whyNoClaim explains why a blank node may not take the claim, if it may not.
func (m *Machine) whyNoClaim() string {
	switch c := &m.claim; {
	case m.cfg.Store != store.InDatabase || m.mayTakeClaim():
		return ""
	case c.err != nil:
		return fmt.Sprintf("a cluster can only be founded with its database: %v", c.err)
	case !c.isKnown:
		return "waiting for the database"
	case c.last.HasDirs:
		return "the database belongs to another cluster of this name, whose nodes have data directories: start those, or see gamed recover. " +
			"If a restore or an import was interrupted, repeat that instead"
	}

	return fmt.Sprintf("the database belongs to another cluster of this name. Join that with --join, or stop it: "+
		"after %v without a sign of life "+
		"this node takes the database over", store.StillFor)
}

// takeClaim tries to take the claim for a new cluster. A recovery takes it only from its own cluster.
func (m *Machine) takeClaim() {
	c := &m.claim
	isForeign := m.log != nil && !m.hasClaim()
	if c.isAsking || !c.isKnown || isForeign {
		return
	}
	if c.taking == 0 { // it stays the same, because an attempt that seemed to fail may have worked
		c.taking = shard.ClusterID(m.newID())
	}
	if c.last.Cluster != uint64(c.taking) {
		c.takenFrom = c.last.Cluster
	}
	m.swapTo(c.taking, m.table.Cluster, false)
}

// sharesDatabase reports whether a blank node may join a cluster. While the database is down it may: its writes are refused later if it was
// the wrong one. A node that the database refuses would take partitions that it cannot serve.
func (m *Machine) sharesDatabase(cluster shard.ClusterID) bool {
	c := &m.claim
	if m.cfg.Store != store.InDatabase || c.err != nil {
		return !errors.Is(c.err, store.ErrRefused)
	}
	return c.isKnown && m.judgeClaim(cluster) && !m.lacksRenewal()
}

// judgeClaim reports whether the claim is that of a cluster. If it stays another one's, this node ends.
func (m *Machine) judgeClaim(cluster shard.ClusterID) bool {
	c := &m.claim
	switch {
	case c.last.Cluster == uint64(cluster):
		c.mismatchSince = 0
		return true
	case c.mismatchSince == 0:
		c.mismatchSince = m.now + 1 // plus one, because 0 means never
	case c.asked-c.mismatchSince > mismatchFor && !c.isAsking:
		m.stop(fmt.Errorf("the database: %w (id %s) than this node (id %s). Give all nodes of a cluster the same --store, "+
			"and each cluster its own",
			ErrOtherCluster, shard.ClusterID(c.last.Cluster), cluster))
	}
	return false
}

func (ev ClaimResult) apply(m *Machine) {
	c := &m.claim
	c.isAsking = false
	c.err = ev.Err
	c.answered = c.asked

	if ev.Err != nil || !c.isKnown || ev.Claim != c.last {
		c.sameSince = m.now
	}

	c.isKnown = ev.Err == nil
	if !c.isKnown {
		if errors.Is(ev.Err, store.ErrFormat) {
			m.stop(ev.Err)
		}
		return
	}

	isRenewed := c.last.Cluster != 0 && ev.Claim.Counter > c.last.Counter
	c.hasSeenRenewal, m.mustProbe = c.hasSeenRenewal || isRenewed, m.mustProbe || isRenewed && m.leader() == m.member
	c.last = ev.Claim

	switch {
	case c.last.Name != "" && c.last.Name != m.cfg.Name:
		m.stop(fmt.Errorf("the database: %w, %q, and this node's is %q. Give each cluster its own database", ErrOtherCluster, c.last.Name,
			m.cfg.Name))
	case c.taking != 0 && c.last.Cluster == uint64(c.taking):
		m.tookClaim(ev.Terms)
	case m.log != nil && !m.wentBack() && m.judgeClaim(m.table.Cluster):
		c.highest = c.last.Counter
	}
}

func (m *Machine) tookClaim(terms []uint64) {
	c := &m.claim
	if terms == nil || m.saving != nil {
		m.ask(AskClaim{WithTerms: true})
		return
	}
	m.begin(c.taking, terms)
	c.taking = 0
	c.highest = c.last.Counter
	c.renewed = m.now
	c.mismatchSince = 0
}

// claimWait is how long one question to the database may take.
const claimWait = 2 * time.Second

// Do asks a database. It blocks, so the shell calls it on another goroutine.
func (a AskClaim) Do(ctx context.Context, db store.Database) (r ClaimResult) {
	ctx, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()

	if a.Next.Cluster == 0 {
		r.Claim, r.Err = db.Claim(ctx)
	} else {
		r.Claim, r.Err = db.SwapClaim(ctx, a.Old, a.Next)
	}

	if a.WithTerms && r.Err == nil {
		var last []store.Version
		last, r.Err = db.LastBatches(ctx)
		for _, v := range last {
			r.Terms = append(r.Terms, v.Term)
		}
	}
	return r
}
