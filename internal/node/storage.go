package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"gamed/internal/cluster"
	"gamed/internal/cluster/consensus"
	"gamed/internal/config"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/files"
	"gamed/internal/store/postgres"
)

// storage is a node's persistent storage. The zero value persists nothing.
type storage struct {
	kind    store.Kind
	store   store.Store
	raftLog *files.Log // nil: there is no data directory
}

// openStorage opens the data directory and the store that the configuration names. It does not wait for a database.
func openStorage(cfg *config.Config, memoryBytes uint64, log *slog.Logger) (s storage, err error) {
	if cfg.DataDir != "" {
		if s.raftLog, err = files.OpenLog(cfg.DataDir, false); err != nil {
			return s, err
		}
	}

	switch {
	case store.IsDatabase(cfg.Store):
		err = s.openDatabase(cfg.Store)
	case s.raftLog != nil:
		err = s.openFiles(cfg.DataDir, memoryBytes, log)
	}

	if err != nil {
		return storage{}, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *storage) openDatabase(url string) error {
	db, err := postgres.Open(url)
	if err == nil {
		s.kind = store.InDatabase
		s.store = db
	}
	return err
}

// cacheShare is the fraction of the node's memory limit that the file store's cache may use: a 16th.
const cacheShare = 16

// openFiles opens the file store. It rejects a directory that has entities but neither a Raft log nor a finished import: the node would
// count as new, and would erase those entities when it joins a cluster.
func (s *storage) openFiles(dir string, memoryBytes uint64, log *slog.Logger) error {
	opt := files.Options{Log: log, CacheBytes: int(min(memoryBytes/cacheShare, math.MaxInt32)), MustExist: len(s.raftLog.Read()) > 0}
	if table, _, err := consensus.ReadLog(s.raftLog.Read()); opt.MustExist && err == nil { // the cluster reports a damaged log
		opt.HasPeers = len(table.Members) > 1
		isOnOneDisk := func(a shard.Assignment) bool { return !a.IsReplicated() }
		opt.MayLose = table.WantCopies >= 2 && !slices.ContainsFunc(table.Assignments[:], isOnOneDisk)
	}

	if err := files.CheckSpaceToOpen(dir); err != nil {
		return err
	}

	entities, err := files.Open(dir, opt)
	if err != nil {
		return err
	}

	s.kind = store.InFiles
	s.store = entities
	if len(s.raftLog.Read()) > 0 || s.raftLog.Import().Digest != 0 {
		return nil
	}
	if isEmpty, err := entities.IsEmpty(); err != nil || isEmpty {
		return err
	}

	return fmt.Errorf("data directory %s has entities, but neither a Raft log nor a finished import: "+
		"save them with gamed store export, and empty the directory", dir)
}

// fillClusterOptions sets the options that tell the cluster about the storage.
func (s *storage) fillClusterOptions(o *cluster.Options) {
	o.Store = s.kind
	if s.kind == store.InDatabase {
		o.Database = s.store.(store.Database)
	}
	if s.raftLog != nil {
		o.Dir = s.raftLog
	}
	if s.kind == store.InFiles {
		o.Imported = s.raftLog.Import().Digest
		o.ImportedTerm = s.raftLog.Import().Term
	}
}

func (s *storage) close() (err error) {
	if s.store != nil {
		err = s.store.Close()
	}
	if s.raftLog != nil {
		err = errors.Join(err, s.raftLog.Close())
	}
	return err
}

// storeTimeout is the minimum time that a stopping node waits for its store.
const storeTimeout = 5 * time.Second

// startWriter runs the store writer, if there is one. The function that it returns stops the writer and closes the storage.
func (s *storage) startWriter(writer *replica.StoreWriter) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	closed := make(chan error, 1)
	go func() {
		if writer != nil {
			writer.Run(ctx)
		}
		<-ctx.Done()
		closed <- s.close()
	}()

	return func() error {
		cancel()
		select {
		case err := <-closed:
			return err
		case <-time.After(storeTimeout):
			return errors.New("the store was not closed in time during shutdown: its last writes may not be persisted")
		}
	}
}

// flushStore waits until all changes are persisted.
func (n *Node) flushStore() error {
	if n.core.StoreWriter == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(n.ctx, max(storeTimeout, n.opt.Config.DrainTimeout/4))
	defer cancel()
	return n.core.StoreWriter.Flush(ctx)
}
