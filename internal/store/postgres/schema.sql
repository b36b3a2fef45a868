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
--
-- Planning would take longer than a small write, so plans are kept. There are no joins, and each row is found by its primary key. So a plan
-- that was made for the empty table is right for a large one too.
CREATE FUNCTION gamed_save(claimant BIGINT, parts INT[], terms BIGINT[], serials BIGINT[], afters BIGINT[],
	whole_parts INT[], whole_keys TEXT[],
	delete_parts INT[], delete_keys TEXT[], delete_names BYTEA[],
	put_parts INT[], put_keys TEXT[], put_names BYTEA[], put_values BYTEA[], put_sums BIGINT[])
RETURNS TABLE (out_part INT, out_cluster BIGINT, out_term BIGINT, out_serial BIGINT, out_is_locked BOOLEAN)
LANGUAGE plpgsql
SET lock_timeout = '50ms' -- the writes of all other partitions wait too
SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off
AS $$
DECLARE
	is_accepted BOOLEAN[] := array_fill(false, ARRAY[1021], ARRAY[0]); -- by partition
	w           RECORD;
BEGIN
	IF current_setting('synchronous_commit') = 'off' THEN -- a durable change must be on disk
		PERFORM set_config('synchronous_commit', 'local', true);
	END IF;

	FOR i IN 1..coalesce(cardinality(parts), 0) LOOP
		out_part := parts[i];
		SELECT cluster, term, serial INTO out_cluster, out_term, out_serial FROM gamed_partitions WHERE part = out_part FOR UPDATE SKIP LOCKED;
		out_is_locked := NOT FOUND;
		IF out_is_locked THEN
			SELECT cluster, term, serial INTO STRICT out_cluster, out_term, out_serial FROM gamed_partitions WHERE part = out_part;
		ELSIF out_cluster = claimant AND (out_term, out_serial) < (terms[i], serials[i]) AND afters[i] IN (0, out_serial) THEN
			out_term := terms[i];
			out_serial := serials[i];
			UPDATE gamed_partitions SET term = out_term, serial = out_serial WHERE part = out_part;
			is_accepted[out_part] := true;
		END IF;
		RETURN NEXT;
	END LOOP;

	IF whole_keys IS NOT NULL THEN
		FOR w IN SELECT * FROM unnest(whole_parts, whole_keys) AS u(part, key) WHERE is_accepted[part] LOOP
			DELETE FROM gamed_sections WHERE part = w.part AND key = w.key;
		END LOOP;
	END IF;
	IF delete_keys IS NOT NULL THEN
		FOR w IN SELECT * FROM unnest(delete_parts, delete_keys, delete_names) AS u(part, key, name) WHERE is_accepted[part] LOOP
			DELETE FROM gamed_sections WHERE part = w.part AND key = w.key AND name = w.name;
		END LOOP;
	END IF;

	INSERT INTO gamed_sections (part, key, name, value, sum)
	SELECT * FROM unnest(put_parts, put_keys, put_names, put_values, put_sums) AS u(part, key, name, value, sum) WHERE is_accepted[part]
	ON CONFLICT (part, key, name) DO UPDATE SET value = excluded.value, sum = excluded.sum;
END $$;
