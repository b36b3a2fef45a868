// Package postgres is the store in a database that all nodes share: PostgreSQL, or one that speaks its protocol. It has three tables:
//
//	gamed_claim       one row: the cluster that the database belongs to
//	gamed_partitions  for each partition: the cluster, term and serial of the last batch
//	gamed_sections    for each section of each entity: its bytes and their checksum
//
// Every transaction is sent as a whole, in one pipeline. So the server never holds a lock while it waits for a node that has lost power.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"gamed/internal/state"
	"gamed/internal/store"
)

// Store implements store.Database.
type Store struct {
	pool      *pgxpool.Pool
	name      string      // database and server, for error messages
	hasSchema atomic.Bool // the schema was found or created
}

// How many connections a node opens, and how long it tries to open one.
const (
	connections    = 10
	connectTimeout = 3 * time.Second
)

// Open prepares to use a database. It does not connect yet, so a node can start while the database is down. The first use connects and
// creates the tables. The URL may contain a password; errors do not show it.
func Open(url string) (*Store, error) {
	cfg, err := pgxpool.ParseConfig(url)
	if err != nil { // the error may show the password
		return nil, errors.New("the database's URL cannot be read: want postgres://USER:PASSWORD@HOST:PORT/DATABASE")
	}
	if !strings.Contains(url, "pool_max_conns") {
		cfg.MaxConns = connections
	}
	if cfg.ConnConfig.ConnectTimeout == 0 {
		cfg.ConnConfig.ConnectTimeout = connectTimeout
	}
	pool, err := pgxpool.NewWithConfig(context.Background(), cfg)
	if err != nil {
		return nil, fmt.Errorf("database: %w", err)
	}
	return &Store{pool: pool, name: fmt.Sprintf("database %s on %s", cfg.ConnConfig.Database, cfg.ConnConfig.Host)}, nil
}

// Close implements store.Store.
func (s *Store) Close() error {
	s.pool.Close()
	return nil
}

// send runs statements as one transaction.
func (s *Store) send(ctx context.Context, statements *pgx.Batch) error {
	err := s.ensureSchema(ctx)
	if err == nil {
		err = s.pool.SendBatch(ctx, statements).Close()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.name, err)
	}
	return nil
}

// checksum covers the key and the name too, so that a row in the place of another one is noticed.
func checksum(key, name string, value []byte) int64 {
	var d xxhash.Digest
	d.Reset()
	_, _ = d.WriteString(key + "\x00" + name + "\x00") // a Digest returns no errors
	_, _ = d.Write(value)
	return int64(d.Sum64())
}

// The statements of Save. The second one marks the partitions whose batch is accepted with a random number, the attempt. The statements
// after it change only marked partitions.
const (
	lockPartitions = `SELECT FROM gamed_partitions WHERE part = ANY($1) ORDER BY part FOR UPDATE`
	acceptBatches  = `UPDATE gamed_partitions p SET term = b.term, serial = b.serial, attempt = $2
		FROM unnest($3::int[], $4::bigint[], $5::bigint[], $6::bigint[]) AS b(part, term, serial, after)
		WHERE p.part = b.part AND p.cluster = $1 AND (p.term, p.serial) < (b.term, b.serial) AND b.after IN (0, p.serial)`
	deleteEntities = `DELETE FROM gamed_sections s USING unnest($2::int[], $3::text[]) AS w(part, key)
		WHERE s.part = w.part AND s.key = w.key AND w.part IN (SELECT part FROM gamed_partitions WHERE attempt = $1)`
	deleteSections = `DELETE FROM gamed_sections s USING unnest($2::int[], $3::text[], $4::bytea[]) AS w(part, key, name)
		WHERE s.part = w.part AND s.key = w.key AND s.name = w.name AND w.part IN (SELECT part FROM gamed_partitions WHERE attempt = $1)`
	putSections = `INSERT INTO gamed_sections (part, key, name, value, sum)
		SELECT * FROM unnest($2::int[], $3::text[], $4::bytea[], $5::bytea[], $6::bigint[]) AS w(part, key, name, value, sum)
		WHERE w.part IN (SELECT part FROM gamed_partitions WHERE attempt = $1)
		ON CONFLICT (part, key, name) DO UPDATE SET value = excluded.value, sum = excluded.sum`
	readPartitions = `SELECT part, cluster, term, serial FROM gamed_partitions WHERE part = ANY($1)`
)

// sectionRows are rows of gamed_sections, by column.
type sectionRows struct {
	parts         []int32
	keys          []string
	names, values [][]byte
	sums          []int64
}

func (r *sectionRows) add(part uint16, key string, edit state.Edit) {
	r.parts, r.keys = append(r.parts, int32(part)), append(r.keys, key)
	r.names, r.values = append(r.names, []byte(edit.Name)), append(r.values, append([]byte{}, edit.Value...)) // nil would be NULL
	r.sums = append(r.sums, checksum(key, edit.Name, edit.Value))
}

// Save implements store.Store.
func (s *Store) Save(ctx context.Context, cluster uint64, batches []store.Batch) (refused []store.Refusal, err error) {
	var parts []int32
	var terms, serials, afters []uint64
	byPart := make(map[uint16]*store.Batch, len(batches))
	for i, b := range batches {
		parts, terms, serials, afters = append(parts, int32(b.Part)), append(terms, b.Term), append(serials, b.Serial), append(afters, b.After)
		byPart[b.Part] = &batches[i]
	}
	attempt := rand.Int64()
	var statements pgx.Batch
	statements.Queue(lockPartitions, parts)
	statements.Queue(acceptBatches, int64(cluster), attempt, parts, terms, serials, afters)
	queueWrites(&statements, attempt, batches)
	statements.Queue(readPartitions, parts).Query(func(rows pgx.Rows) error {
		var part uint16
		var claimedBy int64
		var term, serial uint64
		_, err := pgx.ForEachRow(rows, []any{&part, &claimedBy, &term, &serial}, func() error {
			switch b := byPart[part]; {
			case uint64(claimedBy) != cluster:
				return store.ErrClaim
			case term != b.Term || serial < b.Serial:
				refused = append(refused, store.Refusal{Part: part, WentBack: term <= b.Term})
			}
			return nil
		})
		return err
	})
	err = s.send(ctx, &statements)
	return refused, err
}

func queueWrites(statements *pgx.Batch, attempt int64, batches []store.Batch) {
	var wholes, deletes, puts sectionRows
	for _, b := range batches {
		for _, w := range b.Writes {
			if w.IsWhole {
				wholes.add(b.Part, w.Key, state.Edit{})
			}
			for _, edit := range w.Edits {
				if edit.Action == state.Deletes {
					deletes.add(b.Part, w.Key, edit)
				} else {
					puts.add(b.Part, w.Key, edit)
				}
			}
		}
	}
	if len(wholes.keys) > 0 {
		statements.Queue(deleteEntities, attempt, wholes.parts, wholes.keys)
	}
	if len(deletes.keys) > 0 {
		statements.Queue(deleteSections, attempt, deletes.parts, deletes.keys, deletes.names)
	}
	if len(puts.keys) > 0 {
		statements.Queue(putSections, attempt, puts.parts, puts.keys, puts.names, puts.values, puts.sums)
	}
}

// Load implements store.Store.
func (s *Store) Load(ctx context.Context, part uint16, key string, term uint64) (r store.Record, err error) {
	var present uint64
	var damage error
	var statements pgx.Batch
	statements.Queue(`SELECT term FROM gamed_partitions WHERE part = $1`, part).QueryRow(func(row pgx.Row) error { return row.Scan(&present) })
	statements.Queue(`SELECT key, name, value, sum FROM gamed_sections WHERE part = $1 AND key = $2`, part, key).Query(func(rows pgx.Rows) error {
		return eachRecord(rows, func(found store.Record, err error) error {
			r, damage = found, err
			return nil
		})
	})
	if err := s.send(ctx, &statements); err != nil {
		return store.Record{}, err
	}
	if present < term {
		return store.Record{}, store.ErrEarly
	}
	r.Key = key
	return r, damage
}

// Scan implements store.Store.
func (s *Store) Scan(ctx context.Context, part uint16, each func(store.Record, error) error) error {
	var statements pgx.Batch
	statements.Queue(`SELECT key, name, value, sum FROM gamed_sections WHERE part = $1 ORDER BY key`, part).
		Query(func(rows pgx.Rows) error { return eachRecord(rows, each) })
	return s.send(ctx, &statements)
}

// eachRecord puts rows together into records. The rows of one entity must follow each other.
func eachRecord(rows pgx.Rows, each func(store.Record, error) error) error {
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
	for rows.Next() {
		var key string
		var name, value []byte
		var sum int64
		if err := rows.Scan(&key, &name, &value, &sum); err != nil {
			return err
		}
		if key != r.Key {
			if err := finish(); err != nil {
				return err
			}
			r, damage = store.Record{Key: key, Sections: state.Sections{}}, nil
		}
		if r.Sections[string(name)] = value; checksum(key, string(name), value) != sum {
			damage = &store.DamagedError{Key: key}
		}
	}
	if err := rows.Err(); err != nil {
		return err
	}
	return finish()
}
