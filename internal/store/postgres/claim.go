package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"gamed/internal/store"
)

// Claim implements store.Database.
func (s *Store) Claim(ctx context.Context) (store.Claim, error) {
	return s.execAndReadClaim(ctx, new(pgx.Batch))
}

// SwapClaim implements store.Database. It also copies the id of the cluster that holds the claim (the lease on the database) into each
// partition's row. A write to a partition can check it there, and need not lock the claim's row.
func (s *Store) SwapClaim(ctx context.Context, old, next store.Claim) (store.Claim, error) {
	var statements pgx.Batch
	statements.Queue(`SELECT set_config('lock_timeout', '1s', true)`) // a transaction that waits keeps the locks that it has
	statements.Queue(`UPDATE gamed_claim SET name = $3, cluster = $4, parent = $5, counter = $6, released = $7, has_dirs = $8
		WHERE cluster = $1 AND counter = $2`,
		int64(old.Cluster), old.Counter, next.Name, int64(next.Cluster), int64(next.Parent), next.Counter, next.IsReleased, next.HasDirs)
	if next.Cluster != old.Cluster {
		statements.Queue(`UPDATE gamed_partitions SET cluster = (SELECT cluster FROM gamed_claim)`)
	}
	return s.execAndReadClaim(ctx, &statements)
}

// execAndReadClaim runs statements, and reads the claim in the same transaction.
func (s *Store) execAndReadClaim(ctx context.Context, statements *pgx.Batch) (c store.Claim, err error) {
	var cluster, parent int64
	statements.Queue(`SELECT name, cluster, parent, counter, released, has_dirs FROM gamed_claim`).QueryRow(func(row pgx.Row) error {
		return row.Scan(&c.Name, &cluster, &parent, &c.Counter, &c.IsReleased, &c.HasDirs)
	})
	err = s.execTransaction(ctx, statements)
	c.Cluster = uint64(cluster)
	c.Parent = uint64(parent)
	return c, err
}

// errReadOnly is returned for a server that was demoted while a connection was open.
var errReadOnly = errors.New("the server is read-only")

const checkRights = `SELECT current_setting('transaction_read_only')::boolean,
	coalesce(string_agg(rights.what || ' on ' || rights.name, ', '), '')
	FROM (VALUES ('UPDATE', 'gamed_claim'), ('UPDATE', 'gamed_partitions'), ('SELECT', 'gamed_sections'), ('INSERT', 'gamed_sections'),
		('UPDATE', 'gamed_sections'), ('DELETE', 'gamed_sections')) AS rights(what, name)
	WHERE NOT has_table_privilege(rights.name, rights.what)`

// LastBatches implements store.Database.
func (s *Store) LastBatches(ctx context.Context) (last []store.Version, err error) {
	var statements pgx.Batch
	statements.Queue(checkRights).QueryRow(func(row pgx.Row) error {
		var isReadOnly bool
		var missing string
		switch err := row.Scan(&isReadOnly, &missing); {
		case err != nil:
			return err
		case isReadOnly:
			return errReadOnly
		case missing != "":
			return fmt.Errorf("%w: the role lacks %s (see gamed store migrate --help)", store.ErrRefused, missing)
		}
		return nil
	})

	statements.Queue(`SELECT term, serial FROM gamed_partitions ORDER BY part`).Query(func(rows pgx.Rows) error {
		var v store.Version
		_, err := pgx.ForEachRow(rows, []any{&v.Term, &v.Count}, func() error {
			last = append(last, v)
			return nil
		})
		return err
	})

	err = s.execTransaction(ctx, &statements)
	return last, err
}
