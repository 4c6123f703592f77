-- IN, ANY and ALL where members are looked up, and joins on elements of arrays
CREATE TABLE me (id int PRIMARY KEY, a int, b bigint, s varchar, n numeric, tags int[], d date, t timestamp, r real);
INSERT INTO me SELECT g, nullif(g % 7, 0), nullif(g % 5, 0), nullif(g % 6, 0), g % 4, ARRAY[g % 3, g % 4, nullif(g % 5, 0)], date '2000-01-01' + g, timestamp '2000-01-01' + g * interval '12 hours', g / 2.0 FROM generate_series(1, 12) g;
INSERT INTO me (id, n, tags) VALUES (13, 1.00, '{}'), (14, NULL, NULL);
SELECT id, a IN (SELECT b FROM me WHERE id < 4), a NOT IN (SELECT b FROM me), a IN (SELECT b FROM me WHERE false) FROM me ORDER BY id;
SELECT id FROM me WHERE a NOT IN (SELECT b FROM me WHERE id < 4) ORDER BY id;
SELECT id FROM me WHERE a NOT IN (SELECT b FROM me) ORDER BY id;
SELECT id FROM me WHERE a NOT IN (SELECT b FROM me WHERE false) ORDER BY id;
SELECT id FROM me WHERE id NOT IN (SELECT id FROM me WHERE a > 2) ORDER BY id;
SELECT id FROM me WHERE NOT a <> ALL (SELECT b FROM me) ORDER BY id;
SELECT id FROM me WHERE n IN (SELECT 1.0) OR s IN (SELECT a::text FROM me WHERE id = 2) ORDER BY id;
SELECT id, 3 NOT IN (SELECT b FROM me WHERE id < 3), NULL::int IN (SELECT b FROM me) FROM me WHERE id < 7 ORDER BY id;
-- A NULL leaves the answer open only where the other columns agree.
SELECT id, (a, b) IN (SELECT a, b FROM me WHERE id IN (1, 5, 7)), (a, s) <> ALL (SELECT b, s FROM me WHERE id < 7) FROM me ORDER BY id;
SELECT id FROM me WHERE (a, b) NOT IN (SELECT a, b FROM me WHERE id IN (1, 5)) ORDER BY id;
SELECT id FROM me WHERE (a, b) IN (SELECT b, a FROM me) ORDER BY id;
SELECT id, a > ALL (SELECT b FROM me WHERE id < 4), a < ANY (SELECT b FROM me), a >= ALL (SELECT b FROM me), a < ALL (SELECT b FROM me WHERE false) FROM me ORDER BY id;
SELECT id, a = ALL (SELECT b FROM me WHERE b = 2), a <> ANY (SELECT b FROM me WHERE id IN (2, 5)) FROM me ORDER BY id;
SELECT id FROM me WHERE a > ANY (SELECT b FROM me WHERE id > 2) ORDER BY id;
SELECT id, a IN (1, 3, 5, 7, 9, 11, 13, 15), a NOT IN (1, 3, 5, 7, 9, 11, 13, NULL) FROM me ORDER BY id;
SELECT id, s = ANY ('{1,3}'::varchar[]), a <> ALL (string_to_array('2,4', ',')::int[]), a = ANY (NULL::int[]), a = ANY ('{}') FROM me ORDER BY id;
SELECT count(*) FROM me WHERE EXISTS (SELECT FROM me) AND NOT EXISTS (SELECT FROM me WHERE a > 9);
UPDATE me SET r = r WHERE id IN (SELECT a FROM me ORDER BY id LIMIT 8);
UPDATE me SET r = r WHERE id IN (SELECT b FROM me) AND a NOT IN (SELECT b FROM me WHERE id < 3);
-- An element that stands twice joins once.
SELECT x.id, y.id FROM me x JOIN me y ON y.id = ANY (x.tags) ORDER BY 1, 2;
SELECT x.id, y.id FROM me x LEFT JOIN me y ON y.a = ANY (x.tags) AND y.id > 8 ORDER BY 1, 2;
SELECT x.id, count(y.id) FROM me x LEFT JOIN me y ON x.id = ANY (y.tags) GROUP BY 1 ORDER BY 1;
SELECT x.id, count(y.id) FROM me x RIGHT JOIN me y ON y.id = ANY (x.tags) GROUP BY 1 ORDER BY 1;
SELECT id FROM me x WHERE EXISTS (SELECT FROM me y WHERE y.id > 2 AND y.id = ANY (x.tags)) ORDER BY id;
SELECT id FROM me x WHERE NOT EXISTS (SELECT FROM me y WHERE x.id = ANY (y.tags)) ORDER BY id;
SELECT id, (SELECT sum(y.id) FROM me y WHERE y.id = ANY (x.tags)) FROM me x ORDER BY id;
SELECT x.id, y.id FROM me x JOIN me y ON y.id IN (x.a, x.id) ORDER BY 1, 2;
SELECT x.id, y.id FROM me x LEFT JOIN me y ON y.id = x.a OR x.id + 2 = y.id ORDER BY 1, 2;
SELECT x.id, y.id FROM me x, me y, me z WHERE y.id = ANY (x.tags) AND z.id IN (y.a, y.id) AND z.id > 2 ORDER BY 1, 2;
-- Only a subquery connects them.
SELECT x.id, y.id FROM me x JOIN me y ON y.id = (SELECT max(id) FROM me z WHERE z.a = x.a) ORDER BY 1, 2;
SELECT x.id, y.id FROM me x, me y WHERE (SELECT min(id) FROM me z WHERE z.a = x.a) = x.b + (SELECT count(*) FROM me z WHERE z.b = y.b) AND x.id < 4 ORDER BY 1, 2;
SELECT x.id, y.id FROM me x, me y WHERE (SELECT min(id) FROM me z WHERE z.a = x.a) = (SELECT count(*) FROM me z WHERE z.b = y.b) AND x.id < 3 ORDER BY 1, 2;
SELECT id, (SELECT count(*) FROM me y WHERE y.b = (SELECT max(b) FROM me z WHERE z.a = x.a)) FROM me x ORDER BY id;
-- Keys of two types
SELECT x.id, y.id FROM me x, me y, me z, me w WHERE x.d = y.t AND y.t = z.t::timestamptz AND z.r = w.id ORDER BY 1, 2;
CREATE TABLE me_far (id int, d date, t timestamp, z timestamptz);
INSERT INTO me_far VALUES (1, '2024-03-01', '2024-03-01', '2024-03-01 00:00-05'), (2, '300000-01-01', '294276-12-31 23:00', '294276-12-31 23:00+00'), (3, 'infinity', 'infinity', 'infinity'), (4, '-infinity', '-infinity', '-infinity'), (5, NULL, NULL, '2024-03-01 00:00+00');
SET TimeZone = 'America/New_York';
SELECT x.id, y.id FROM me_far x LEFT JOIN me_far y ON x.d = y.t ORDER BY 1, 2;
SELECT x.id, y.id FROM me_far x FULL JOIN me_far y ON y.z = x.d ORDER BY 1, 2;
SELECT x.id, y.id FROM me_far x JOIN me_far y ON x.t = y.z ORDER BY 1, 2;
SELECT id, d IN (SELECT t FROM me_far WHERE id < 5), d NOT IN (SELECT z FROM me_far y WHERE y.id <= x.id) FROM me_far x ORDER BY id;
SELECT id FROM me_far WHERE d NOT IN (SELECT t FROM me_far WHERE id < 5) ORDER BY id;
RESET TimeZone;
DROP TABLE me_far;
-- Lists of types that have no order
SELECT n, n::text::xid IN ('1', '3', '5', '7', '9', '11', '13', NULL), n::text::xid <> ALL ('{2,3}'::xid[]) FROM generate_series(1, 6) n ORDER BY n;
SELECT n, n::text::xid <> ANY (SELECT m::text::xid FROM generate_series(2, 2) m), n::text::xid IN (SELECT m::text::xid FROM generate_series(2, 3) m) FROM generate_series(1, 3) n ORDER BY n;
-- Arrays are compared wherever values are.
CREATE TABLE me_arrays (id int PRIMARY KEY, v int[] CHECK (v IN ('{1}', '{2}')), r int4range);
SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conname = 'me_arrays_v_check';
INSERT INTO me_arrays VALUES (1, '{1}', '[1,2)');
INSERT INTO me_arrays VALUES (2, '{3}', NULL);
INSERT INTO me_arrays AS old VALUES (1, '{2}', NULL) ON CONFLICT (id) DO UPDATE SET v = excluded.v WHERE old.v IS DISTINCT FROM excluded.v RETURNING v, r IN ('[1,2)', 'empty');
INSERT INTO me_arrays AS old VALUES (1, '{2}', '[1,2)') ON CONFLICT (id) DO UPDATE SET v = excluded.v WHERE old.r IS DISTINCT FROM excluded.r;
DROP TABLE me, me_arrays;
