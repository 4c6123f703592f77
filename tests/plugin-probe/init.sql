-- pico.UP
CREATE TABLE kv (k bigint PRIMARY KEY, v text);
CREATE TABLE events (id serial PRIMARY KEY, at timestamptz DEFAULT now(), instance text, label text, event text);
CREATE FUNCTION probe(action text, argument text = '') RETURNS text LANGUAGE plugin AS 'probe.act';

-- pico.DOWN
DROP FUNCTION probe;
DROP TABLE kv, events;
