//! Tests of the node as a library, through its public API only. `src/lib.rs` includes this file in the unit test
//! binary.

use std::path::Path;

use tokio_postgres::{NoTls, SimpleQueryMessage};

use crate::{Config, DataDirError, Error, Node, Options, Stop};

fn on_disk(directory: &Path) -> Options {
    let data_dir = directory.join("data");
    Options::new(Config { data_dir, cores: 2, log_segment_bytes: 1 << 20, ..Config::defaults() })
}

/// Runs statements on a new connection, and returns the first column of the rows.
fn query(node: &Node, sql: &str) -> Vec<String> {
    let socket = node.connect().expect("the node accepts connections");
    socket.set_nonblocking(true).expect("a socket can be non-blocking");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let messages = runtime.block_on(async {
        let socket = tokio::net::UnixStream::from_std(socket).expect("the runtime registers the socket");
        let connected = tokio_postgres::Config::new().user("postgres").connect_raw(socket, NoTls).await;
        let (client, connection) = connected.expect("the login succeeds");
        tokio::spawn(connection);
        client.simple_query(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"))
    });
    let first_column = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    };
    messages.iter().filter_map(first_column).collect()
}

fn assert_survives_reopening(options: &Options, tier: &str) {
    let node = Node::open(options.clone()).expect("a new directory opens");
    for engine in ["memtx", "vinyl"] {
        query(&node, &format!("create table {engine}_t (id int primary key) using {engine} {tier}"));
        query(&node, &format!("insert into {engine}_t select generate_series(1, 100)"));
    }
    assert_eq!(node.shutdown().expect("the node stops"), Stop::Requested);

    let node = Node::open(options.clone()).expect("the directory is unlocked");
    assert_eq!(query(&node, "select sum(id) from memtx_t"), ["5050"]);
    assert_eq!(query(&node, "select sum(id) from vinyl_t"), ["5050"]);
    assert_eq!(node.shutdown().expect("the node stops"), Stop::Requested);
}

#[test]
fn data_survives_reopening_in_the_same_process() {
    let directory = tempfile::tempdir().expect("a directory");
    assert_survives_reopening(&on_disk(directory.path()), "");
}

#[test]
fn a_node_with_per_core_shards_reopens() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut options = on_disk(directory.path());
    options.config.shard_per_core = Some(true);
    assert_survives_reopening(&options, "distributed by (id) in tier cores");
}

#[test]
fn a_cluster_member_reopens() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut options = on_disk(directory.path());
    options.config.replication_factor = 2;
    options.config.iproto_listen = "127.0.0.1:0".to_owned();
    assert_survives_reopening(&options, "");
}

#[test]
fn a_locked_directory_is_a_typed_error() {
    let directory = tempfile::tempdir().expect("a directory");
    let first = Node::open(on_disk(directory.path())).expect("a new directory opens");
    let error = Node::open(on_disk(directory.path())).expect_err("the directory is locked");
    assert!(matches!(error, Error::DataDir(DataDirError::InUse(_))), "{error:?}");
    assert_eq!(query(&first, "select 1"), ["1"]);
    drop(first);
    Node::open(on_disk(directory.path())).expect("dropping a node unlocks its directory");
}

#[test]
fn in_memory_nodes_in_one_process_are_independent() {
    let open = || Node::open(Options::new(Config { memory: true, ..Config::defaults() })).expect("the node opens");
    let (one, other) = (open(), open());
    query(&one, "create table t (id int) using vinyl; insert into t values (1)");
    query(&other, "create table t (id int) using vinyl");
    assert_eq!(one.shutdown().expect("the node stops"), Stop::Requested);
    assert_eq!(query(&other, "select count(*) from t"), ["0"]);
}
