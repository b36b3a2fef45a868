// Package postgres implements the store in a database that all nodes share: PostgreSQL, or one that speaks its protocol. It has three
// tables:
//
//	gamed_claim       one row: the cluster that the database belongs to
//	gamed_partitions  for each partition: the cluster, term and serial of the last batch
//	gamed_sections    for each section of each entity: its bytes and their checksum
//
// A write is one call of the function gamed_save. The server has all its arguments before it locks a row. So it holds no lock while it
// waits for the rest of a request from a node that has lost power. Nothing outlives a transaction, so a pooler may switch connections
// between transactions.
package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/jackc/pgx/v5/pgxpool"

	"gamed/internal/store"
	"gamed/internal/store/state"
)

// Store implements store.Database.
type Store struct {
	pool      *pgxpool.Pool
	name      string // database and server, for error messages
	readOnly  bool
	hasSchema atomic.Bool // the schema was found or created
}

// Connection limits: the pool size of a node, and the connect timeout for each host.
const (
	connections    = 10
	connectTimeout = 3 * time.Second
)

// Open prepares to use a database. It does not connect yet, so a node can start while the database is down. The first use connects to the
// host that accepts writes, and creates the tables. The URL may contain a password; errors do not show it.
func Open(url string) (*Store, error) { return open(url, false) }

// OpenReadOnly is Open for a standby, or a role that may only read. A database without gamed's tables is an error.
func OpenReadOnly(url string) (*Store, error) { return open(url, true) }

func open(url string, readOnly bool) (*Store, error) {
	cfg, err := parseURL(url)
	if err != nil {
		return nil, err
	}

	conn := cfg.ConnConfig
	if !strings.Contains(url, "pool_max_conns") {
		cfg.MaxConns = connections
	}
	if !strings.Contains(url, "default_query_exec_mode") { // behind a pooler, the next transaction would not find a named statement
		conn.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
	}

	conn.ConnectTimeout = cmp.Or(conn.ConnectTimeout, connectTimeout)
	if !readOnly { // a standby may have stale data, so a node must not even read from it
		conn.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}

	cfg.BeforeConnect = func(_ context.Context, next *pgx.ConnConfig) error { // password files and certificates may have been rotated
		now, err := parseURL(url)
		if err == nil {
			next.Password = now.ConnConfig.Password
			next.TLSConfig = now.ConnConfig.TLSConfig
			next.Fallbacks = now.ConnConfig.Fallbacks
		}
		return err
	}

	pool, err := pgxpool.NewWithConfig(context.Background(), cfg)
	if err != nil {
		return nil, fmt.Errorf("database: %w", err)
	}
	return &Store{pool: pool, name: fmt.Sprintf("database %s on %s", conn.Database, conn.Host), readOnly: readOnly}, nil
}

func parseURL(url string) (*pgxpool.Config, error) {
	cfg, err := pgxpool.ParseConfig(url)
	if err != nil { // the error may show the password
		return nil, errors.New("the database's URL, or a file that it names, cannot be read: want postgres://USER:PASSWORD@HOST:PORT/DATABASE")
	}
	return cfg, nil
}

// Close implements store.Store.
func (s *Store) Close() error {
	s.pool.Close()
	return nil
}

// execTransaction runs statements as one transaction.
func (s *Store) execTransaction(ctx context.Context, statements *pgx.Batch) error {
	return s.wrapError(s.pool.AcquireFunc(ctx, func(conn *pgxpool.Conn) error {
		err := s.ensureSchema(ctx, conn)
		if err == nil {
			err = conn.SendBatch(ctx, statements).Close()
		}
		if isReadOnly(err) || pgconn.Timeout(err) { // the other connections lead to the same server, which was demoted or hangs
			s.pool.Reset()
		}
		return err
	}))
}

// wrapError names the database in an error, and marks the errors that only an operator can fix.
func (s *Store) wrapError(err error) error {
	switch {
	case err == nil:
		return nil
	case isReadOnly(err) || hasCode(err, refusalCodes...):
		return fmt.Errorf("%s: %w: %w", s.name, store.ErrRefused, err)
	}
	return fmt.Errorf("%s: %w", s.name, err)
}

// checksum covers the key and the name too, so that a row that has replaced another one is noticed.
func checksum(key, name string, value []byte) int64 {
	var d xxhash.Digest
	d.Reset()
	_, _ = d.WriteString(key + "\x00" + name + "\x00") // a Digest returns no errors
	_, _ = d.Write(value)
	return int64(d.Sum64())
}

// sectionRows are rows of gamed_sections, by column.
type sectionRows struct {
	partitions    []int32
	keys          []string
	names, values [][]byte
	sums          []int64
}

func (r *sectionRows) add(partition uint16, key string, edit state.Edit) {
	r.partitions = append(r.partitions, int32(partition))
	r.keys = append(r.keys, key)
	// nil would be NULL
	r.names = append(r.names, []byte(edit.Name))
	r.values = append(r.values, append([]byte{}, edit.Value...))
	r.sums = append(r.sums, checksum(key, edit.Name, edit.Value))
}

// Save implements store.Store. If a section is locked, it bisects the batches until it has found the affected partition.
func (s *Store) Save(ctx context.Context, cluster uint64, batches []store.Batch) ([]store.Refusal, error) {
	refused, err := s.saveInOneTransaction(ctx, cluster, batches)
	switch {
	case !hasCode(err, lockTimeout):
		return refused, err
	case len(batches) == 1:
		return []store.Refusal{{Partition: batches[0].Partition, Reason: store.Locked}}, nil
	case len(batches) == 0:
		return nil, nil
	}

	if refused, err = s.Save(ctx, cluster, batches[:len(batches)/2]); err != nil {
		return nil, err
	}

	more, err := s.Save(ctx, cluster, batches[len(batches)/2:])
	return append(refused, more...), err
}

const callSave = `SELECT * FROM gamed_save($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15)`

func (s *Store) saveInOneTransaction(ctx context.Context, cluster uint64, batches []store.Batch) (refused []store.Refusal, err error) {
	var partitions []int32
	var terms, serials, afters []uint64
	byPartition := make(map[uint16]*store.Batch, len(batches))
	for i, b := range batches {
		partitions = append(partitions, int32(b.Partition))
		terms = append(terms, b.Term)
		serials = append(serials, b.Serial)
		afters = append(afters, b.After)
		byPartition[b.Partition] = &batches[i]
	}

	wholes, deletes, puts := rowsOf(batches)
	var statements pgx.Batch
	statements.Queue(callSave, int64(cluster), partitions, terms, serials, afters, wholes.partitions, wholes.keys,
		deletes.partitions, deletes.keys, deletes.names,
		puts.partitions, puts.keys, puts.names, puts.values, puts.sums).Query(func(rows pgx.Rows) error {
		var partition uint16
		var claimedBy int64
		var term, serial uint64
		var isLocked bool
		_, err := pgx.ForEachRow(rows, []any{&partition, &claimedBy, &term, &serial, &isLocked}, func() error {
			switch b := byPartition[partition]; {
			case uint64(claimedBy) != cluster:
				return store.ErrClaim
			case term == b.Term && serial >= b.Serial:
			case term > b.Term:
				refused = append(refused, store.Refusal{Partition: partition, Reason: store.Fenced})
			case isLocked:
				refused = append(refused, store.Refusal{Partition: partition, Reason: store.Locked})
			default:
				refused = append(refused, store.Refusal{Partition: partition, Reason: store.WentBack})
			}
			return nil
		})
		return err
	})

	err = s.execTransaction(ctx, &statements)
	return refused, err
}

// rowsOf returns the entities that batches replace, the sections that they delete, and those that they set.
func rowsOf(batches []store.Batch) (wholes, deletes, puts sectionRows) {
	for _, b := range batches {
		for _, w := range b.Writes {
			if w.IsWhole {
				wholes.add(b.Partition, w.Key, state.Edit{})
			}
			for _, edit := range w.Edits {
				if edit.Deletes() {
					deletes.add(b.Partition, w.Key, edit)
				} else {
					puts.add(b.Partition, w.Key, edit)
				}
			}
		}
	}
	return wholes, deletes, puts
}

// Load implements store.Store.
func (s *Store) Load(ctx context.Context, partition uint16, key string, term uint64) (r store.Record, err error) {
	var storedTerm uint64
	var damage error
	var statements pgx.Batch
	statements.Queue(`SELECT term FROM gamed_partitions WHERE part = $1`, partition).QueryRow(func(row pgx.Row) error {
		return row.Scan(&storedTerm)
	})

	statements.Queue(`SELECT key, name, value, sum FROM gamed_sections WHERE part = $1 AND key = $2`, partition,
		key).Query(func(rows pgx.Rows) error {
		return forEachRecord(rows, func(found store.Record, err error) error {
			r = found
			damage = err
			return nil
		})
	})

	if err := s.execTransaction(ctx, &statements); err != nil {
		return store.Record{}, err
	}
	if storedTerm < term {
		return store.Record{}, store.ErrEarly
	}

	r.Key = key
	return r, damage
}

// Scan implements store.Store.
func (s *Store) Scan(ctx context.Context, partition uint16, each func(store.Record, error) error) error {
	return s.execTransaction(ctx, scanQuery(partition, each))
}

func scanQuery(partition uint16, each func(store.Record, error) error) *pgx.Batch {
	var statements pgx.Batch
	statements.Queue(`SELECT key, name, value, sum FROM gamed_sections WHERE part = $1 ORDER BY key`, partition).
		Query(func(rows pgx.Rows) error { return forEachRecord(rows, each) })
	return &statements
}

// snapshot is a read-only transaction. It locks no row.
type snapshot struct {
	from *Store
	tx   pgx.Tx
}

// Snapshot implements store.Store.
func (s *Store) Snapshot(ctx context.Context) (store.Scanner, error) {
	if _, err := s.Claim(ctx); err != nil { // it checks the schema
		return nil, err
	}
	// The first query pins the snapshot. The timeout ends the transaction of an unresponsive node, so that vacuum can proceed.
	tx, err := s.pool.BeginTx(ctx, pgx.TxOptions{BeginQuery: `BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY;
		SELECT set_config('idle_in_transaction_session_timeout', '10min', true)`})
	if err != nil {
		return nil, s.wrapError(err)
	}
	return snapshot{s, tx}, nil
}

func (s snapshot) Scan(ctx context.Context, partition uint16, each func(store.Record, error) error) error {
	return s.from.wrapError(s.tx.SendBatch(ctx, scanQuery(partition, each)).Close())
}

func (s snapshot) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	_ = s.tx.Rollback(ctx) // if it fails, the connection is closed, and that ends the transaction too
	return nil
}

// forEachRecord assembles rows into records. The rows of one entity must be consecutive.
func forEachRecord(rows pgx.Rows, each func(store.Record, error) error) error {
	var r store.Record
	var damage error
	finish := func() error {
		switch {
		case r.Key == "":
			return nil
		case damage != nil:
			r.Sections = nil
		}
		return each(r, damage)
	}

	var key, name pgtype.DriverBytes // valid until the next row
	var value []byte
	var sum int64
	columns := []any{&key, &name, &value, &sum}
	for rows.Next() {
		if err := rows.Scan(columns...); err != nil {
			return err
		}

		if string(key) != r.Key {
			if err := finish(); err != nil {
				return err
			}
			r = store.Record{Key: string(key), Sections: state.Sections{}}
			damage = nil
		}

		r.Sections[string(name)] = value
		if checksum(r.Key, string(name), value) != sum {
			damage = &store.DamagedError{Key: r.Key}
		}
	}

	if err := rows.Err(); err != nil {
		return err
	}
	return finish()
}
