-- An issue tracker with skewed data. `skewed(i, salt, n)` is a number from 1 to n, of which 1 is the most frequent.
CREATE FUNCTION uniform(i int, salt int, n int) RETURNS int LANGUAGE sql IMMUTABLE
    RETURN 1 + (i::bigint * 48271 + salt * 7919) % 1000003 * ((i::bigint * 16807 + salt) % 999983) % 1000033 % n;
CREATE FUNCTION skewed(i int, salt int, n int) RETURNS int LANGUAGE sql IMMUTABLE
    RETURN ceil(n * power(uniform(i, salt, 1000000)::float8 / 1000000, 4));

CREATE TABLE org (id int PRIMARY KEY, name text NOT NULL, plan text NOT NULL, created timestamptz NOT NULL);
CREATE TABLE person (id int PRIMARY KEY, org_id int NOT NULL, email text NOT NULL UNIQUE, country int,
    active boolean NOT NULL, created timestamptz NOT NULL);
CREATE TABLE project (id int PRIMARY KEY, org_id int NOT NULL, parent_id int, name text NOT NULL,
    archived boolean NOT NULL, created timestamptz NOT NULL);
CREATE TABLE issue (id int PRIMARY KEY, project_id int NOT NULL, author_id int NOT NULL, assignee_id int,
    state text NOT NULL, title text NOT NULL, points numeric, deleted timestamptz, created timestamptz NOT NULL);
CREATE TABLE note (id int PRIMARY KEY, issue_id int NOT NULL, author_id int NOT NULL, votes int NOT NULL,
    body text NOT NULL, created timestamptz NOT NULL);
CREATE TABLE label (id int PRIMARY KEY, name text NOT NULL, created timestamptz NOT NULL);
CREATE TABLE issue_label (id int PRIMARY KEY, issue_id int NOT NULL, label_id int NOT NULL, created timestamptz NOT NULL);
CREATE TABLE job (id int PRIMARY KEY, issue_id int, queue text NOT NULL, state text NOT NULL, priority int NOT NULL,
    created timestamptz NOT NULL);

INSERT INTO org SELECT i, 'org ' || i, 'plan' || skewed(i, 1, 4), timestamptz '2025-01-01' + i * interval '1 day'
FROM generate_series(1, 300) i;
INSERT INTO person SELECT i, skewed(i, 2, 300), 'p' || i || '@example.com', nullif(skewed(i, 3, 60), 2), i % 20 > 0,
    timestamptz '2025-01-01' + i * interval '50 min'
FROM generate_series(1, 10000) i;
INSERT INTO project SELECT i, skewed(i, 4, 300), CASE WHEN i > 20 THEN uniform(i, 5, i / 2) END, 'project ' || i,
    i % 9 = 0, timestamptz '2025-01-01' + i * interval '4 hours'
FROM generate_series(1, 2000) i;
INSERT INTO issue SELECT i, skewed(i, 6, 2000), skewed(i, 7, 10000), CASE WHEN i % 3 = 0 THEN uniform(i, 8, 3000) END,
    CASE WHEN i % 997 = 0 THEN 'blocked' WHEN i > 45000 OR i % 50 = 0 THEN 'open' ELSE 'closed' END,
    'issue ' || md5(i::text), nullif(skewed(i, 9, 40), 3) / 2.0, CASE WHEN i % 40 = 1 THEN timestamptz '2026-01-01' END,
    timestamptz '2025-01-01' + i * interval '10 min'
FROM generate_series(1, 50000) i;
INSERT INTO note SELECT i, CASE WHEN i % 2 = 0 THEN skewed(i, 10, 50000) ELSE 1 + i / 2 % 50000 END, skewed(i, 11, 10000),
    skewed(i, 12, 200) - 1, 'note ' || md5(i::text), timestamptz '2025-01-01' + i * interval '5 min'
FROM generate_series(1, 100000) i;
INSERT INTO label SELECT i, 'label ' || i, timestamptz '2025-01-01' + i * interval '2 days' FROM generate_series(1, 150) i;
INSERT INTO issue_label SELECT i, uniform(i, 13, 50000), skewed(i, 14, 150), timestamptz '2025-01-01' + i * interval '12 min'
FROM generate_series(1, 40000) i;
INSERT INTO job SELECT i, CASE WHEN i % 4 > 0 THEN uniform(i, 15, 50000) END, 'queue' || skewed(i, 16, 8),
    CASE WHEN i % 500 = 0 THEN 'failed' WHEN i > 27000 THEN 'ready' ELSE 'done' END, skewed(i, 17, 5),
    timestamptz '2025-01-01' + i * interval '16 min'
FROM generate_series(1, 30000) i;

-- As in most applications, some foreign keys have no index.
CREATE INDEX ON person (org_id);
CREATE INDEX ON project (org_id);
CREATE INDEX ON project (parent_id);
CREATE INDEX ON issue (project_id, created);
CREATE INDEX ON issue (author_id);
CREATE INDEX ON issue (state);
CREATE INDEX ON issue (created);
CREATE INDEX ON note (issue_id);
CREATE INDEX ON note (author_id, created);
CREATE INDEX ON issue_label (issue_id, label_id);
CREATE INDEX ON issue_label (label_id);
CREATE INDEX ON job (queue, priority, id) WHERE state = 'ready';
CREATE INDEX ON job (state, created);

-- The keys are deferred, as Django declares them, so that any row can be deleted in a transaction that rolls back.
ALTER TABLE person ADD FOREIGN KEY (org_id) REFERENCES org INITIALLY DEFERRED;
ALTER TABLE project ADD FOREIGN KEY (org_id) REFERENCES org INITIALLY DEFERRED;
ALTER TABLE project ADD FOREIGN KEY (parent_id) REFERENCES project INITIALLY DEFERRED;
ALTER TABLE issue ADD FOREIGN KEY (project_id) REFERENCES project INITIALLY DEFERRED;
ALTER TABLE issue ADD FOREIGN KEY (author_id) REFERENCES person INITIALLY DEFERRED;
ALTER TABLE issue ADD FOREIGN KEY (assignee_id) REFERENCES person INITIALLY DEFERRED;
ALTER TABLE note ADD FOREIGN KEY (issue_id) REFERENCES issue INITIALLY DEFERRED;
ALTER TABLE note ADD FOREIGN KEY (author_id) REFERENCES person INITIALLY DEFERRED;
ALTER TABLE issue_label ADD FOREIGN KEY (issue_id) REFERENCES issue INITIALLY DEFERRED;
ALTER TABLE issue_label ADD FOREIGN KEY (label_id) REFERENCES label INITIALLY DEFERRED;
ALTER TABLE job ADD FOREIGN KEY (issue_id) REFERENCES issue INITIALLY DEFERRED;
