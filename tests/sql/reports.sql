-- What queries of TPC-DS and ClickBench ask for.

-- A standard deviation is rounded once.
SELECT stddev_samp(x), stddev_pop(x), stddev_samp(x) * 1.000 / avg(x) FROM (VALUES (47), (963), (158), (149)) v(x);
SELECT stddev(x), stddev_pop(x) FROM (VALUES (1.5), (5.25), (700), (1000)) v(x);

-- Columns of a union have a length only where all of its terms have the same.
CREATE TABLE places AS SELECT 'Oslo'::char(4) AS city, 1.5::numeric(3,1) AS height UNION ALL SELECT 'Bergen'::char(6), 12.25;
SELECT column_name, character_maximum_length, numeric_precision, numeric_scale FROM information_schema.columns WHERE table_name = 'places' ORDER BY 1;
INSERT INTO places VALUES ('Trondheim', 1234.5678);
SELECT * FROM places ORDER BY height;
CREATE TABLE states AS SELECT 'TN'::char(2) AS state UNION SELECT NULL UNION SELECT 'GA'::char(2);
SELECT column_name, character_maximum_length FROM information_schema.columns WHERE table_name = 'states';
SELECT state || '|' FROM states ORDER BY 1;

CREATE TABLE sale (id int PRIMARY KEY, item int, day int, price numeric(7,2), state char(2));
INSERT INTO sale SELECT i, i % 7, i % 5, i * 1.25, CASE i % 3 WHEN 0 THEN 'TN' WHEN 1 THEN 'GA' END FROM generate_series(1, 60) i;
CREATE TABLE refund (sale int PRIMARY KEY, reason int, amount numeric(7,2));
INSERT INTO refund SELECT i, i % 4, i FROM generate_series(3, 60, 6) i;
CREATE TABLE calendar (day int PRIMARY KEY, name text);
INSERT INTO calendar VALUES (0, 'Sunday'), (1, 'Monday'), (2, 'Tuesday'), (3, NULL);

-- Groups of several sets come from the finest ones.
SELECT state, item, day, grouping(state, item, day) AS id, sum(price), avg(price), count(*), count(state), min(day), sum(price) FILTER (WHERE day < 2)
FROM sale WHERE item < 3 GROUP BY ROLLUP (state, item, day) ORDER BY 4, 1, 2, 3;
SELECT state, day, sum(item), max(price) FROM sale GROUP BY GROUPING SETS ((state), (day), (state, day), ()) ORDER BY 1, 2, 3;
SELECT state, count(*), sum(price), avg(item) FROM sale WHERE item > 100 GROUP BY GROUPING SETS ((state), ());
SELECT state, item, count(DISTINCT day), sum(price) FROM sale WHERE item < 2 GROUP BY CUBE (state, item) ORDER BY 1, 2, 4;
SELECT state, item, rank() OVER (PARTITION BY grouping(state, item), CASE WHEN grouping(item) = 0 THEN state END ORDER BY sum(price) DESC) AS place, sum(price)
FROM sale WHERE item < 4 GROUP BY ROLLUP (state, item) ORDER BY 1, 2, 3, 4;

-- Outer joins that a condition makes inner ones, and those that can wait for others.
SELECT count(*), sum(amount) FROM sale LEFT JOIN refund ON sale = id, calendar WHERE reason = calendar.day;
SELECT name, count(*), count(amount), sum(price) FROM sale LEFT JOIN refund ON sale = id AND amount > 9 JOIN calendar USING (day) GROUP BY name ORDER BY name;
SELECT name, count(*) FROM sale LEFT JOIN refund ON sale = id JOIN calendar USING (day) WHERE sale IS NULL GROUP BY name ORDER BY name;
SELECT count(*), count(r.amount), count(c.name) FROM sale s LEFT JOIN refund r ON r.sale = s.id LEFT JOIN calendar c ON c.day = r.reason JOIN calendar d ON d.day = s.day
WHERE coalesce(r.amount, 0) < 40 AND (c.name IS NULL OR c.name <> 'Monday');
SELECT count(*) FROM refund RIGHT JOIN sale ON sale = id, calendar c WHERE c.day = sale.day AND NOT (amount > 20);
SELECT count(*) FROM refund RIGHT JOIN sale ON sale = id, calendar c WHERE c.day = sale.day AND (amount > 20) IS NOT TRUE;
SELECT count(*) FROM sale FULL JOIN refund ON sale = id AND amount > 20, calendar c WHERE c.day = sale.day AND c.day = 1;

-- Comparisons with the value of a query, and with one that looks at each row of a join.
SELECT count(*) FROM sale, calendar WHERE sale.day = calendar.day AND calendar.day = (SELECT max(day) FROM calendar WHERE name IS NOT NULL);
SELECT count(*) FROM sale, calendar WHERE sale.day = calendar.day AND name < (SELECT name FROM calendar WHERE day = 9);
SELECT count(*) FROM sale, calendar WHERE sale.day = calendar.day AND price > (SELECT avg(price) FROM sale);
SELECT s.id, name FROM sale s JOIN calendar c ON s.day = c.day
WHERE s.price > 1.2 * (SELECT avg(price) FROM sale t WHERE t.item = s.item AND t.state = s.state) AND s.state = 'TN' ORDER BY 1;
SELECT s.item, (SELECT count(*) FROM refund r WHERE r.sale < s.item) AS refunds, (SELECT sum(amount) FROM refund r WHERE r.reason = c.day) AS total
FROM sale s JOIN calendar c ON s.day = c.day WHERE s.id < 9 ORDER BY s.id;
SELECT name FROM calendar WHERE name = (SELECT name FROM calendar);
DROP TABLE places, states, sale, refund, calendar;
