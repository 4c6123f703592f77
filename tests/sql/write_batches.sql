-- Plain writes run in batches. Their errors, counts and results are those of writing row by row.
CREATE TABLE b (id int PRIMARY KEY, u int UNIQUE, n int NOT NULL CHECK (n >= 0), twice int GENERATED ALWAYS AS (n * 2) STORED);
CREATE INDEX ON b (n);
INSERT INTO b SELECT i, i, i % 10 FROM generate_series(1, 1000) i;
SELECT count(*), sum(n), sum(twice) FROM b;

-- The first row's error comes first, whether writing or evaluating finds it.
INSERT INTO b SELECT i, i, 1 / (i - 1010) + 1 FROM (SELECT 1000 + i % 20 AS i FROM generate_series(1, 19) i) s WHERE i <> 1003 UNION ALL SELECT 1, 1, 1;
INSERT INTO b SELECT CASE i WHEN 1015 THEN 1 ELSE i END, i, 1 / (i - 1010) + 1 FROM generate_series(1001, 1020) i;
-- A temporary table has no shards, so its rows have an order.
CREATE TEMP TABLE ordered (id int PRIMARY KEY, n int CHECK (n >= 0));
INSERT INTO ordered SELECT i, i FROM generate_series(1, 9) i;
UPDATE ordered SET n = CASE id WHEN 3 THEN -1 ELSE 10 / (id - 7) + 10 END;
UPDATE ordered SET n = CASE id WHEN 9 THEN -1 ELSE 10 / (id - 7) + 10 END;
DROP TABLE ordered;
INSERT INTO b VALUES (2001, 2001, 1), (2002, 2001, 1);
SELECT count(*), sum(n) FROM b;

-- Rows that move within the scanned index are changed once.
UPDATE b SET id = id + 5000, n = n + 1 WHERE id > 100;
UPDATE b SET n = n + 1 WHERE n >= 5;
UPDATE b SET n = (SELECT max(n) FROM b) + 1 WHERE id % 2 = 0;
SELECT count(*), min(id), max(id), sum(n), sum(twice) FROM b;

-- A row that another part of the statement has changed is skipped.
WITH first AS (UPDATE b SET n = 100 WHERE id BETWEEN 40 AND 60 RETURNING id)
UPDATE b SET n = 100 WHERE id <= 100;
WITH gone AS (DELETE FROM b WHERE id BETWEEN 40 AND 60) DELETE FROM b WHERE id BETWEEN 30 AND 70;
SELECT count(*), sum(n) FROM b;

-- A failed insertion uses no sequence values beyond its row.
CREATE TEMP TABLE s (id serial, u int UNIQUE);
INSERT INTO s (u) SELECT i % 3 FROM generate_series(1, 100) i;
SELECT nextval('s_id_seq');
DROP TABLE s;

-- Foreign keys are checked after the last batch.
CREATE TABLE tree (id int PRIMARY KEY, parent int REFERENCES tree ON DELETE CASCADE);
INSERT INTO tree SELECT i, nullif(i + 300, 1000) FROM generate_series(1, 700) i;
INSERT INTO tree SELECT i, CASE WHEN i <= 400 THEN i + 300 END FROM generate_series(1, 700) i;
DELETE FROM tree WHERE id > 550;
SELECT count(*) FROM tree;
