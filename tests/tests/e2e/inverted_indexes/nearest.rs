//! Approximate and exact vector search, and the growth of its tree under concurrent writers.

use cairn_tests::{Client, ENGINES, Server};

use super::regions::{EXTENSIONS, with_rows_read};
use crate::check::check;

/// Creates an empty indexed table, and the function `embed`, whose vectors form 40 clusters.
fn create_items(server: &Server, engine: &str) -> Client {
    let mut client = server.connect();
    client.ok(&format!(
        "{EXTENSIONS}; drop table if exists item; create table item (id int primary key, v vector(8)) using {engine};
         create index on item using hnsw (v vector_l2_ops); set cairn.approximate_search = on; set hnsw.ef_search = 3;
         create or replace function embed(i int) returns vector immutable language sql
         as 'select array(select sin(i % 40 * j * j) + sin(i * j * j * 0.37::float8) / 4
           from generate_series(1, 8) j)::vector'"
    ));
    client
}

fn insert(first: u32, last: u32) -> String {
    format!("insert into item select i, embed(i) from generate_series({first}, {last}) i")
}

/// Returns a query for the rows that are nearest to a vector. Adding to the distance prevents the use of the index.
fn nearest(filter: &str, id: u32, added: &str) -> String {
    format!("select id from item where {filter} order by (v <-> (select embed({id}))) {added} limit 10")
}

fn assert_recall(client: &mut Client) {
    // ANALYZE samples only committed rows, so it needs a transaction of its own.
    client.ok("analyze item");
    let mut recalled = 0;
    for id in 5000..5010 {
        let (found, read) = with_rows_read(client, &nearest("true", id, ""));
        assert!((10..100).contains(&read), "{read} rows");
        let exact = client.ok(&nearest("true", id, "+ 0")).text();
        recalled += found.split(';').filter(|own| exact.split(';').any(|other| other == *own)).count();
    }
    assert!(recalled >= 95, "{recalled} of 100");
}

#[test]
fn an_approximate_search_finds_most_rows_and_fills_its_limit_in_order() {
    let server = Server::start(&[]);
    for engine in ENGINES {
        let (mut client, mut writer) = (create_items(&server, engine), server.connect());
        client.ok(&insert(1, 3000));
        assert_recall(&mut client);
        // Parallel workers train another tree.
        client.ok("insert into item values (0, null); reindex table item; delete from item where id = 0");
        check(&server, &[], 0);
        assert_recall(&mut client);
        // Exactly ten rows pass this filter.
        let [found, exact] = ["", "+ 0"].map(|added| client.ok(&nearest("id % 299 < 1", 7, added)).text());
        assert_eq!(found, exact);

        // Neither search reads distant partitions.
        for (id, setting, factor, conflicts) in
            [(4000, "on", -1, false), (4001, "off", -1, false), (4002, "on", 1, true), (4003, "off", 1, true)]
        {
            client.ok(&format!("begin; set local cairn.approximate_search = {setting}; {}", nearest("true", 7, "")));
            writer.ok(&format!("insert into item values ({id}, embed(7) * array_fill({factor}, '{{8}}')::vector)"));
            let failure = client.run(&format!("insert into item values (-{id}); commit")).1;
            assert_eq!(failure.map(|failure| failure.is_retryable()), conflicts.then_some(true), "{engine}: {id}");
            client.ok("rollback");
        }
    }
}

#[test]
fn writers_neither_wait_for_a_split_nor_lose_entries() {
    let server = Server::start(&[]);
    for engine in ENGINES {
        let (mut first, mut second) = (create_items(&server, engine), server.connect());
        first.ok(&insert(1, 100));
        first.ok(&format!("begin; savepoint s; {}; rollback to s; commit", insert(101, 600)));
        second.ok(&format!("begin; {}", insert(1001, 1500)));
        first.ok(&format!("begin; {}; delete from item where id <= 50", insert(101, 600)));
        second.ok("commit");
        // This row lies below a split that the snapshot does not include.
        first.ok(&format!("{}; commit", insert(601, 601)));
        check(&server, &[], 0);
        first.ok("update item set v = embed(id + 7000) where id % 3 = 0; delete from item where id % 5 = 0");
        check(&server, &[], 0);
        first.ok("set hnsw.ef_search = 100");
        let [found, exact] = ["", "+ 0"].map(|added| first.ok(&nearest("true", 601, added)).text());
        assert_eq!(found, exact);
    }
}

#[test]
fn an_exact_search_that_skips_partitions_equals_a_scan() {
    let server = Server::start(&[]);
    let mut client = create_items(&server, "memtx");
    // The lengths differ widely, and so do the errors of the codes.
    let scaled = "embed(i) * array_fill(10 ^ (i % 3 * (i % 2)), '{8}')::vector";
    client.ok(&format!(
        "insert into item select i, {scaled} from generate_series(1, 2500) i; reset cairn.approximate_search;
         create index on item using hnsw (v vector_cosine_ops); create index on item using hnsw (v vector_l1_ops)"
    ));
    client.ok("analyze item");
    let operands =
        client.ok(&format!("select {scaled} + embed(i % 2 * i * 7) from generate_series(9001, 9012) i")).text();
    for (operand, operator) in operands.split(';').flat_map(|own| ["<->", "<=>", "<+>"].map(|operator| (own, operator)))
    {
        let query =
            |added: &str| format!("select id from item order by (v {operator} '{operand}') {added}, 1 limit 25");
        let (found, read) = with_rows_read(&mut client, &query(""));
        assert!(read < 2500, "{}", query(""));
        assert_eq!(found, client.ok(&query("+ 0")).text(), "{}", query(""));
    }
}

#[test]
fn a_search_by_trigrams_equals_a_scan_and_reads_few_rows() {
    let server = Server::start(&[]);
    for engine in ENGINES {
        let mut client = server.connect();
        client.ok(&format!(
            "{EXTENSIONS}; create extension if not exists pg_trgm; drop table if exists item;
             create table item (id int primary key, name text) using {engine};
             insert into item select i, substr(md5(i::text), 1, 3 + i % 9) || ' ' || substr(md5((i % 300)::text), 1, 6)
             from generate_series(1, 3000) i;
             insert into item values (-1, null), (-2, ''), (-3, 'zzz'), (-4, 'zzzy x'), (-5, 'σοσ σος'), (-6, 'σοσ');
             create index on item using gist (name gist_trgm_ops)"
        ));
        client.ok("analyze item");
        let query = |distance: &str, added: &str, limit: u32| {
            format!("select {distance}, id from item order by ({distance}) {added}, id limit {limit}")
        };
        for form in ["name <-> $", "$ <-> name", "name <->> $", "$ <<-> name", "name <->>> $", "$ <<<-> name"] {
            let distance = form.replace('$', "'c81e7 c81e72'");
            let (found, read) = with_rows_read(&mut client, &query(&distance, "", 5));
            assert!(read < 200, "{distance}: {read} rows");
            assert_eq!(found, client.ok(&query(&distance, "+ 0", 5)).text(), "{distance}");
        }
        // Few rows or none share a trigram with these operands.
        for operand in ["'zzz'", "'σοσ σος'", "'qq'", "''", "(select null::text)"] {
            for distance in [format!("name <-> {operand}"), format!("name <->> {operand}")] {
                let [found, exact] = ["", "+ 0"].map(|added| client.ok(&query(&distance, added, 4)).text());
                assert_eq!(found, exact, "{distance}");
            }
        }
        client.ok("delete from item where id > 0; set cairn.executor = stepwise");
        let last = "select id from item order by name <-> 'zzz' limit 1 offset 5";
        assert_eq!(client.ok(last).value(), "-1");
    }
}
