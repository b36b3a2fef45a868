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
	"strings"
	"sync"
	"time"

	"gamed/internal/admin"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/archive"
	"gamed/internal/wait"
)

// A backup is made of one share from each owner. The node that an operator asks takes all owners through these steps:
//
//	backup-hold   the owner holds back the messages of Deliver that come for its entities
//	backup-start  when all do: it writes its changes to the store, takes a snapshot, and lets the messages go on
//	backup-read   it returns the next lines of its partitions
//	backup-end
//
// Suppose that Bob's share has a transfer from Ann. Then the transfer was sent before any owner started, so Ann's share has it too. The
// same is true for the outcome on its way back. So a transfer is with Ann, or with Bob, or with both and noted as executed.

const (
	holdFor    = 5 * time.Second  // the longest time for which an owner holds messages back
	shareIdle  = 30 * time.Second // a share that nobody reads for so long is given up
	maxShares  = 3                // each may use one connection to the database
	backupPage = 128 << 10        // bytes; players' messages wait behind a page
)

// Backup implements admin.Source.
func (s *Service) Backup(ctx context.Context, to io.Writer) error {
	t := s.router.Table()
	owned := partitions(t)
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
	id := ownership(t) + " " + rand.Text()
	defer s.askOwners(s.ctx, owners, "backup-end", id) //nolint:errcheck // a node that does not hear it gives its share up later

	for _, step := range []string{"backup-hold", "backup-start"} {
		if err := s.askOwners(ctx, owners, step, id); err != nil {
			return err
		}
	}

	out, err := archive.NewWriter(to, archive.Header{Cluster: s.opt.Config.Cluster, Time: time.Now().UTC(), Version: s.opt.Version})
	for queue := slices.Clone(owners); err == nil && len(queue) > 0; queue = queue[1:] { // in turns, so that no share is idle
		var isDone bool
		if isDone, err = s.copyLines(ctx, queue[0], id, out); !isDone {
			queue = append(queue, queue[0])
		}
	}
	return out.Finish(err)
}

// ownership names who owns what. All shares of a backup must agree in it.
func ownership(t *shard.Table) string {
	return fmt.Sprint(t.Cluster, "/", t.OwnerTerm, "/", t.IsCutOff)
}

func (s *Service) askOwners(ctx context.Context, owners []shard.NodeID, step, id string) error {
	return errors.Join(askEach(ctx, s, owners, step, id, func(_ string, err error) error { return err })...)
}

// page is the answer to backup-read. It is empty if no line is ready yet.
type page struct {
	Lines  []byte
	IsLast bool
}

// copyLines copies pages of a share, up to the end of a line.
func (s *Service) copyLines(ctx context.Context, owner shard.NodeID, id string, to io.Writer) (isDone bool, err error) {
	for isInLine := false; ; {
		var p page
		asking, cancel := context.WithTimeout(ctx, 2*queryTimeout)
		err := errors.Join(s.peers.ask(asking, owner, "backup-read", id, &p), ctx.Err())
		cancel()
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

// shares are this node's parts of the backups that are being taken.
type shares struct {
	mu   sync.Mutex // guards byID
	byID map[string]*share
}

type share struct {
	ctx   context.Context // its cause says why the share has failed
	end   context.CancelCauseFunc
	idle  *time.Timer
	start chan struct{} // capacity 1
	pages chan page
}

// backupStep answers a question of the node that takes a backup.
func (s *Service) backupStep(ctx context.Context, step, id string) (any, error) {
	if step == "backup-hold" {
		return nil, s.beginShare(id)
	}

	s.shares.mu.Lock()
	sh := s.shares.byID[id]
	s.shares.mu.Unlock()

	switch {
	case sh == nil:
		return nil, fmt.Errorf("%w: node %s has given the backup up", admin.ErrUnavailable, s.router.Self().Name)
	case step == "backup-end":
		s.endShare(id)
		return nil, nil
	case step == "backup-start":
		wait.Offer(sh.start)
		return nil, nil
	}

	sh.idle.Reset(shareIdle)
	select {
	case p := <-sh.pages:
		return p, nil
	case <-sh.ctx.Done():
		return nil, fmt.Errorf("%w: node %s: %w", admin.ErrUnavailable, s.router.Self().Name, context.Cause(sh.ctx))
	case <-ctx.Done():
	case <-time.After(queryTimeout / 2):
	}
	return page{}, nil
}

func (s *Service) beginShare(id string) error {
	s.shares.mu.Lock()
	defer s.shares.mu.Unlock()

	if len(s.shares.byID) >= maxShares || s.core.StoreWriter == nil {
		return fmt.Errorf("%w: node %s is busy with %d backups", admin.ErrUnavailable, s.router.Self().Name, len(s.shares.byID))
	}
	if s.shares.byID == nil {
		s.shares.byID = map[string]*share{}
	}

	sh := &share{start: make(chan struct{}, 1), pages: make(chan page, 1), idle: time.AfterFunc(shareIdle, func() { s.endShare(id) })}
	sh.ctx, sh.end = context.WithCancelCause(s.ctx)
	s.shares.byID[id] = sh

	release := s.core.HoldDelivers()
	s.opt.Go(func() {
		snapshot, parts, err := s.takeSnapshot(sh, id)
		release()
		if err == nil {
			err = errors.Join(sh.write(snapshot, parts, s.restFactor(), s.core.StoreWriter.ReportDamage), snapshot.Close())
		}
		if err != nil {
			sh.end(err)
		}
	})
	return nil
}

func (s *Service) endShare(id string) {
	s.shares.mu.Lock()
	defer s.shares.mu.Unlock()
	if sh := s.shares.byID[id]; sh != nil {
		sh.idle.Stop()
		sh.end(nil)
		delete(s.shares.byID, id)
	}
}

var errMoved = errors.New("partitions have changed their owner")

// takeSnapshot waits for backup-start, and returns a snapshot with the partitions that this node owns.
func (s *Service) takeSnapshot(sh *share, id string) (snapshot store.Scanner, parts shard.PartitionSet, err error) {
	ctx, cancel := context.WithTimeout(sh.ctx, holdFor)
	defer cancel()

	select {
	case <-sh.start:
	case <-ctx.Done():
		return nil, parts, errors.New("the backup was not started in time")
	}

	t := s.router.Table()
	parts = t.OwnedBy(s.router.Self())
	if snapshot, err = s.core.StoreWriter.Snapshot(ctx, parts); err != nil {
		return nil, parts, err
	}
	if now := ownership(s.core.Partitions.Table()); now != ownership(t) || !strings.HasPrefix(id, now+" ") {
		return nil, parts, errors.Join(errMoved, snapshot.Close())
	}
	return snapshot, parts, nil
}

// restFactor is the rest after a page, as a multiple of its time. All nodes together use one processor at most, or half of a database.
func (s *Service) restFactor() int {
	if s.core.StoreWriter.IsShared() {
		return 2*len(s.router.Table().Nodes) - 1
	}
	return len(s.router.Table().Nodes)
}

// write turns a snapshot into pages. After each it rests for a multiple of the time that the page took.
func (sh *share) write(snapshot store.Scanner, parts shard.PartitionSet, rest int, noteDamage func(error)) error {
	var lines bytes.Buffer
	encoder := json.NewEncoder(&lines)
	began := time.Now()
	for part := range parts.All {
		err := snapshot.Scan(sh.ctx, part, func(r store.Record, damage error) error {
			var line any = archive.Note{Damaged: r.Key}
			noteDamage(damage)
			if damage == nil {
				line = archive.LineOf(r)
			}
			if err := encoder.Encode(line); err != nil || lines.Len() < backupPage/2 {
				return err
			}
			wait.Sleep(sh.ctx, min(time.Since(began)*time.Duration(rest), time.Second))
			err := sh.send(&lines)
			began = time.Now()
			return err
		})
		if err != nil {
			return err
		}
	}

	if err := sh.send(&lines); err != nil {
		return err
	}
	return sh.put(page{IsLast: true})
}

func (sh *share) send(lines *bytes.Buffer) (err error) {
	for err == nil && lines.Len() > 0 {
		err = sh.put(page{Lines: bytes.Clone(lines.Next(backupPage))})
	}
	return err
}

func (sh *share) put(p page) error {
	select {
	case sh.pages <- p:
		return nil
	case <-sh.ctx.Done():
		return sh.ctx.Err()
	}
}
