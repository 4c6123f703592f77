//! Runs the Rust programs that were written for released versions.

use cairn_tests::Server;

#[path = "../71792aac/client.rs"]
mod client;
#[path = "../71792aac/embedding.rs"]
mod embedding;

#[test]
fn a_released_client_uses_a_released_engine_and_plugin() {
    let mut server = Server::prepare_program(env!("CARGO_BIN_EXE_server-71792aac").into(), &[]);
    server.restart().expect("the server starts");
    client::run(&format!("postgres://postgres@127.0.0.1:{}/postgres", server.port())).expect("the client succeeds");
    server.restart().expect("the WAL restores the engine");
    assert_eq!(server.connect().ok("table visit").text(), "Oslo,2");
}

#[test]
fn a_released_program_embeds_the_database() {
    embedding::run(tempfile::tempdir().expect("a directory").path()).expect("the program succeeds");
}
