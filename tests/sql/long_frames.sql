-- Aggregates over frames that are long and move on
CREATE TABLE lf (id int PRIMARY KEY, part int, k int, v int, n numeric, f float8);
INSERT INTO lf SELECT g, g / 35, g / 3 + CASE WHEN g > 20 THEN 6 ELSE 0 END, nullif(g * 7 % 11, 0), CASE g WHEN 5 THEN 1.250 WHEN 18 THEN 'NaN' ELSE g END, g * 0.1 FROM generate_series(1, 45) g;
SELECT id, count(v) OVER w, sum(v) OVER w, avg(v) OVER w, min(v) OVER w, max(n) OVER w, sum(n) OVER w, sum(f) OVER w FROM lf WINDOW w AS (ORDER BY id ROWS BETWEEN 6 PRECEDING AND 3 FOLLOWING) ORDER BY id;
SELECT id, sum(v) OVER w, var_pop(v) OVER w, bool_and(v > 1) OVER w, sum(v * interval '1 day') OVER w FROM lf WINDOW w AS (PARTITION BY part ORDER BY id ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) ORDER BY id;
SELECT id, count(*) OVER w, sum(v) FILTER (WHERE id % 2 = 0) OVER w, max(v) OVER w FROM lf WINDOW w AS (ORDER BY k RANGE BETWEEN 4 PRECEDING AND 1 PRECEDING) ORDER BY id;
SELECT id, sum(v) OVER (ORDER BY k GROUPS BETWEEN 1 FOLLOWING AND 4 FOLLOWING), sum(v) OVER (ORDER BY k GROUPS 3 PRECEDING EXCLUDE TIES) FROM lf ORDER BY id;
DROP TABLE lf;
