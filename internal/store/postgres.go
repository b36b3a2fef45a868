package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// Postgres is a store in a database that all nodes share: PostgreSQL, or one that speaks its protocol. The SQL also works with
// CockroachDB and YugabyteDB: it uses no advisory locks and no functions of its own, and it does not depend on the order of text.
type Postgres struct {
	pool *pgxpool.Pool
	name string // database and server, for error messages

	mu    sync.Mutex // held while the schema is checked
	ready bool       // the schema is up to date
}

// migrations create the schema, one after the other. Never change one that has been released; add a new one.
var migrations = []string{
	`CREATE TABLE gamed_records (
		part  INT    NOT NULL,
		key   TEXT   NOT NULL,
		term  BIGINT NOT NULL,
		count BIGINT NOT NULL,
		sum   BIGINT NOT NULL,
		saved TIMESTAMPTZ NOT NULL DEFAULT now(),
		state BYTEA  NOT NULL,
		PRIMARY KEY (part, key));
	CREATE TABLE gamed_aside (
		part  INT    NOT NULL,
		key   TEXT   NOT NULL,
		sum   BIGINT NOT NULL,
		found TIMESTAMPTZ NOT NULL DEFAULT now(),
		raw   BYTEA  NOT NULL,
		PRIMARY KEY (part, key, sum))`,
}

// How many connections a node opens, and how long it tries to open one.
const (
	connections    = 8
	connectTimeout = 3 * time.Second
)

// OpenPostgres prepares to use a database. It does not connect yet, so a node can start while the database is down. The first use
// connects and updates the schema. The URL may contain a password; errors do not show it.
func OpenPostgres(ctx context.Context, url string) (*Postgres, error) {
	cfg, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, errors.New("the database's URL cannot be read: want postgres://USER:PASSWORD@HOST:PORT/DATABASE") // the error may show the password
	}
	if !strings.Contains(url, "pool_max_conns") {
		cfg.MaxConns = connections
	}
	if cfg.ConnConfig.ConnectTimeout == 0 {
		cfg.ConnConfig.ConnectTimeout = connectTimeout
	}
	pool, err := pgxpool.NewWithConfig(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("database: %w", err)
	}
	return &Postgres{pool: pool, name: fmt.Sprintf("database %s on %s", cfg.ConnConfig.Database, cfg.ConnConfig.Host)}, nil
}

// prepare updates the schema at the first call.
func (s *Postgres) prepare(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ready {
		return nil
	}
	if err := s.migrate(ctx); err != nil {
		return fmt.Errorf("%s: %w", s.name, err)
	}
	s.ready = true
	return nil
}

// migrate updates the schema. Several nodes may do this at the same time. The node that inserts the row of a version runs its migration.
// The others wait for that transaction and check again.
func (s *Postgres) migrate(ctx context.Context) error {
	for {
		_, err := s.pool.Exec(ctx, `CREATE TABLE IF NOT EXISTS gamed_schema (version INT PRIMARY KEY, made TIMESTAMPTZ NOT NULL DEFAULT now())`)
		if err != nil && !raced(err) {
			return err
		}
		var version int
		if err := s.pool.QueryRow(ctx, `SELECT coalesce(max(version), 0) FROM gamed_schema`).Scan(&version); err != nil {
			if raced(err) {
				continue
			}
			return err
		}
		switch {
		case version == len(migrations):
			return nil
		case version > len(migrations):
			return fmt.Errorf("%w: its schema has version %d and this gamed knows %d", ErrNewer, version, len(migrations))
		}
		err = pgx.BeginFunc(ctx, s.pool, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, `INSERT INTO gamed_schema (version) VALUES ($1)`, version+1); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, migrations[version])
			return err
		})
		if err != nil && !raced(err) {
			return fmt.Errorf("make version %d of the schema: %w", version+1, err)
		}
	}
}

// raced reports whether an error only means that another node did the same at the same time. Then try again.
func raced(err error) bool {
	var e *pgconn.PgError
	return errors.As(err, &e) && slices.Contains([]string{"23505", "42710", "42P07", "42P01", "40001", "40P01"}, e.Code)
}

// row decodes a record and checks it. If it is damaged, the caller keeps it aside.
func row(r pgx.CollectableRow) (Record, error) {
	var rec Record
	var part int32
	var term, count, sum int64
	if err := r.Scan(&part, &rec.Key, &term, &count, &sum, &rec.State); err != nil {
		return rec, err
	}
	rec.Part, rec.Term, rec.Count = uint16(part), uint64(term), uint64(count) //nolint:gosec // the checksum covers them
	if rec.State == nil {
		rec.State = []byte{}
	}
	if rec.sum() != uint64(sum) { //nolint:gosec // the same bits
		return Record{Part: rec.Part, Key: rec.Key}, &DamagedError{rec.Part, rec.Key, rec.State}
	}
	return rec, nil
}

const columns = `part, key, term, count, sum, state`

// Load implements Store.
func (s *Postgres) Load(ctx context.Context, part uint16, key string) (Record, error) {
	if err := s.prepare(ctx); err != nil {
		return Record{}, err
	}
	rows, err := s.pool.Query(ctx, `SELECT `+columns+` FROM gamed_records WHERE part = $1 AND key = $2`, int32(part), key)
	if err != nil {
		return Record{}, err
	}
	r, err := pgx.CollectExactlyOneRow(rows, row)
	if errors.Is(err, pgx.ErrNoRows) {
		return Record{}, ErrNotFound
	}
	return r, s.keepAside(ctx, err)
}

// keepAside stores the bytes of a damaged record before the error is returned.
func (s *Postgres) keepAside(ctx context.Context, err error) error {
	var d *DamagedError
	if !errors.As(err, &d) {
		return err
	}
	sum := int64((&Record{State: d.Raw}).sum()) //nolint:gosec // the same bits
	_, failed := s.pool.Exec(ctx, `INSERT INTO gamed_aside (part, key, sum, raw) VALUES ($1, $2, $3, $4) ON CONFLICT (part, key, sum) DO NOTHING`, int32(d.Part), d.Key, sum, d.Raw)
	if failed != nil {
		return fmt.Errorf("%w; they cannot be kept aside: %w", err, failed)
	}
	return err
}

// Save implements Store.
func (s *Postgres) Save(ctx context.Context, batch []Record) (late []Late, err error) {
	for i := range batch {
		if err := batch[i].Validate(); err != nil {
			return nil, err
		}
	}
	if err := s.prepare(ctx); err != nil {
		return nil, err
	}
	batch = slices.Clone(batch)
	slices.SortFunc(batch, func(a, b Record) int { return cmp.Or(cmp.Compare(a.Part, b.Part), strings.Compare(a.Key, b.Key)) }) // all nodes lock rows in the same order, so that they cannot deadlock
	err = pgx.BeginFunc(ctx, s.pool, func(tx pgx.Tx) error {
		var err error
		late, err = saveAll(ctx, tx, batch)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("write %d records to the database: %w", len(batch), err)
	}
	return late, nil
}

// saveAll writes a batch in one transaction. It needs a fixed number of statements, however many records there are.
func saveAll(ctx context.Context, tx pgx.Tx, batch []Record) (late []Late, err error) {
	batch, late, err = fence(ctx, tx, batch)
	if err != nil || len(batch) == 0 {
		return late, err
	}
	var put, remove columnsOf
	for i := range batch {
		if batch[i].State == nil {
			remove.add(&batch[i])
		} else {
			put.add(&batch[i])
		}
	}
	written := map[place]bool{}
	note := func(rows pgx.Rows, err error) error {
		if err != nil {
			return err
		}
		var part int32
		var key string
		_, err = pgx.ForEachRow(rows, []any{&part, &key}, func() error {
			written[place{uint16(part), key}] = true //nolint:gosec // the value was stored as a uint16
			return nil
		})
		return err
	}
	if len(put.parts) > 0 {
		err = note(tx.Query(ctx, `INSERT INTO gamed_records AS r (part, key, term, count, sum, state)
			SELECT * FROM unnest($1::int[], $2::text[], $3::bigint[], $4::bigint[], $5::bigint[], $6::bytea[])
			ON CONFLICT (part, key) DO UPDATE SET term = excluded.term, count = excluded.count, sum = excluded.sum, state = excluded.state, saved = now()
			WHERE r.term < excluded.term OR r.term = excluded.term AND r.count <= excluded.count
			RETURNING part, key`, put.parts, put.keys, put.terms, put.counts, put.sums, put.states))
	}
	if err == nil && len(remove.parts) > 0 {
		err = note(tx.Query(ctx, `DELETE FROM gamed_records AS r USING unnest($1::int[], $2::text[], $3::bigint[], $4::bigint[]) AS d (part, key, term, count)
			WHERE r.part = d.part AND r.key = d.key AND (r.term < d.term OR r.term = d.term AND r.count <= d.count)
			RETURNING r.part, r.key`, remove.parts, remove.keys, remove.terms, remove.counts))
	}
	if err != nil || len(written) == len(batch) {
		return late, err
	}
	var left columnsOf
	byPlace := map[place]*Record{}
	for i := range batch {
		if at := (place{batch[i].Part, batch[i].Key}); !written[at] {
			left.add(&batch[i])
			byPlace[at] = &batch[i]
		}
	}
	newer, err := versions(ctx, tx, `SELECT r.part, r.key, r.term, r.count FROM gamed_records AS r, unnest($1::int[], $2::text[]) AS l (part, key) WHERE r.part = l.part AND r.key = l.key`, left.parts, left.keys)
	for _, v := range newer { // records that are not in newer did not exist and had to be removed: that is fine
		late = append(late, Late{*byPlace[place{v.Part, v.Key}], v.Term, v.Count})
	}
	return late, err
}

// fence removes from the batch the records of earlier owners. The partitions' own records stay locked until the transaction ends. So a
// new owner waits until the last write of the old one has finished.
func fence(ctx context.Context, tx pgx.Tx, batch []Record) (rest []Record, late []Late, err error) {
	var parts []int32
	for i := range batch {
		if batch[i].Key != "" { // two writers of a partition's own record would deadlock if both held its shared lock
			parts = append(parts, int32(batch[i].Part))
		}
	}
	fences, err := versions(ctx, tx, `SELECT part, key, term, count FROM gamed_records WHERE key = '' AND part = ANY($1) ORDER BY part FOR SHARE`, slices.Compact(parts))
	if err != nil {
		return nil, nil, err
	}
	byPart := map[uint16]Record{}
	for _, f := range fences {
		byPart[f.Part] = f
	}
	for _, r := range batch {
		if f := byPart[r.Part]; r.Key != "" && r.Term < f.Term {
			late = append(late, Late{r, f.Term, f.Count})
		} else {
			rest = append(rest, r)
		}
	}
	return rest, late, nil
}

// versions reads the terms and counts of records, without their states.
func versions(ctx context.Context, tx pgx.Tx, sql string, args ...any) (list []Record, err error) {
	rows, err := tx.Query(ctx, sql, args...)
	if err != nil {
		return nil, err
	}
	var part int32
	var key string
	var term, count int64
	_, err = pgx.ForEachRow(rows, []any{&part, &key, &term, &count}, func() error {
		list = append(list, Record{Part: uint16(part), Key: key, Term: uint64(term), Count: uint64(count)}) //nolint:gosec // Validate has checked the ranges
		return nil
	})
	return list, err
}

// columnsOf is a batch as one array for each column, so that one statement can write all of it.
type columnsOf struct {
	parts               []int32
	keys                []string
	terms, counts, sums []int64
	states              [][]byte
}

func (c *columnsOf) add(r *Record) {
	c.parts, c.keys = append(c.parts, int32(r.Part)), append(c.keys, r.Key)
	c.terms, c.counts = append(c.terms, int64(r.Term)), append(c.counts, int64(r.Count)) //nolint:gosec // Validate has checked the ranges
	c.sums, c.states = append(c.sums, int64(r.sum())), append(c.states, r.State)         //nolint:gosec // the same bits
}

// Scan implements Store.
func (s *Postgres) Scan(ctx context.Context, part uint16, each func(r Record, err error) error) error {
	if err := s.prepare(ctx); err != nil {
		return err
	}
	rows, err := s.pool.Query(ctx, `SELECT `+columns+` FROM gamed_records WHERE part = $1 ORDER BY convert_to(key, 'UTF8')`, int32(part))
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		r, err := row(rows)
		if d := (*DamagedError)(nil); err != nil && !errors.As(err, &d) {
			return err
		}
		if err := each(r, s.keepAside(ctx, err)); err != nil {
			return err
		}
	}
	return rows.Err()
}

// Aside implements Store.
func (s *Postgres) Aside(ctx context.Context, each func(d *DamagedError) error) error {
	if err := s.prepare(ctx); err != nil {
		return err
	}
	rows, err := s.pool.Query(ctx, `SELECT part, key, raw FROM gamed_aside ORDER BY part, found`)
	if err != nil {
		return err
	}
	var part int32
	d := &DamagedError{}
	_, err = pgx.ForEachRow(rows, []any{&part, &d.Key, &d.Raw}, func() error {
		found := *d
		found.Part, d.Raw = uint16(part), nil //nolint:gosec // the value was stored as a uint16
		return each(&found)
	})
	return err
}

// Close implements Store.
func (s *Postgres) Close() error {
	s.pool.Close()
	return nil
}
