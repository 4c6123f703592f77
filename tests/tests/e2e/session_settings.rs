//! The defaults of custom settings, and settings that Cairn implements partly or not at all.

use cairn_tests::Server;

#[test]
fn custom_settings_return_to_their_defaults() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    let database = admin.ok("select current_database()").value().to_owned();
    admin.ok(&format!(
        "alter database {database} set app.region = 'eu'; alter database {database} set app.tenant = 'd'"
    ));
    admin.ok("alter role current_user set App.Tenant = 'a'");
    let mut client = server.connect();
    for reset in [
        "discard all",
        "reset all",
        "reset app.tenant; set app.region to default",
        "select set_config('app.tenant', null, false), set_config('APP.region', null, false)",
    ] {
        client.ok("set app.tenant = 'b'; set app.region = 'us'");
        client.ok(reset);
        let values = client.ok("select current_setting('app.tenant') || current_setting('app.region')");
        assert_eq!(values.value(), "aeu", "{reset}");
    }
    assert_eq!(client.ok("select set_config('app.tenant', null, false)").value(), "a");
}

#[test]
fn planner_and_memory_settings_send_a_notice() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for (name, value) in [
        ("enable_seqscan", "off"),
        ("enable_hashjoin", "off"),
        ("work_mem", "1GB"),
        ("random_page_cost", "1.1"),
        ("quote_all_identifiers", "on"),
    ] {
        client.ok(&format!("set {name} = '{value}'; reset {name}"));
        let notices = std::mem::take(&mut client.notices);
        assert_eq!(notices.len(), 1, "{name}");
        assert!(notices[0].message.starts_with(&format!("parameter \"{name}\" has no effect")));
    }
}
