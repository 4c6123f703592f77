//! The programs of `docs/user/retries.md`, which `scripts/build-driver-examples` extracts and builds.

use std::path::PathBuf;
use std::process::Command;

use cairn_tests::Server;

/// Each attempt to commit takes the next SQLSTATE of `failure`, until there is none.
const SCHEMA: &str = "
    create table account (id int primary key, balance int not null);
    create table failure (states text[]);
    create sequence attempt;
    create function fail() returns trigger language plpgsql as $$
    declare
        number int := nextval('attempt');
        state text := (select states[number] from failure);
    begin
        if state is not null then raise 'planned failure' using errcode = state; end if;
        return null;
    end $$;
    create constraint trigger fail after update on account initially deferred for each row execute function fail()";

#[test]
#[ignore = "make test-drivers"]
fn only_conflicts_are_retried_and_only_ten_times() {
    let directory = PathBuf::from(std::env::var_os("CAIRN_DRIVER_EXAMPLES").expect("run `make test-drivers`"));
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok(SCHEMA);
    let cases = [
        ("'{40001,40P01}'", true, "70,3"),
        ("'{40003}'", false, "100,1"),
        ("array_fill(40001, '{11}')", false, "100,10"),
    ];
    for language in ["python", "java", "go", "node", "rust"] {
        for (states, succeeds, outcome) in cases {
            client.ok(&format!(
                "truncate account, failure; alter sequence attempt restart;
                 insert into account values (1, 100); insert into failure values ({states}::text[])"
            ));
            let url = format!("postgresql://127.0.0.1:{}/postgres?user=postgres", server.port());
            let output = Command::new(directory.join(language).join("retry")).arg(url).output().expect("it starts");
            assert_eq!(output.status.success(), succeeds, "{language}, {states}: {output:?}");
            let found = client.ok("select balance, nextval('attempt') - 1 from account");
            assert_eq!(found.text(), outcome, "{language}, {states}: {output:?}");
        }
    }
}
