//! The configuration key `instance.vinyl.options`, and the engine options of a table.

use cairn_tests::Server;

const KEY: &str = "instance.vinyl.options";

#[test]
fn options_are_checked_and_may_change_between_restarts() {
    let mut server = Server::start(&["instance.vinyl.options=compaction=universal, filter=ribbon"]);
    let mut client = server.connect();
    client.ok("create table t (id int primary key) using vinyl");
    client.ok("insert into t select generate_series(1, 300)");
    client.ok("checkpoint");
    server.kill();
    let files = std::fs::read_dir(server.data().join("vinyl")).expect("a directory").flatten();
    let mut texts = files.filter_map(|file| std::fs::read_to_string(file.path()).ok());
    assert!(texts.any(|text| text.contains("compaction_style=kCompactionStyleUniversal")));
    for (options, cause) in [
        ("filtre=none", "unknown option \"filtre\""),
        ("ribbon", "name=value"),
        ("blob_bytes_min=1K", "only for workload files"),
    ] {
        server.set_parameter(KEY, options);
        let error = server.refused();
        assert!(error.contains(cause), "{error}");
    }
    server.set_parameter(KEY, "filter=none");
    server.restart().expect("started");
    assert_eq!(server.connect().ok("select count(*) from t").value(), "300");
}

#[test]
fn an_unknown_table_option_is_an_invalid_parameter() {
    let server = Server::start(&[]);
    for engine in ["memtx", "vinyl"] {
        let text = format!("create table t (a int) using {engine} with ({engine}.x = 1)");
        assert_eq!(server.connect().err(&text), "22023", "{engine}");
    }
}
