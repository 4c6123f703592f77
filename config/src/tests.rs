use super::*;

fn assignment(key: &str, value: &str) -> Assignment {
    Assignment { key: key.to_owned(), value: value.to_owned(), source: "the test".to_owned() }
}

fn configured(assignments: &[(&str, &str)]) -> Result<Config, ConfigError> {
    let list = assignments.iter().map(|(key, value)| assignment(key, value)).collect();
    Config::from_sources(None, std::iter::empty(), list, &check)
}

fn check(name: &str, _: &str) -> Result<(), String> {
    if name == "lock_timeout" { Ok(()) } else { Err("unknown to this test".to_owned()) }
}

#[test]
fn the_default_file_is_the_default_configuration() {
    let assignments = yaml::parse(&default_yaml(), "the default file").unwrap();
    assert_eq!(assignments.len(), KEYS.iter().filter(|key| !key.hidden).count());
    let config = Config::from_sources(None, std::iter::empty(), assignments, &check).unwrap();
    assert_eq!(config, Config::defaults());
}

#[test]
fn an_unknown_key_suggests_the_closest_one() {
    let error = configured(&[("instance.pg.lisen", "x")]).unwrap_err().to_string();
    assert!(error.contains("did you mean \"instance.pg.listen\"?"), "{error}");
}

#[test]
fn a_replication_factor_or_peers_select_a_cluster() {
    let alone = configured(&[("cluster.default_replication_factor", "1"), ("instance.peer", "")]).unwrap();
    assert!(!alone.wants_cluster());
    let joiner = configured(&[("instance.peer", "[a:1, b:2]"), ("instance.failure_domain", "{dc: x}")]).unwrap();
    assert_eq!((joiner.wants_cluster(), joiner.peers), (true, vec!["a:1".to_owned(), "b:2".to_owned()]));
    assert_eq!(joiner.failure_domain, [("dc".to_owned(), "x".to_owned())]);
    let factor = ("cluster.default_replication_factor", "3");
    let wrong = [
        (vec![("instance.peer", "a")], "address:port"),
        (vec![("instance.cores", "two")], "not a whole number"),
        (vec![factor, ("instance.memory", "true")], "needs a disk"),
        (vec![factor, ("instance.durability", "os")], "must be sync"),
    ];
    for (values, reason) in wrong {
        let error = configured(&values).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn tiers_are_written_as_picodata_writes_them() {
    let file =
        "cluster: {tier: {default: {replication_factor: 3}, hot: {bucket_count: 3000, can_vote: true}, cold: {}}}";
    let assignments = yaml::parse(file, "a file").unwrap();
    let config = Config::from_sources(None, std::iter::empty(), assignments, &check).unwrap();
    assert_eq!((config.replication_factor, config.wants_cluster()), (3, true));
    assert_eq!(config.other_tiers().collect::<Vec<_>>(), [("hot", 3), ("cold", 3)]);
    let rowless = ("cluster.tier", "{compute: {bucket_count: 0}, witness: {bucket_count: 0, can_vote: true}}");
    let votes = |tier| configured(&[rowless, ("instance.tier", tier), ("instance.peer", "a:1")]).unwrap().is_arbiter();
    assert_eq!((votes("witness"), votes("compute")), (true, false));
    assert_eq!(configured(&[rowless]).unwrap().other_tiers().collect::<Vec<_>>(), [("compute", 1)]);
    let line = configured(&[("cluster.tier", "{hot: {replication_factor: 2}}"), ("instance.tier", "hot")]).unwrap();
    assert_eq!((line.replication_factor, line.other_tiers().count()), (2, 0));
    let wrong = [
        (vec![("cluster.tier.hot.replication_factor", "0")], "must be from 1 to 9"),
        (vec![("cluster.tier.hot.bucket_count", "5")], "must be 3000, 6000"),
        (vec![("cluster.tier.hot.can_vote", "perhaps")], "must be true or false"),
        (vec![("cluster.tier.hot.weight", "5")], "a tier has replication_factor"),
        (vec![("cluster.tier.h t", "")], "letters, digits"),
        (vec![("cluster.tier.hot", ""), ("cluster.tiers", "hot/1=127.0.0.1:3311")], "in cluster.tiers"),
    ];
    for (values, reason) in wrong {
        let error = configured(&values).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn later_sources_win() {
    let environment = [("CAIRN_PG_LISTEN".to_owned(), "127.0.0.1:1".to_owned())];
    let config = Config::from_sources(None, environment.clone().into_iter(), vec![], &check).unwrap();
    assert_eq!(config.pg_listen.port(), 1);
    let line = vec![assignment("instance.pg.listen", "127.0.0.1:2")];
    assert_eq!(Config::from_sources(None, environment.into_iter(), line, &check).unwrap().pg_listen.port(), 2);
}

#[test]
fn an_unknown_environment_variable_is_refused() {
    let environment = [("CAIRN_PG_LISTN".to_owned(), "x".to_owned())];
    let error = Config::from_sources(None, environment.into_iter(), vec![], &check).unwrap_err().to_string();
    assert!(error.contains("CAIRN_PG_LISTEN"), "{error}");
}

#[test]
fn nested_keys_lists_and_odd_shapes() {
    let text = "instance:\n  pg:\n    listen: 127.0.0.1:9\n    socket_dirs: [/a, /b]\nsettings:\n  lock_timeout: 5s\n";
    let assignments = yaml::parse(text, "f").unwrap();
    let config = Config::from_sources(None, std::iter::empty(), assignments, &check).unwrap();
    assert_eq!(config.pg_listen.port(), 9);
    assert_eq!(config.pg_socket_dirs, [PathBuf::from("/a"), PathBuf::from("/b")]);
    assert_eq!(config.settings, [("lock_timeout".to_owned(), "5s".to_owned())]);
    for nothing in ["", "{}", "# only words\n", "---\n"] {
        assert!(yaml::parse(nothing, "f").unwrap().is_empty(), "{nothing:?}");
    }
    for odd in ["- a\n", "a: !tag x\n", "[", "1: 2\n"] {
        assert!(yaml::parse(odd, "f").is_err(), "{odd:?}");
    }
}

#[test]
fn scram_needs_a_password() {
    assert!(configured(&[("instance.pg.auth", "scram-sha-256")]).is_err());
    assert!(configured(&[("instance.pg.auth", "scram-sha-256"), ("instance.pg.password", "x")]).is_ok());
}

#[test]
fn file_access_is_off_for_remote_clients_without_a_password() {
    let opens = |assignments: &[(&str, &str)]| configured(assignments).unwrap().opens_files();
    let remote = ("instance.pg.listen", "0.0.0.0:1");
    let password = [("instance.pg.auth", "scram-sha-256"), ("instance.pg.password", "x")];
    assert!(opens(&[]));
    assert!(!opens(&[remote]));
    assert!(!opens(&[("instance.pg.read_listen", "0.0.0.0:1")]));
    assert!(opens(&[remote, password[0], password[1]]));
    assert!(opens(&[remote, ("instance.pg.files", "on")]));
    assert!(!opens(&[("instance.pg.files", "off")]));
}

#[test]
fn sql_settings_use_the_callers_check() {
    let error = configured(&[("settings.no_such_setting", "1")]).unwrap_err().to_string();
    assert_eq!(error, "bad value \"1\" for settings.no_such_setting in the test: unknown to this test");
}

#[test]
fn yaml_scalars_keep_their_spelling_where_a_key_takes_text() {
    let read = |text: &str| Config::from_sources(None, std::iter::empty(), yaml::parse(text, "f").unwrap(), &check);
    for password in ["1.50", "1e3", "0x1F", "0o17", "+1", "True", "FALSE", ".INF", "1.", "-0", "007"] {
        let config = read(&format!("instance:\n  pg: {{user: &same {password}, password: *same}}")).unwrap();
        assert_eq!((config.pg_user.as_str(), config.pg_password.as_deref()), (password, Some(password)));
    }
    let config = read("{instance: {cores: 0x10, memory: True}, cluster: {tier: {default: {can_vote: TRUE}}}}").unwrap();
    assert_eq!((config.cores, config.memory), (16, true));
    assert!(yaml::parse("instance.pg.password: [a, b]", "f").unwrap_err().contains("in quotes"));
}

#[test]
fn service_variables_of_kubernetes_are_ignored() {
    let accepts = |name: &str, value: &str| {
        Config::from_sources(None, [(name.to_owned(), value.to_owned())].into_iter(), vec![], &check).is_ok()
            && !crate::is_unknown_variable(name, value)
    };
    for service in ["CAIRN", "CAIRN_PG", "CAIRN_PEER", "CAIRN_0"] {
        for suffix in ["SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_SQL", "PORT_4327_TCP", "PORT_53_UDP_PROTO"] {
            assert!(accepts(&format!("{service}_{suffix}"), "x"), "{service}_{suffix}");
        }
        assert!(accepts(&format!("{service}_PORT"), "tcp://10.0.0.1:4327"));
        assert!(!accepts(&format!("{service}_PORT"), "4327"), "a mistaken key");
    }
}

#[test]
fn new_and_released_names_set_the_same_value() {
    let from_variable = |name: &str, value: &str| {
        Config::from_sources(None, [(name.to_owned(), value.to_owned())].into_iter(), vec![], &check).unwrap()
    };
    for key in ["instance.analytics.column_cache", "instance.analytics.copies"] {
        assert_eq!(configured(&[(key, "5M")]).unwrap().analytics_copies, 5 << 20, "{key}");
    }
    for name in ["CAIRN_ANALYTICS_COLUMN_CACHE", "CAIRN_ANALYTICS_COPIES"] {
        assert_eq!(from_variable(name, "5M").analytics_copies, 5 << 20, "{name}");
    }
    for key in ["instance.pg.io_offload", "instance.pg.carriers"] {
        assert_eq!(configured(&[(key, "off")]).unwrap().pg_carriers, Some(false), "{key}");
    }
    for name in ["CAIRN_PG_IO_OFFLOAD", "CAIRN_PG_CARRIERS"] {
        assert_eq!(from_variable(name, "on").pg_carriers, Some(true), "{name}");
    }
    assert_eq!(crate::COPIES_MAX, crate::REPLICATION_FACTOR_MAX);
}
