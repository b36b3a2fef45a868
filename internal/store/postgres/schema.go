package postgres

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"gamed/internal/store"
)

// schemaVersion is the format number that schema.sql writes.
const schemaVersion = 3

var schemaFormat = store.Format{Oldest: 3, Written: schemaVersion}

// schema is one transaction. Of several nodes that run it at once, one succeeds.
//
//go:embed schema.sql
var schema string

// PostgreSQL error codes.
const (
	noSuchTable = "42P01"
	noRight     = "42501"
	lockTimeout = "55P03"
	readOnly    = "25006"
)

var (
	raceCodes = []string{"23505", "42710", "42723", "42P07", "40001", "40P01"} // another node did the same at the same time
	// refusalCodes mean a missing privilege, or a wrong role, password or database. The last code is PgBouncer's.
	refusalCodes = []string{noRight, "28000", "28P01", "3D000", "08P01"}
)

// ensureSchema creates the tables if there are none.
func (s *Store) ensureSchema(ctx context.Context, conn *pgxpool.Conn) error {
	for hasTried := false; !s.hasSchema.Load(); hasTried = true {
		var version int
		err := conn.QueryRow(ctx, `SELECT coalesce(max(version), 0) FROM gamed_schema`).Scan(&version)
		switch isMissing := hasCode(err, noSuchTable); {
		case isMissing && s.readOnly:
			return errors.New("it has no tables of gamed: check the name of the database, and the role's search_path")
		case isMissing && !hasTried:
			if _, err := conn.Exec(ctx, schema); err != nil && !hasCode(err, raceCodes...) {
				return fmt.Errorf("the tables cannot be created (the database's owner can, with gamed store migrate): %w", err)
			}
		case err != nil:
			return err
		default:
			if err := schemaFormat.Check(version); err != nil {
				return err
			}
			s.hasSchema.Store(true)
		}
	}
	return nil
}

// Migrate creates the tables if there are none, and grants roles the privileges that a node needs.
func (s *Store) Migrate(ctx context.Context, roles []string) error {
	if _, err := s.Claim(ctx); err != nil {
		return err
	}

	for _, role := range roles {
		_, err := s.pool.Exec(ctx, fmt.Sprintf(`GRANT SELECT ON gamed_schema TO %s;
			GRANT SELECT, UPDATE ON gamed_claim, gamed_partitions TO %[1]s;
			GRANT SELECT, INSERT, UPDATE, DELETE ON gamed_sections TO %[1]s;
			GRANT EXECUTE ON FUNCTION gamed_save TO %[1]s`, pgx.Identifier{role}.Sanitize()))
		if err != nil {
			return s.wrapError(err)
		}
	}
	return nil
}

func hasCode(err error, codes ...string) bool {
	var e *pgconn.PgError
	return errors.As(err, &e) && slices.Contains(codes, e.Code)
}

func isReadOnly(err error) bool {
	return hasCode(err, readOnly) || errors.Is(err, errReadOnly) || errors.Is(err, pgconn.ErrReadOnlyConnection)
}
