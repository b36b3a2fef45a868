package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"gamed/internal/store"
)

// Claim implements store.Database.
func (s *Store) Claim(ctx context.Context) (store.Claim, error) {
	return s.claimAfter(ctx, new(pgx.Batch))
}

// SwapClaim implements store.Database. Each partition's row names the cluster too, so a write need not lock the row of the claim.
func (s *Store) SwapClaim(ctx context.Context, old, next store.Claim) (store.Claim, error) {
	var statements pgx.Batch
	statements.Queue(`UPDATE gamed_claim SET name = $3, cluster = $4, parent = $5, counter = $6, released = $7, has_dirs = $8
		WHERE cluster = $1 AND counter = $2`,
		int64(old.Cluster), old.Counter, next.Name, int64(next.Cluster), int64(next.Parent), next.Counter, next.IsReleased, next.HasDirs)
	if next.Cluster != old.Cluster {
		statements.Queue(`SELECT FROM gamed_partitions ORDER BY part FOR UPDATE`) // in the order in which Save locks them
		statements.Queue(`UPDATE gamed_partitions SET cluster = (SELECT cluster FROM gamed_claim)`)
	}
	return s.claimAfter(ctx, &statements)
}

// claimAfter runs statements, and reads the claim in the same transaction.
func (s *Store) claimAfter(ctx context.Context, statements *pgx.Batch) (c store.Claim, err error) {
	var cluster, parent int64
	statements.Queue(`SELECT name, cluster, parent, counter, released, has_dirs FROM gamed_claim`).QueryRow(func(row pgx.Row) error {
		return row.Scan(&c.Name, &cluster, &parent, &c.Counter, &c.IsReleased, &c.HasDirs)
	})
	err = s.send(ctx, statements)
	c.Cluster, c.Parent = uint64(cluster), uint64(parent)
	return c, err
}

// Terms implements store.Database.
func (s *Store) Terms(ctx context.Context) (terms []uint64, err error) {
	var statements pgx.Batch
	statements.Queue(`SELECT term FROM gamed_partitions ORDER BY part`).Query(func(rows pgx.Rows) (err error) {
		terms, err = pgx.CollectRows(rows, pgx.RowTo[uint64])
		return err
	})
	err = s.send(ctx, &statements)
	return terms, err
}
