//! The workbench as a program, with sound engines and with engines that have a planted bug.

use std::collections::BTreeSet;
use std::process::{Command, ExitCode};
use std::sync::Arc;

use cairn_bench_suite::run::Run;
use cairn_engine_api::{
    Capabilities, Cursor, Direction, Engine, EngineError, EngineStats, KeyRange, Op, Persisted, SpaceId, SpaceOptions,
    Stamp, Timestamp,
};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use cairn_workbench::EngineSpec;
use tempfile::TempDir;

/// memtx with the bug that its option `bug` names.
#[derive(Debug)]
struct Faulty {
    inner: Memtx,
    bug: String,
}

impl Engine for Faulty {
    fn validate(&self, options: &SpaceOptions) -> Result<(), EngineError> {
        self.inner.validate(options)
    }

    fn apply(&self, ops: &[Op<'_>], stamp: Stamp) -> Result<(), EngineError> {
        match (self.bug.as_str(), stamp.index.0) {
            ("lost write", 50) => return Ok(()),
            ("panic", 50) => panic!("planted panic"),
            ("background panic", 50) => drop(std::thread::spawn(|| panic!("planted panic")).join()),
            ("exit", 50) => std::process::exit(7),
            ("hang", 50) => std::thread::sleep(std::time::Duration::from_secs(600)),
            ("early collection", _) => return self.inner.apply(ops, Stamp { watermark: stamp.at, ..stamp }),
            _ => {}
        }
        self.inner.apply(ops, stamp)
    }

    fn get(&self, space: SpaceId, key: &[u8], at: Timestamp, out: &mut Vec<u8>) -> Result<bool, EngineError> {
        match self.bug.as_str() {
            "no snapshots" => self.inner.get(space, key, Timestamp::MAX, out),
            "other threads" if std::thread::current().name().is_none() => Ok(false),
            _ => self.inner.get(space, key, at, out),
        }
    }

    fn scan<'a>(
        &'a self,
        space: SpaceId,
        range: KeyRange<'_>,
        at: Timestamp,
        direction: Direction,
    ) -> Result<Box<dyn Cursor + 'a>, EngineError> {
        self.inner.scan(space, range, if self.bug == "no snapshots" { Timestamp::MAX } else { at }, direction)
    }

    fn persisted(&self) -> Persisted {
        self.inner.persisted()
    }

    fn checkpoint(&self, upto: Persisted, progress: &dyn Fn(u64)) -> Result<Persisted, EngineError> {
        self.inner.checkpoint(upto, progress)
    }

    fn collect(&self, watermark: Timestamp) -> Result<bool, EngineError> {
        self.inner.collect(watermark)
    }

    fn stats(&self, space: Option<SpaceId>) -> EngineStats {
        self.inner.stats(space)
    }

    fn capabilities(&self) -> Capabilities<'_> {
        Capabilities::default()
    }
}

#[test]
#[ignore = "a child process of other tests"]
fn program() -> ExitCode {
    let Ok(arguments) = std::env::var("WORKBENCH_ARGUMENTS") else { return ExitCode::SUCCESS };
    let faulty = EngineSpec::new("faulty", MEMTX_CODE, |_, settings| {
        let inner = Memtx::open(MemtxConfig::default(), None, &|_, _| {})?;
        Ok(Arc::new(Faulty { inner, bug: settings.option("bug")?.unwrap_or_default() }))
    });
    cairn_workbench::main(vec![faulty], arguments.split(' ').map(Into::into))
}

/// The files and the error message of a finished command.
struct Finished {
    directory: TempDir,
    error: Option<String>,
}

impl Finished {
    fn results(&self, name: &str) -> Run {
        let run = Run::load(&self.directory.path().join(format!("{name}.json")));
        run.unwrap_or_else(|error| panic!("{error}: {:?}", self.error))
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.directory.path().join(file)).expect(file)
    }
}

fn workbench(arguments: &str, file: &str) -> Finished {
    let directory = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(directory.path().join("test.toml"), file).expect("the directory is writable");
    let output = Command::new(std::env::current_exe().expect("the test's path"))
        .args(["--exact", "program", "--ignored", "--nocapture"])
        .env("WORKBENCH_ARGUMENTS", format!("workbench {arguments} --output ."))
        .current_dir(&directory)
        .output()
        .expect("the program starts");
    let stderr = String::from_utf8_lossy(&output.stderr);
    let error = stderr.lines().find_map(|line| line.strip_prefix("error: ")).map(str::to_owned);
    assert_eq!(output.status.success(), error.is_none(), "{stderr}");
    Finished { directory, error }
}

fn run_small(file: &str) -> Finished {
    workbench("run test.toml", &format!("rows = 150\noperations = 200\nrounds = 1\n{file}"))
}

/// Returns the median of a metric for each case, and within a case for each subject.
fn medians(run: &Run, metric: &str) -> Vec<f64> {
    run.series.iter().filter(|series| series.metric.name == metric).map(|series| series.median()).collect()
}

#[test]
fn every_engine_runs_every_workload() {
    let finished =
        run_small("workload = ['A', 'B', 'C', 'D', 'E', 'F']\nreaders = 1\nsnapshot_age = 3\ncache_bytes = '1M'");
    assert_eq!(finished.error, None);
    let run = finished.results("test");
    for metric in ["operations/s", "read p99 us", "readers' p99 us", "read amplification", "memory MiB"] {
        assert_eq!(medians(&run, metric).len(), 6 * 5, "{metric}");
    }
    assert_eq!(medians(&run, "write amplification").len(), 5 * 5, "C does not write");
    assert!(medians(&run, "read amplification")[2 * 5] < 0.01, "memtx reads no file in C");
    let has_note = |engine| run.notes.contains(&format!("{engine}: cache_bytes has no effect on this engine"));
    assert_eq!(["memtx", "vinyl", "redb"].map(has_note), [true, false, false]);
    let json: serde_json::Value = serde_json::from_str(&finished.read("test.json")).expect("JSON");
    assert!(json["timelines"][29]["rounds"][0][19]["metrics"]["operations/s"].is_number());
    let html = finished.read("test.html");
    assert!(html.contains("Over time: workload=F") && !html.contains("NaN"));
}

#[test]
fn a_faulty_engine_gets_an_error_and_no_figure() {
    for (bug, parameters, cause) in [
        ("lost write", "workload = ['C', 'insert']", "wrong answer: the final scan"),
        ("no snapshots", "snapshot_age = 5", "wrong answer: get"),
        ("no snapshots", "snapshot_age = 5\nworkload = 'E'", "wrong answer: scan"),
        ("early collection", "snapshot_age = 50", "wrong answer: get"),
        ("other threads", "readers = 1", "returned no row"),
        ("panic", "readers = 1", "planted panic"),
        ("background panic", "", "planted panic"),
        ("exit", "", "exit status: 7"),
    ] {
        let finished =
            run_small(&format!("engines = ['faulty', 'memtx']\n{parameters}\noptions.faulty.bug = ['none', '{bug}']"));
        let (run, error) = (finished.results("test"), finished.error.expect(bug));
        assert!(error.contains(cause) && error.contains(bug) && run.notes.contains(&error), "{bug}: {error}");
        let measured: BTreeSet<&str> = run.series.iter().map(|series| series.subject.as_str()).collect();
        assert_eq!(measured, ["memtx"].into(), "{bug}");
    }
}

#[test]
fn an_engine_that_hangs_is_stopped() {
    let error = run_small("engines = 'faulty'\ntimeout = 1\noptions.faulty.bug = 'hang'").error.expect("an error");
    assert!(error.contains("timeout of 1 s"), "{error}");
}

#[test]
fn the_reported_seed_repeats_a_failure() {
    let file =
        "engines = 'faulty'\nrows = 150\noperations = 200\nsnapshot_age = 5\noptions.faulty.bug = 'no snapshots'";
    let first = workbench("run test.toml", &format!("seed = 7\n{file}")).error.expect("an error");
    assert!(first.contains("--seed 7:"), "{first}");
    assert_eq!(workbench("run test.toml --seed 7", file).error, Some(first));
}

#[test]
fn invalid_input_is_refused_before_any_sample() {
    for (file, cause) in [
        ("sekw = 0", "test.toml: unknown key \"sekw\""),
        ("options.memtx.filter = 'bloom'", "engine memtx: unknown option \"filter\""),
        ("options.vinyl.compaction = ['level', 'fifo']", "must be one of level, universal"),
    ] {
        let Finished { directory, error } = run_small(file);
        assert!(error.as_ref().is_some_and(|error| error.contains(cause)), "{error:?}");
        assert!(!directory.path().join("test.json").exists());
    }
}

#[test]
fn vinyl_and_the_kernel_agree_on_write_amplification() {
    let file = "engines = 'vinyl'\nworkload = 'update'\nrows = 1000\noperations = 3000\nvalue_bytes = '2K'\nrounds = 1\n\
                [options.vinyl]\nwrite_buffer_bytes = '1M'\ncompression = 'none'\nblob_bytes_min = ['1K', '1G']";
    let run = workbench("run test.toml", &format!("skew = 0\n{file}")).results("test");
    let (kernel, engine) = (medians(&run, "write amplification"), medians(&run, "write amplification, engine"));
    assert!((0..2).all(|n| (engine[n] / kernel[n] - 1.0).abs() < 0.1), "{engine:?} against {kernel:?}");
    assert!(kernel[1] > 1.0, "compactions have run: {kernel:?}");
}

#[test]
fn papers_are_plotted_and_their_mechanisms_have_an_effect() {
    let paper = |name: &str, metric: &str| {
        let finished = workbench(&format!("paper {name} --quick"), "");
        assert_eq!(finished.error, None);
        assert!(finished.read(&format!("{name}.svg")).contains(metric));
        medians(&finished.results(name), metric)
    };
    assert!((8.0..8.5).contains(&paper("art", "inner node bytes per key")[0]));
    let bytes = paper("hybrid-indexes", "bytes per entry");
    assert!(bytes[0] < 0.7 * bytes[1], "{bytes:?}");
    let syncs = paper("group-commit", "syncs per commit");
    assert!(syncs[0] < 0.5 && syncs[1] > 0.9, "{syncs:?}");
    assert_eq!(paper("lsm-compaction", "write amplification").len(), 2);
    // Each subject has three reads: without an index, with one, and a count that no update changes.
    let failures = paper("hyper-serializable-mvcc", "failures per 100 transactions");
    let [ranges, filters, replay] = [0, 3, 6].map(|first| &failures[first..first + 3]);
    assert!(filters[0] < ranges[0] / 2.0 && replay[0] > 0.0, "{failures:?}");
    assert!(filters[2] > 0.0 && replay[2] == 0.0, "{failures:?}");
}
