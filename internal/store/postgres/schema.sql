CREATE TABLE gamed_schema (version INT PRIMARY KEY, made TIMESTAMPTZ NOT NULL DEFAULT now());
INSERT INTO gamed_schema (version) VALUES (3);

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
	serial  BIGINT NOT NULL DEFAULT 0);
INSERT INTO gamed_partitions (part) SELECT generate_series(0, 1020);

CREATE TABLE gamed_sections (
	part  INT    NOT NULL,
	key   TEXT   NOT NULL,
	name  BYTEA  NOT NULL,
	value BYTEA  NOT NULL,
	sum   BIGINT NOT NULL,
	PRIMARY KEY (part, key, name));

-- gamed_save writes batches by the rules of store.Database. It returns the row of each partition as it is afterwards, and whether another
-- transaction had locked it. The arguments are the columns of: the batches, the entities to delete, the sections to delete, those to set.
CREATE FUNCTION gamed_save(claimant BIGINT, parts INT[], terms BIGINT[], serials BIGINT[], afters BIGINT[],
	whole_parts INT[], whole_keys TEXT[],
	delete_parts INT[], delete_keys TEXT[], delete_names BYTEA[],
	put_parts INT[], put_keys TEXT[], put_names BYTEA[], put_values BYTEA[], put_sums BIGINT[])
RETURNS TABLE (out_part INT, out_cluster BIGINT, out_term BIGINT, out_serial BIGINT, out_is_locked BOOLEAN)
LANGUAGE plpgsql
SET lock_timeout = '50ms'               -- the writes of all other partitions wait too
SET plan_cache_mode = force_custom_plan -- a plan that was made for the empty table would read all of it
AS $$
DECLARE
	mine     INT[];
	accepted INT[];
BEGIN
	IF current_setting('synchronous_commit') = 'off' THEN -- a durable change must be on disk
		PERFORM set_config('synchronous_commit', 'local', true);
	END IF;
	mine := ARRAY(SELECT part FROM gamed_partitions WHERE part = ANY(parts) FOR UPDATE SKIP LOCKED);
	WITH updated AS (
		UPDATE gamed_partitions p SET term = b.term, serial = b.serial
		FROM unnest(parts, terms, serials, afters) AS b(part, term, serial, after)
		WHERE p.part = b.part AND p.part = ANY(mine) AND p.cluster = claimant
			AND (p.term, p.serial) < (b.term, b.serial) AND b.after IN (0, p.serial)
		RETURNING p.part)
	SELECT array_agg(part) INTO accepted FROM updated;
	IF whole_keys IS NOT NULL THEN
		DELETE FROM gamed_sections s USING unnest(whole_parts, whole_keys) AS w(part, key)
		WHERE s.part = w.part AND s.key = w.key AND w.part IN (SELECT unnest(accepted));
	END IF;
	IF delete_keys IS NOT NULL THEN
		DELETE FROM gamed_sections s USING unnest(delete_parts, delete_keys, delete_names) AS w(part, key, name)
		WHERE s.part = w.part AND s.key = w.key AND s.name = w.name AND w.part IN (SELECT unnest(accepted));
	END IF;
	INSERT INTO gamed_sections (part, key, name, value, sum)
	SELECT * FROM unnest(put_parts, put_keys, put_names, put_values, put_sums) AS w(part, key, name, value, sum)
	WHERE w.part IN (SELECT unnest(accepted))
	ON CONFLICT (part, key, name) DO UPDATE SET value = excluded.value, sum = excluded.sum;
	RETURN QUERY SELECT part, cluster, term, serial, part <> ALL(mine) FROM gamed_partitions WHERE part = ANY(parts);
END $$;
