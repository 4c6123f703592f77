//! Manifests, migrations, archives and the `cairn plugin` commands.

use super::*;

const MANIFEST: &str = "name: shop\ndescription: A shop\nversion: 0.1.0\nservices:\n  - name: till\n    description: Sells\n    \
                        default_configuration:\nmigration:\n  - migrations/1.db\n";
const MIGRATION: &str = "-- pico.UP\n\nCREATE TABLE \"item\" (id UUID NOT NULL, price NUMBER NOT NULL, PRIMARY KEY (id))\n\
                         USING memtx DISTRIBUTED BY (price) IN TIER @_plugin_config.red_tier;\n-- pico.DOWN\nDROP TABLE \"item\";\n";

#[test]
fn a_package_in_picodatas_form_installs_and_migrates() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let client = &mut server.connect();
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let directory = package(&[("shop/manifest.yaml", windows(MANIFEST)), ("shop/migrations/1.db", windows(MIGRATION))]);
    assert!(
        std::process::Command::new("tar")
            .args(["-czf", "shop.tgz", "./shop"])
            .current_dir(&directory)
            .status()
            .expect("tar")
            .success()
    );
    cairn(&server, directory.path(), &["plugin", "install", "shop.tgz"]).expect("an archive");
    client.ok("CREATE PLUGIN shop 0.1.0; CREATE PLUGIN IF NOT EXISTS shop 0.1.0 OPTION (TIMEOUT = 60)");
    fails(client, "ALTER PLUGIN shop 0.1.0 ENABLE", "55000", "MIGRATE TO 0.1.0");
    fails(client, "ALTER PLUGIN shop MIGRATE TO 0.1.0", "42704", "migration_context.red_tier");
    fails(client, "ALTER PLUGIN shop 0.1.0 SET migration_context.red_tier = 'a; DROP TABLE b'", "22023", "only");
    client.ok("ALTER PLUGIN shop 0.1.0 SET migration_context.red_tier = 'default'; ALTER PLUGIN shop MIGRATE TO 0.1.0;
               ALTER PLUGIN shop 0.1.0 ADD SERVICE till TO TIER default; ALTER PLUGIN shop 0.1.0 ENABLE");
    answers(
        client,
        &[
            ("table _pico_plugin", r#"shop,t,["till"],0.1.0,A shop,["migrations/1.db"]"#),
            ("table _pico_service", r#"shop,till,0.1.0,["default"],Sells"#),
            ("select tableowner from pg_tables where tablename = 'item'", "plugin_shop"),
        ],
    );
    install(&server, &[("manifest.yaml", MANIFEST), ("migrations/1.db", MIGRATION)]).expect("the same package");
    assert!(
        install(&server, &[("manifest.yaml", MANIFEST), ("migrations/1.db", "-- pico.UP")])
            .is_err_and(|text| text.contains("in use"))
    );

    let manifest = MANIFEST.replace("0.1.0", "0.2.0") + "  - 2.db\n";
    for (first, last, code) in [
        (MIGRATION, "SELECT 1 / 0", "22012"),
        (MIGRATION, "COMMIT", "0A000"),
        (MIGRATION, "RESET SESSION AUTHORIZATION; CREATE ROLE other", "42501"),
        (MIGRATION, "SELEC", "42601"),
        ("-- pico.UP", "", "55000"),
    ] {
        let second = format!("-- pico.UP\nCREATE TABLE half (); {last}");
        install(&server, &[("manifest.yaml", manifest.as_str()), ("migrations/1.db", first), ("2.db", &second)])
            .expect(last);
        fails(
            client,
            "CREATE PLUGIN shop 0.2.0; ALTER PLUGIN shop MIGRATE TO 0.2.0",
            code,
            "plugin \"shop\" 0.2.0: migration",
        );
        answers(
            client,
            &[("DROP PLUGIN shop 0.2.0; select to_regclass('half'), count(*) from _pico_plugin_migration", "null,1")],
        );
    }
    cairn(&server, directory.path(), &["plugin", "uninstall", "shop", "0.2.0"]).expect("an unused package");
    fails(client, "CREATE PLUGIN shop 0.2.0", "58P01", "not installed");
}

#[test]
fn an_invalid_package_is_refused_with_the_cause() {
    let server = Server::start(&[]);
    for (fields, cause) in [
        ("servises: []", "plugin \"p\" 1.0.0: unknown field `servises`"),
        ("migration: [../up.sql]", "inside the package"),
        ("migration: [missing.sql]", "cannot read missing.sql"),
        ("migration: [plain.sql]", "plain.sql, line 1"),
        ("migration: [utf16.sql]", "not UTF-8"),
        ("services: [{name: a}, {name: a}]", "listed twice"),
        ("services: [{name: a, jobs: [{name: j, schedule: nightly}]}]", "cron schedule"),
    ] {
        let manifest = format!("name: p\nversion: 1.0.0\n{fields}");
        let result = install(
            &server,
            &[("manifest.yaml", manifest.as_bytes()), ("plain.sql", b"SELECT 1"), ("utf16.sql", b"\xff\xfe-\0")],
        );
        assert!(result.as_ref().is_err_and(|text| text.contains(cause)), "{fields}: {result:?}");
    }
}

#[test]
fn the_kit_creates_a_project_and_runs_tests() {
    let server = Server::start(&[]);
    let test = |expected: &str| {
        format!("\\http POST /increment 1\nDO $$ BEGIN ASSERT (SELECT body FROM response) || probe('label') = '{expected}'; END $$;").into()
    };
    let directory = package(
        &[&probe_files("1.0.0")[..], &[("tests/a.sql", test("2it")), ("tests/b.sql", test("1it''s"))]].concat(),
    );
    let output =
        cairn(&server, directory.path(), &["plugin", "test", "--set", "main.label=it's"]).expect_err("one test fails");
    assert!(output.contains("a.sql: FAILED: line 2") && output.contains("b.sql: ok"), "{output}");

    let new = |name| cairn(&server, directory.path(), &["plugin", "new", name, "--lang", "rust"]);
    assert!(new("weather_cache").is_ok_and(|text| text.contains("weather_service")));
    assert!(new("weather_cache").is_err() && new("Bad-Name").is_err());
    for source in std::fs::read_dir("../plugin/api/src").expect("the SDK").flatten() {
        assert!(directory.path().join("weather_cache/sdk/src").join(source.file_name()).exists(), "{source:?}");
    }
}
