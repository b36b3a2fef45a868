package ops

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/archive"
)

var (
	backupHoldQuery  = newQuery("backup-hold", (*Service).handleBackupPrepare)
	backupStartQuery = newQuery("backup-start", (*Service).handleBackupStartSnapshot)
	backupReadQuery  = newQuery("backup-read", (*Service).handleBackupNextPage)
	backupEndQuery   = newQuery("backup-end", (*Service).handleBackupEnd)
)

// A backup is made of one local backup from each node that owns partitions. The node that receives the operator's request leads all owners
// through these steps:
//
//	backup-hold   the owner holds back the Deliver messages that arrive for its entities
//	backup-start  once all owners hold back, each writes its changes to the store, takes a snapshot, and lets the messages go on
//	backup-read   the owner returns the next lines of its snapshot
//	backup-end
//
// This keeps the local backups consistent. Suppose that Bob's state in the backup has received a transfer from Ann. Then the transfer was
// sent before any owner took its snapshot, so Ann's state in the backup has sent it. The same is true for the outcome on its way back. So a
// transfer is in Ann's state, or in Bob's, or in both and recorded as executed.

const (
	maxHoldTime       = 5 * time.Second  // the longest time for which an owner holds messages back
	backupIdleTimeout = 30 * time.Second // a local backup that nobody reads for this long is cancelled
	maxLocalBackups   = 3                // each may use one connection to the database
	backupPageBytes   = 128 << 10        // bytes; players' messages wait behind a page
)

// Backup implements admin.Source.
func (s *Service) Backup(ctx context.Context, to io.Writer) error {
	t := s.router.Table()
	owned := countOwnedPartitions(t)
	total := 0
	for _, count := range owned {
		total += count
	}

	switch {
	case s.core.StoreWriter == nil:
		return fmt.Errorf("%w: a backup needs a cluster with --data-dir or --store", admin.ErrConflict)
	case total < shard.Partitions:
		return fmt.Errorf("%w: %d partitions have no owner: see gamed check", admin.ErrUnavailable, shard.Partitions-total)
	}

	owners := slices.Collect(maps.Keys(owned))
	id := backupRequest{ID: rand.Text(), Ownership: ownershipVersion(t)}
	defer backupEndQuery.askEach(s.ctx, s, owners, id) // a node that does not get this cancels its local backup later

	for _, step := range []query[backupRequest, none]{backupHoldQuery, backupStartQuery} {
		_, errs := step.askEach(ctx, s, owners, id)
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}

	out, err := archive.NewWriter(to, archive.Header{Cluster: s.opt.Config.Cluster, Time: time.Now().UTC(), Version: s.opt.Version})
	for queue := slices.Clone(owners); err == nil && len(queue) > 0; queue = queue[1:] { // round-robin, so that no local backup is idle
		var isDone bool
		if isDone, err = s.copyBackupLines(ctx, queue[0], id, out); !isDone {
			queue = append(queue, queue[0])
		}
	}
	return out.Finish(err)
}

// ownershipVersion changes whenever a partition gets another owner. All local backups of one backup must agree on it.
func ownershipVersion(t *shard.Table) string {
	return fmt.Sprint(t.Cluster, "/", t.OwnerTerm, "/", t.IsCutOff)
}

// backupPage is the response to backup-read. It is empty if no line is ready yet.
type backupPage struct {
	Lines  []byte `msgpack:"lines"`
	IsLast bool   `msgpack:"last"`
}

// copyBackupLines copies pages of an owner's local backup, up to the end of a line.
func (s *Service) copyBackupLines(ctx context.Context, owner shard.NodeID, id backupRequest, to io.Writer) (isDone bool, err error) {
	for isInLine := false; ; {
		asking, cancel := context.WithTimeout(ctx, 2*queryTimeout)
		p, err := backupReadQuery.ask(asking, s, owner, id)
		cancel()
		err = errors.Join(err, ctx.Err())
		if err != nil {
			return false, err
		}
		if len(p.Lines) > 0 {
			isInLine = p.Lines[len(p.Lines)-1] != '\n'
		}
		if _, err := to.Write(p.Lines); err != nil || !isInLine {
			return p.IsLast, err
		}
	}
}

// localBackups are this node's contributions to the backups that are in progress.
type localBackups struct {
	mu   sync.Mutex // guards byID
	byID map[backupRequest]*localBackup
}

// localBackup streams the partitions that this node owns, page by page.
type localBackup struct {
	ctx       context.Context // its cause says why the local backup has failed
	cancel    context.CancelCauseFunc
	idleTimer *time.Timer
	start     chan struct{} // capacity 1
	pages     chan backupPage
}

func (s *Service) handleBackupPrepare(_ context.Context, id backupRequest) (none, error) {
	return none{}, s.prepareLocalBackup(id)
}

func (s *Service) handleBackupStartSnapshot(_ context.Context, id backupRequest) (none, error) {
	backup, err := s.findLocalBackup(id)
	if err == nil {
		wait.TrySignal(backup.start)
	}
	return none{}, err
}

func (s *Service) handleBackupEnd(_ context.Context, id backupRequest) (none, error) {
	s.endLocalBackup(id)
	return none{}, nil
}

func (s *Service) handleBackupNextPage(ctx context.Context, id backupRequest) (backupPage, error) {
	backup, err := s.findLocalBackup(id)
	if err != nil {
		return backupPage{}, err
	}

	backup.idleTimer.Reset(backupIdleTimeout)
	select {
	case p := <-backup.pages:
		return p, nil
	case <-backup.ctx.Done():
		return backupPage{}, fmt.Errorf("%w: node %s: %w", admin.ErrUnavailable, s.router.Self().Name, context.Cause(backup.ctx))
	case <-ctx.Done():
	case <-time.After(queryTimeout / 2):
	}
	return backupPage{}, nil
}

func (s *Service) findLocalBackup(id backupRequest) (*localBackup, error) {
	s.backups.mu.Lock()
	defer s.backups.mu.Unlock()

	backup := s.backups.byID[id]
	if backup == nil {
		return nil, fmt.Errorf("%w: node %s has aborted the backup", admin.ErrUnavailable, s.router.Self().Name)
	}
	return backup, nil
}

func (s *Service) prepareLocalBackup(id backupRequest) error {
	s.backups.mu.Lock()
	defer s.backups.mu.Unlock()

	if len(s.backups.byID) >= maxLocalBackups || s.core.StoreWriter == nil {
		return fmt.Errorf("%w: node %s is busy with %d backups, or has no store", admin.ErrUnavailable, s.router.Self().Name, len(s.backups.byID))
	}
	if s.backups.byID == nil {
		s.backups.byID = map[backupRequest]*localBackup{}
	}

	backup := &localBackup{start: make(chan struct{}, 1), pages: make(chan backupPage, 1)}
	backup.idleTimer = time.AfterFunc(backupIdleTimeout, func() { s.endLocalBackup(id) })
	backup.ctx, backup.cancel = context.WithCancelCause(s.ctx)
	s.backups.byID[id] = backup

	release := s.core.HoldDelivers()
	s.opt.Go(func() {
		snapshot, owned, err := s.snapshotOnceStarted(backup, id)
		release()
		if err == nil {
			err = backup.writePages(snapshot, owned, s.backupSleepFactor(), s.core.StoreWriter.ReportDamage)
			err = errors.Join(err, snapshot.Close())
		}
		if err != nil {
			backup.cancel(err)
		}
	})
	return nil
}

func (s *Service) endLocalBackup(id backupRequest) {
	s.backups.mu.Lock()
	defer s.backups.mu.Unlock()
	if backup := s.backups.byID[id]; backup != nil {
		backup.idleTimer.Stop()
		backup.cancel(nil)
		delete(s.backups.byID, id)
	}
}

var errMoved = errors.New("partitions have changed their owner node during the request: try again")

// snapshotOnceStarted waits for backup-start, and returns a snapshot with the partitions that this node owns.
func (s *Service) snapshotOnceStarted(backup *localBackup, id backupRequest) (snapshot store.Scanner, owned shard.PartitionSet, err error) {
	ctx, cancel := context.WithTimeout(backup.ctx, maxHoldTime)
	defer cancel()

	select {
	case <-backup.start:
	case <-ctx.Done():
		return nil, owned, errors.New("the backup was not started in time: this node prepared it, but received no request to start it")
	}

	t := s.router.Table()
	owned = t.OwnedBy(s.router.Self())
	if snapshot, err = s.core.StoreWriter.Snapshot(ctx, owned); err != nil {
		return nil, owned, err
	}
	if now := ownershipVersion(s.core.Partitions.Table()); now != ownershipVersion(t) || now != id.Ownership {
		return nil, owned, errors.Join(errMoved, snapshot.Close())
	}
	return snapshot, owned, nil
}

// backupSleepFactor is the pause after a page, as a multiple of the time that the page took. It grows with the number of nodes, because
// one node relays the pages of all. Together they read files for at most a third of the time. Such long pauses do not help PostgreSQL:
// it keeps every version of a row while the snapshot is open, so writes get slower with time.
func (s *Service) backupSleepFactor() int {
	nodes := len(s.router.Table().Nodes)
	if store.IsDatabase(s.opt.Config.Store) {
		return nodes
	}
	return 3 * nodes
}

// writePages turns a snapshot into pages. After each it pauses for a multiple of the time that the page took.
func (backup *localBackup) writePages(snapshot store.Scanner, owned shard.PartitionSet, sleepFactor int, reportDamage func(error)) error {
	var lines bytes.Buffer
	encoder := json.NewEncoder(&lines)
	began := time.Now()
	for partition := range owned.All {
		err := snapshot.Scan(backup.ctx, partition, func(r store.Record, damage error) error {
			var line any = archive.Note{Damaged: r.Key}
			reportDamage(damage)
			if damage == nil {
				line = archive.LineOf(r)
			}
			if err := encoder.Encode(line); err != nil || lines.Len() < backupPageBytes/2 {
				return err
			}
			wait.Sleep(backup.ctx, min(time.Since(began)*time.Duration(sleepFactor), time.Second))
			err := backup.enqueueLinesAsPages(&lines)
			began = time.Now()
			return err
		})
		if err != nil {
			return err
		}
	}

	if err := backup.enqueueLinesAsPages(&lines); err != nil {
		return err
	}
	return backup.enqueuePage(backupPage{IsLast: true})
}

func (backup *localBackup) enqueueLinesAsPages(lines *bytes.Buffer) (err error) {
	for err == nil && lines.Len() > 0 {
		err = backup.enqueuePage(backupPage{Lines: bytes.Clone(lines.Next(backupPageBytes))})
	}
	return err
}

func (backup *localBackup) enqueuePage(p backupPage) error {
	select {
	case backup.pages <- p:
		return nil
	case <-backup.ctx.Done():
		return backup.ctx.Err()
	}
}
