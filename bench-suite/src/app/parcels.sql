-- setup
CREATE TABLE merchant (id int PRIMARY KEY, name text NOT NULL UNIQUE, plan text NOT NULL);
CREATE TABLE depot (id int PRIMARY KEY, country text NOT NULL, city text NOT NULL);
CREATE TABLE parcel (id bigint PRIMARY KEY, code text NOT NULL, merchant_id int NOT NULL REFERENCES merchant, depot_id int NOT NULL REFERENCES depot, country text NOT NULL, city text NOT NULL, postcode int NOT NULL, status text NOT NULL, created timestamptz NOT NULL, delivered timestamptz, grams int NOT NULL, price numeric(8, 2) NOT NULL, tags text[] NOT NULL, options jsonb NOT NULL);
CREATE TABLE scan (parcel_id bigint NOT NULL REFERENCES parcel ON DELETE CASCADE, step int NOT NULL, depot_id int NOT NULL, kind text NOT NULL, at timestamptz NOT NULL, PRIMARY KEY (parcel_id, step));
CREATE TABLE claim (id int PRIMARY KEY, parcel_id bigint NOT NULL, amount numeric(8, 2) NOT NULL, closed boolean NOT NULL);
CREATE TABLE tariff (id int PRIMARY KEY, postcodes int4range NOT NULL, network cidr NOT NULL, cents int NOT NULL);
INSERT INTO merchant SELECT i, 'shop ' || md5(i::text), CASE WHEN i <= 5 THEN 'enterprise' ELSE 'basic' END FROM generate_series(1, {20000}) i;
INSERT INTO depot SELECT i, CASE WHEN i < 300 THEN 'DE' ELSE 'C' || i / 10 END, 'city ' || i FROM generate_series(0, 399) i;
INSERT INTO tariff SELECT i, int4range(i * 2, i * 2 + CASE WHEN i % 1000 = 0 THEN 5000 ELSE 3 END), ('10.' || i / 256 % 256 || '.' || i % 256 || '.0/24')::cidr, 300 + i % 700 FROM generate_series(1, {20000}) i;
-- once: load parcels
INSERT INTO parcel SELECT i, 'P' || upper(substr(md5(i::text), 1, 14)),
    CASE WHEN i <= {15000} THEN 2 WHEN i % 10 < 6 THEN 1 ELSE 3 + i * 7919 % 100003 % ({20000} - 2) END,
    d.id, d.country, d.city, d.id * 100 + i % 97,
    CASE WHEN i > {297000} THEN 'in transit' WHEN i % 7001 = 0 THEN 'lost' WHEN i % 53 = 0 THEN 'returned' ELSE 'delivered' END,
    timestamptz '2026-01-01' + i * interval '90 s', CASE WHEN i <= {297000} THEN timestamptz '2026-01-03' + i * interval '90 s' END,
    100 + i * 37 % 9001, 3 + i * 37 % 9001 / 500.0, CASE WHEN i % 2003 = 0 THEN ARRAY['tracked', 'hazardous'] ELSE ARRAY['tracked'] END,
    jsonb_build_object('signature', i % 20 > 0, 'locker', 'L' || i % 19001)
FROM generate_series(1::bigint, {300000}) i JOIN depot d ON d.id = CASE WHEN i % 3 = 0 THEN 0 ELSE i * 613 % 401 % 400 END;
-- once: load scans
INSERT INTO scan SELECT id, step, CASE WHEN step = 1 THEN 0 ELSE depot_id END, CASE WHEN id % 9973 = 0 THEN 'damaged' WHEN step = 1 THEN 'sorted' ELSE 'arrived' END, created + step * interval '7 h 1 s' FROM parcel, generate_series(1, 2) step;
-- once: B-tree indexes
CREATE UNIQUE INDEX ON parcel (code); CREATE INDEX ON parcel (merchant_id); CREATE INDEX ON parcel (status); CREATE INDEX ON parcel (created);
CREATE INDEX ON parcel (country, city); CREATE INDEX ON parcel (postcode); CREATE INDEX ON parcel (delivered); CREATE INDEX ON scan (depot_id, at); CREATE INDEX ON scan (kind);
-- once: GIN and GiST indexes
CREATE INDEX ON parcel USING gin (tags); CREATE INDEX ON parcel USING gin (options jsonb_path_ops);
CREATE INDEX ON tariff USING gist (postcodes); CREATE INDEX ON tariff USING gist (network inet_ops);
-- setup
INSERT INTO claim SELECT id, id, price * 4, id < {280000} FROM parcel WHERE status IN ('lost', 'returned');
CREATE INDEX ON claim (parcel_id);
VACUUM ANALYZE;
-- memory
-- track a parcel
SELECT s.kind, d.city FROM parcel p JOIN scan s ON s.parcel_id = p.id JOIN depot d ON d.id = s.depot_id WHERE p.code = 'P' || upper(substr(md5('{n}'), 1, 14)) ORDER BY s.step;
-- newest of a small merchant
SELECT id, status FROM parcel WHERE merchant_id = {n} ORDER BY created DESC LIMIT 25;
-- newest of the largest merchant
SELECT id, status FROM parcel WHERE merchant_id = 1 ORDER BY created DESC LIMIT 25;
-- newest of a merchant that left
SELECT id, status FROM parcel WHERE merchant_id = 2 ORDER BY created DESC LIMIT 25;
-- oldest in transit
SELECT id FROM parcel WHERE status = 'in transit' ORDER BY created LIMIT 10;
-- frequent and rare value
SELECT id FROM parcel WHERE merchant_id = 1 AND status = 'lost' ORDER BY id;
-- three dependent columns
SELECT count(*), sum(grams) FROM parcel WHERE country = 'DE' AND city = 'city 0' AND postcode = {n} % 97;
-- undelivered by country
SELECT country, count(*) FROM parcel WHERE delivered IS NULL GROUP BY 1 ORDER BY 1;
-- a day's invoice
SELECT count(*), sum(price) FROM parcel WHERE merchant_id = 1 AND status = 'delivered' AND created >= timestamptz '2026-02-01' + {n} * interval '1 min' AND created < timestamptz '2026-02-02' + {n} * interval '1 min';
-- join from a rare value
SELECT p.id, m.plan FROM parcel p JOIN merchant m ON m.id = p.merchant_id JOIN scan s ON s.parcel_id = p.id WHERE s.kind = 'damaged' AND p.country = 'DE' ORDER BY 1;
-- join to frequent values
SELECT p.id FROM merchant m JOIN parcel p ON p.merchant_id = m.id WHERE m.plan = 'enterprise' ORDER BY p.created DESC LIMIT 20;
-- open claims by merchant
SELECT p.merchant_id, sum(c.amount) FROM claim c JOIN parcel p ON p.id = c.parcel_id WHERE NOT c.closed GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10;
-- lost without an open claim
SELECT count(*) FROM parcel p WHERE status = 'lost' AND NOT EXISTS (SELECT FROM claim c WHERE c.parcel_id = p.id AND NOT c.closed);
-- last scan of each depot
SELECT d.id, s.at FROM depot d, LATERAL (SELECT at FROM scan WHERE depot_id = d.id ORDER BY at DESC LIMIT 1) s ORDER BY 1;
-- a week at the hub
SELECT count(*) FROM scan WHERE depot_id = 0 AND at >= '2026-03-01' AND at < '2026-03-08';
-- frequent and rare tag
SELECT id FROM parcel WHERE tags @> ARRAY['tracked', 'hazardous'] ORDER BY id;
-- page of a frequent tag
SELECT id FROM parcel WHERE tags @> ARRAY['tracked'] ORDER BY id DESC LIMIT 20;
-- parcels of a locker
SELECT id FROM parcel WHERE options @> '{"signature": true, "locker": "L{n}"}' ORDER BY id;
-- tariff of a postcode
SELECT min(cents) FROM tariff WHERE postcodes @> {n};
-- tariff of an address
SELECT id FROM tariff WHERE network >>= ('10.' || {n} / 256 % 256 || '.' || {n} % 256 || '.7')::inet ORDER BY id;
-- revenue by month and status
SELECT date_trunc('month', created), status, sum(price) FROM parcel GROUP BY 1, 2 ORDER BY 1, 2;
-- deliver the next parcel
UPDATE parcel SET status = 'delivered', delivered = created + interval '1 day' WHERE id = (SELECT id FROM parcel WHERE status = 'in transit' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id;
-- once: validate constraints
ALTER TABLE scan ADD FOREIGN KEY (depot_id) REFERENCES depot; ALTER TABLE parcel ADD CHECK (grams > 0 AND price > 0);
-- once: erase a merchant
DELETE FROM parcel WHERE merchant_id = 2;
-- oldest parcel after that
SELECT min(created) FROM parcel;
