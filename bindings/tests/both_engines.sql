CREATE TABLE account (id int PRIMARY KEY, balance int) USING memtx;
CREATE TABLE history (id int PRIMARY KEY, amount int) USING vinyl;
BEGIN;
INSERT INTO account VALUES (1, 70);
INSERT INTO history VALUES (1, 30);
COMMIT;
