//! Publications, replication slots and logical decoding.

mod comparison;
mod consumer;
mod distributed;
pub(crate) mod fixture;
mod kills;
mod limits;
mod programs;
mod slots;

use cairn_tests::Client;

fn create_slot(client: &mut Client, name: &str, plugin: &str) {
    client.ok(&format!("select pg_create_logical_replication_slot('{name}', '{plugin}')"));
}

/// Consumes the changes of a `test_decoding` slot, without empty transactions. With `skip-empty-xacts`, PostgreSQL 15
/// would print messages before their BEGIN.
fn text_changes(client: &mut Client, slot: &str) -> Vec<String> {
    let options = "'include-xids', '0'";
    let answer = client.ok(&format!("select data from pg_logical_slot_get_changes('{slot}', null, null, {options})"));
    let lines: Vec<String> = answer.rows.into_iter().flatten().flatten().collect();
    lines
        .split_inclusive(|line| line == "COMMIT")
        .filter(|txn| **txn != ["BEGIN", "COMMIT"])
        .flatten()
        .cloned()
        .collect()
}

/// Consumes the changes of a `pgoutput` slot, in the form of [`consumer::Messages`].
fn published_changes(client: &mut Client, slot: &str, publications: &str) -> Vec<String> {
    let options = format!("'proto_version', '1', 'publication_names', '{publications}', 'messages', 'true'");
    let call = format!("pg_logical_slot_get_binary_changes('{slot}', null, null, {options})");
    let (answer, mut messages) =
        (client.ok(&format!("select encode(data, 'hex') from {call}")), consumer::Messages::default());
    let bytes = |hex: String| -> Vec<u8> {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
    };
    answer.rows.into_iter().flatten().flatten().filter_map(|hex| messages.describe(&bytes(hex))).collect()
}

fn current_lsn(client: &mut Client) -> u64 {
    client.ok("select pg_current_wal_lsn() - '0/0'").value().parse().unwrap()
}
