package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"gamed/internal/store"
)

const schemaVersion = 2

// schema is one transaction. Of several nodes that run it at once, one succeeds.
const schema = `
CREATE TABLE gamed_schema (version INT PRIMARY KEY, made TIMESTAMPTZ NOT NULL DEFAULT now());
INSERT INTO gamed_schema (version) VALUES (2);
CREATE TABLE gamed_claim (
	one      BOOLEAN PRIMARY KEY DEFAULT true CHECK (one),
	name     TEXT    NOT NULL DEFAULT '',
	cluster  BIGINT  NOT NULL DEFAULT 0,
	parent   BIGINT  NOT NULL DEFAULT 0,
	counter  BIGINT  NOT NULL DEFAULT 0,
	released BOOLEAN NOT NULL DEFAULT false,
	has_dirs BOOLEAN NOT NULL DEFAULT false);
INSERT INTO gamed_claim DEFAULT VALUES;
CREATE TABLE gamed_partitions (
	part    INT    PRIMARY KEY,
	cluster BIGINT NOT NULL DEFAULT 0,
	term    BIGINT NOT NULL DEFAULT 0,
	serial  BIGINT NOT NULL DEFAULT 0,
	attempt BIGINT NOT NULL DEFAULT -1);
INSERT INTO gamed_partitions (part) SELECT generate_series(0, 1020);
CREATE TABLE gamed_sections (
	part  INT    NOT NULL,
	key   TEXT   NOT NULL,
	name  BYTEA  NOT NULL,
	value BYTEA  NOT NULL,
	sum   BIGINT NOT NULL,
	PRIMARY KEY (part, key, name))`

// Codes of PostgreSQL's errors.
const noSuchTable = "42P01"

var raceCodes = []string{"23505", "42710", "42P07", "40001", "40P01"} // another node did the same at the same time

// ensureSchema creates the tables if there are none.
func (s *Store) ensureSchema(ctx context.Context) error {
	for !s.hasSchema.Load() {
		var version int
		err := s.pool.QueryRow(ctx, `SELECT coalesce(max(version), 0) FROM gamed_schema`).Scan(&version)
		switch {
		case hasCode(err, noSuchTable):
			if _, err := s.pool.Exec(ctx, schema); err != nil && !hasCode(err, raceCodes...) {
				return fmt.Errorf("create the tables: %w", err)
			}
		case err != nil:
			return err
		case version != schemaVersion:
			return fmt.Errorf("%w: its schema has version %d, and this gamed needs %d. Export it with that gamed, and import it into an empty database",
				store.ErrFormat, version, schemaVersion)
		default:
			s.hasSchema.Store(true)
		}
	}
	return nil
}

func hasCode(err error, codes ...string) bool {
	var e *pgconn.PgError
	return errors.As(err, &e) && slices.Contains(codes, e.Code)
}
