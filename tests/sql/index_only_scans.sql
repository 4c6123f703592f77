-- Index-only scans, OFFSET within an index, and abbreviated sort keys.
CREATE TABLE item (id int PRIMARY KEY, grp int, name text, price numeric, code char(10), span numrange, ratio float8);
INSERT INTO item SELECT i, i % 3, 'Name' || i, (i % 5)::numeric(5, 2), 'c' || i % 7, numrange(1.00, 2.50 + i), '-0' FROM generate_series(1, 600) i;
CREATE INDEX ON item (grp, id DESC);
CREATE INDEX ON item (price, grp);
CREATE INDEX ON item (lower(name), grp);
CREATE INDEX ON item (span);
CREATE INDEX ON item (code, ratio);
-- A key that loses the scale, the padding or the sign of zero supplies only the other columns.
SELECT id, grp FROM item WHERE price = 2 AND grp = 1 ORDER BY id LIMIT 3;
SELECT id, price FROM item WHERE price = 2 AND grp = 1 ORDER BY id LIMIT 3;
SELECT id, grp FROM item WHERE lower(name) = 'name77';
SELECT id, name FROM item WHERE lower(name) = 'name77';
SELECT id, span FROM item WHERE span = '[1,5.5)';
SELECT id, code, ratio FROM item WHERE code = 'c3' AND ratio = 0 ORDER BY id LIMIT 2;
CREATE UNIQUE INDEX ON item (name);
SELECT id, name FROM item WHERE name IN ('Name5', 'Name500', 'none', NULL) ORDER BY id;
SELECT a.id, b.id FROM item a LEFT JOIN item b ON b.name = a.name || '0' WHERE a.id IN (60, 61) ORDER BY 1;
-- OFFSET across batches and spans, in both directions, and beyond the end.
SELECT name FROM item ORDER BY id LIMIT 2 OFFSET 128;
SELECT name FROM item ORDER BY id DESC LIMIT 2 OFFSET 599;
SELECT name FROM item ORDER BY id OFFSET 600;
SELECT name FROM item WHERE grp = 1 ORDER BY id LIMIT 2 OFFSET 150;
SELECT name FROM item WHERE grp IN (0, 2) ORDER BY grp, id DESC LIMIT 3 OFFSET 199;
SELECT name FROM item WHERE id IN (1, 900, 3, 5) ORDER BY id OFFSET 2;
SELECT name FROM item WHERE grp = 1 AND name LIKE '%7' ORDER BY id LIMIT 2 OFFSET 5;
SELECT g, (SELECT name FROM item WHERE grp = g ORDER BY id LIMIT 1 OFFSET 70 * g) FROM generate_series(0, 3) g ORDER BY 1;
SELECT count(*) FROM (SELECT grp FROM item ORDER BY grp OFFSET 390 FETCH FIRST 1 ROW WITH TIES) s;
BEGIN;
DELETE FROM item WHERE id < 10;
UPDATE item SET grp = 1 WHERE id = 11;
SELECT name FROM item WHERE grp = 1 ORDER BY id LIMIT 2 OFFSET 150;
ROLLBACK;
-- Values whose abbreviations equal each other or that of NULL.
CREATE TABLE sorted (id int PRIMARY KEY, n bigint, t text COLLATE "C", c char(9) COLLATE "C", b bytea);
INSERT INTO sorted VALUES (1, 9223372036854775807, 'abcdefghz', E'a\t', '\xffffffffffffffff01'), (2, NULL, NULL, NULL, NULL), (3, -9223372036854775808, '', 'a', '\x00'), (4, -1, 'abcdefgh', '', '\x'), (5, 0, 'é', 'a b', '\xffffffffffffffff'), (6, 1, 'b', 'aaaaaaaaa', '\x0001');
SELECT id FROM sorted ORDER BY n;
SELECT id FROM sorted ORDER BY n DESC NULLS LAST;
SELECT id FROM sorted ORDER BY t NULLS FIRST;
SELECT id FROM sorted ORDER BY t DESC;
SELECT id FROM sorted ORDER BY c;
SELECT id FROM sorted ORDER BY b;
SELECT id FROM sorted ORDER BY b DESC LIMIT 5;
-- The index stores a sort key, and the primary key the value.
CREATE TABLE word (spelling text PRIMARY KEY, uses int);
CREATE INDEX ON word (spelling COLLATE "de-x-icu", uses);
INSERT INTO word VALUES ('Zebra', 1), ('Äpfel', 2), ('apfel', 3), ('Birne', NULL);
SELECT spelling, uses FROM word ORDER BY spelling COLLATE "de-x-icu" LIMIT 3;
-- Partitions, one with another order of columns. Writes and system columns need the row's key.
CREATE TABLE visit (day int NOT NULL, member text, ms int NOT NULL) PARTITION BY RANGE (day);
CREATE TABLE early PARTITION OF visit FOR VALUES FROM (0) TO (5);
CREATE TABLE late (ms int NOT NULL, member text, day int NOT NULL);
ALTER TABLE visit ATTACH PARTITION late DEFAULT;
CREATE INDEX ON visit (member, day);
INSERT INTO visit SELECT i % 10, 'm' || i % 43, i FROM generate_series(1, 400) i;
SELECT member, day FROM visit ORDER BY member DESC, day DESC LIMIT 7;
SELECT count(*), sum(day) FROM visit WHERE member = 'm7';
SELECT day FROM visit WHERE member = 'm7' AND ms > 100 ORDER BY day;
SELECT tableoid::regclass, day FROM visit WHERE member = 'm7' ORDER BY day;
UPDATE visit SET day = 9 - day WHERE member = 'm7';
DELETE FROM visit WHERE member = 'm8';
SELECT count(*), sum(day), sum(ms) FROM visit;
