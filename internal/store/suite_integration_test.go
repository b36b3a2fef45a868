//go:build integration

package store_test

import (
	"errors"
	"testing"

	"gamed/internal/store"
	"gamed/internal/store/postgres"
	"gamed/internal/store/storetest"
)

func TestStores_Postgres(t *testing.T) {
	checkStores(t, map[string]opener{
		"database": func(t *testing.T) (store.Store, error) { return postgres.Open(storetest.StartPostgres(t).URL(t)) },
		"behind a pooler": func(t *testing.T) (store.Store, error) {
			server := storetest.StartPostgres(t)
			return postgres.Open(server.Pooled(t, server.URL(t)))
		},
	})
}

func TestPostgres_AcceptsFormatsUpToTheNext(t *testing.T) {
	server := storetest.StartPostgres(t)
	url := server.URL(t)
	for _, c := range []struct {
		format string
		want   error
	}{{format: "3"}, {format: "4"}, {format: "5", want: store.ErrFormat}} {
		opened, err := postgres.Open(url)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := opened.Claim(t.Context()); !errors.Is(err, c.want) {
			t.Errorf("format %s: Claim = %v, want %v", c.format, err, c.want)
		}
		opened.Close()

		if got := server.SQL(t, url, "UPDATE gamed_schema SET version = version + 1 RETURNING version - 1"); got != c.format {
			t.Errorf("format after Claim = %s, want %s", got, c.format)
		}
	}
}

// PostgreSQL caches the query plans of gamed_save. A plan made for an empty table must not scan the whole table once it is large.
func TestSave_AvoidsTableScan(t *testing.T) {
	server := storetest.StartPostgres(t)
	url := server.URL(t)
	opened, err := postgres.Open(url)
	if err != nil {
		t.Fatal(err)
	}
	defer opened.Close()
	if _, err := opened.Claim(t.Context()); err != nil { // it creates the tables
		t.Fatal(err)
	}
	server.SQL(t, url, "VACUUM ANALYZE")

	const save = `PERFORM gamed_save(0, '{17}', '{1}', ARRAY[serial], '{0}', '{17}', '{1}', '{17}', '{2}', '{a}',
		'{17}', '{3}', '{a}', '{b}', '{0}');`
	got := server.SQL(t, url, `DO $$ DECLARE serial BIGINT := 1; BEGIN `+save+`
		INSERT INTO gamed_sections SELECT 17, i, 'a', '', 0 FROM generate_series(4, 5000) i;
		serial := 2; `+save+` END $$;
		SELECT n_tup_upd, seq_tup_read + idx_tup_fetch < 10 FROM pg_stat_xact_user_tables WHERE relname = 'gamed_sections'`)
	if got != "1|t" {
		t.Errorf("rows updated|fewer than 10 rows read = %s, want 1|t", got)
	}
}
