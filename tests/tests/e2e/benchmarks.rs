//! The application, query and sharding benchmarks of bench-suite work at a tiny scale. Times are not checked.

use std::path::Path;

use cairn_bench_suite::hook::Hook;
use cairn_bench_suite::machine::Machine;
use cairn_bench_suite::run::{self, Metric, Run};
use cairn_bench_suite::scenario::scale;
use cairn_bench_suite::{BenchError, app, everyday, queries, report, stats};
use cairn_tests::Server;

fn measured(work: impl FnOnce(&Hook, &mut Run, &Path) -> Result<(), BenchError>) -> Run {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut run = Run::begin("test", 1, "", Machine::describe(directory.path()));
    work(&Hook::new(None), &mut run, directory.path()).expect("the benchmark runs");
    assert_eq!(run.notes, [""; 0]);
    run
}

fn samples(run: &Run, metric: &str) -> Vec<f64> {
    run.series.iter().filter(|series| series.metric.name == metric).flat_map(|series| series.samples.clone()).collect()
}

fn app_options(statements: &[&str]) -> app::Options {
    app::Options {
        scale: 0.001,
        statements: statements.iter().map(ToString::to_string).collect(),
        subjects: vec!["memtx".to_owned(), "vinyl".to_owned()],
        rounds: 1,
        executions: 2,
        millis: 100,
        seconds: 60,
        seed: 1,
    }
}

#[test]
fn the_engines_agree_on_the_skewed_applications() {
    for script in [app::script::FORUM, app::script::PARCELS] {
        let run =
            measured(|hook, run, directory| app::script::measure(script, &app_options(&[]), hook, run, directory));
        let steps = script.lines().filter(|line| line.starts_with("-- ") && !["-- setup", "-- memory"].contains(line));
        assert_eq!(samples(&run, "wrong answers"), vec![0.0; 2 * steps.count()]);
        assert_eq!(samples(&run, "MiB").len(), 2);
    }
}

#[test]
fn app_compares_the_engines() {
    let options = app_options(&["five tables", "take a job"]);
    let run = measured(|hook, run, directory| app::measure(&options, hook, run, directory));
    assert_eq!((samples(&run, "ms").len(), samples(&run, "wrong answers")), (6, vec![0.0; 6]));
}

#[test]
fn every_app_statement_runs() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for statement in app::schema(100) {
        client.ok(&statement);
    }
    for (name, text) in app::statements() {
        let answer = client.query(&app::with_values(text, 100, 42));
        assert!(answer.is_ok(), "{name}: {}", answer.err().map(|failure| failure.to_string()).unwrap_or_default());
    }
}

#[test]
fn every_everyday_query_runs() {
    let asked = queries::Options { queries: Vec::new(), subjects: vec!["memtx".to_owned()], rounds: 1, seconds: 60 };
    let options = everyday::Options { scale: 0.001, asked };
    let run = measured(|hook, run, directory| everyday::measure(&options, hook, run, directory));
    assert_eq!(samples(&run, "ms").len(), everyday::benchmark().queries.len());
}

fn transfers() -> scale::Workload {
    let protocol = "prepared".to_owned();
    scale::Workload {
        crossing: vec![50],
        seconds: 1,
        transactions: Some(50),
        clients: 4,
        protocol,
        ledger: true,
        routine: false,
    }
}

fn cells(table: &str) -> Vec<Vec<&str>> {
    table.lines().skip(2).map(|line| line.split_terminator('|').skip(1).map(str::trim).collect()).collect()
}

fn is_number(cell: &&str) -> bool {
    cell.parse().is_ok_and(f64::is_finite)
}

#[test]
fn scale_compares_shards_with_a_plain_node() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (layout, settings) = (scale::Layout::Cores, vec!["instance.wal.segment_bytes=4M".to_owned()]);
    let options = scale::Options {
        cairn: None,
        shards: vec![2],
        layout,
        rounds: 1,
        load_all: false,
        settings,
        workload: transfers(),
    };
    let table = scale::measure(&options, directory.path()).expect("the benchmark runs and the balances add up");
    let rows = cells(&table);
    let labels: Vec<_> = rows.iter().map(|row| (row[0], row[1])).collect();
    let expected = [("1", "plain node"), ("2", "separate databases"), ("2", "50 % crossing"), ("2", "random shard")];
    assert_eq!(labels, expected, "{table}");
    assert_eq!((rows[0][2], rows[0][5]), ("1.00", "1.00"), "{table}");
    assert!(rows.iter().all(|row| row.last() == Some(&"0")), "one round has no spread: {table}");
    assert!(rows.iter().all(|row| row[2..7].iter().all(is_number)), "{table}");
    assert!(rows[2..].iter().all(|row| row[7..].iter().all(is_number)), "{table}");
}

#[test]
fn scale_with_clients_on_all_shards_compares_them_with_separate_databases() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (layout, settings) = (scale::Layout::Cores, vec!["instance.wal.segment_bytes=4M".to_owned()]);
    let options = scale::Options {
        cairn: None,
        shards: vec![2],
        layout,
        rounds: 1,
        load_all: true,
        settings,
        workload: scale::Workload { ledger: false, routine: true, ..transfers() },
    };
    let table = scale::measure(&options, directory.path()).expect("the benchmark runs and the balances add up");
    let rows = cells(&table);
    assert_eq!((rows.len(), rows[1][1], rows[1][2]), (4, "separate databases", "2.00"), "{table}");
}

#[test]
fn scale_cluster_measures_running_instances_and_leaves_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (cluster, single) = (cairn_tests::Cluster::with_coordinators(1, 2), Server::start(&[]));
    let address = |server: &Server| format!("127.0.0.1:{}", server.port());
    let mut options = scale::cluster::Options {
        cluster: address(&cluster.instances[0]),
        tier: "hot".to_owned(),
        single: Some(address(&single)),
        user: "postgres".to_owned(),
        database: "postgres".to_owned(),
        workload: transfers(),
    };
    let table = scale::cluster::measure(&options, directory.path()).expect("the benchmark runs");
    let labels: Vec<_> = cells(&table).iter().map(|row| (row[0], row[1], row[2..].iter().all(is_number))).collect();
    assert_eq!(labels, [("single", "", true), ("2", "50 % crossing", true), ("2", "random shard", true)], "{table}");
    assert_eq!(cluster.connect(0).ok("select to_regnamespace('cairn_scale') is null").value(), "t");

    single.connect().ok("create schema cairn_scale; create table cairn_scale.kept ()");
    assert!(scale::cluster::measure(&options, directory.path()).is_err());
    single.connect().ok("select from cairn_scale.kept");
    options.tier = "missing".to_owned();
    assert!(scale::cluster::measure(&options, directory.path()).is_err_and(|error| error.to_string().contains("tier")));
}

#[test]
fn the_summary_has_the_geometric_mean_and_counts_missing_cases() {
    let mut run = Run::begin("test", 1, "", Machine::describe(Path::new(".")));
    let subject = |name: &str, peer| run::Subject { name: name.to_owned(), version: String::new(), peer };
    run.subjects = vec![subject("ours", false), subject("peer", true)];
    let figures = [("a", "ours", 1.0), ("a", "peer", 2.0), ("b", "ours", 8.0), ("b", "peer", 1.0), ("c", "peer", 1.0)];
    for (query, subject, ms) in figures {
        run.add(&[("query".to_owned(), query.to_owned())], subject, &Metric::lower("ms"), ms);
    }
    let expected = "ours / peer, median ms of 2 of 3 cases: geometric mean 2.00, worst 8.00 (query=b)";
    assert_eq!(report::summary(&run, "ms", "median", stats::median), [expected]);
}
