//! A collated index takes the texts that PostgreSQL's does, although their sort keys are several times as long.

use cairn_tests::Server;

use crate::shell::{cairn, directory, succeeds};

#[test]
fn long_texts_are_indexed_recovered_and_baked() {
    let (mut server, directory) = (Server::start(&[]), directory());
    for engine in ["memtx", "vinyl"] {
        server.connect().ok(&format!(
            "create table {engine} (id int primary key, word text collate \"de-x-icu\") using {engine};
             create index on {engine} (word);
             insert into {engine} select n, n || repeat('zY', 1340) from generate_series(1, 400) n"
        ));
    }
    assert_eq!(server.connect().err("insert into memtx values (0, repeat('zY', 10000))"), "54000");
    assert!(server.terminate().success());
    server.restart().expect("the server starts");
    let search = "select m.id, v.id from memtx m, vinyl v
        where m.word = 7 || repeat('zY', 1340) and v.word = 8 || repeat('zY', 1340)";
    assert_eq!(server.connect().ok(search).text(), "7,8");
    let url = format!("postgres://127.0.0.1:{}", server.port());
    succeeds(&mut cairn(directory.path(), &["bake", &url, "-o", "words.cairn"]));
    assert_eq!(succeeds(&mut cairn(directory.path(), &["sql", "words.cairn", "-Atc", search])), "7|8\n");
}
