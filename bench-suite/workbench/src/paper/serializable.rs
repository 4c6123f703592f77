//! Serialization failures against contention: Cairn's three ways to validate, beside PostgreSQL's SSI.
//!
//! One thread interleaves the sessions, and each session writes only its own rows, so no statement waits. The counts
//! therefore depend on the seed, and not on the machine's speed.

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use cairn_bench_suite::run::{Metric, Run, Subject};
use cairn_bench_suite::server::prepared::{Connection, End};
use cairn_bench_suite::server::{SqlServer, query, subjects};

use crate::{Error, report};

pub(super) const PLOTTED: &[&str] = &["failures per 100 transactions"];

const SESSIONS: u64 = 8;
/// Each project has one task for each session.
const PROJECTS: u64 = 256;

/// The names and session options of Cairn's subjects.
const VALIDATIONS: &[(&str, &str)] = &[
    ("ranges", "-c cairn.validate_filters=off -c cairn.replay_transactions=off"),
    ("filters", "-c cairn.replay_transactions=off"),
    ("filters and replay", ""),
];

/// What a transaction reads about a project, before it updates its own task there.
struct Read {
    name: &'static str,
    text: &'static str,
    is_indexed: bool,
}

const POINTS: &str = "SELECT points FROM task WHERE project = $1 ORDER BY id";
const READS: [Read; 3] = [
    Read { name: "rows", text: POINTS, is_indexed: false },
    Read { name: "indexed rows", text: POINTS, is_indexed: true },
    Read {
        name: "indexed count",
        text: "SELECT count(*) FROM task WHERE project = $1 AND points >= 0",
        is_indexed: true,
    },
];

pub(super) fn measure(run: &mut Run, quick: bool) -> Result<(), Error> {
    let (contention, rounds, transactions): (&[u64], _, _) =
        if quick { (&[16], 1, 60) } else { (&[256, 64, 16, 4, 1], 3, 500) };
    let directory = report::temporary_directory()?;
    let servers = subjects::start(&["memtx", "postgres-serializable"].map(str::to_owned), run, directory.path())?;
    for (server, described) in servers.iter().zip(std::mem::take(&mut run.subjects)) {
        for (name, settings) in if described.peer { &[("PostgreSQL's SSI", "")] } else { VALIDATIONS } {
            run.subjects.push(Subject { name: (*name).to_owned(), ..described.clone() });
            let options = format!("{} -c synchronous_commit=off {settings}", server.session_options());
            for (read, &busy) in READS.iter().flat_map(|read| contention.iter().map(move |busy| (read, busy))) {
                let case = [("read".to_owned(), read.name.to_owned()), ("busy projects".to_owned(), busy.to_string())];
                let sample = Sample { server: server.server.as_ref(), options: &options, read, busy, transactions };
                for round in 0..rounds {
                    let failures = sample.count_failures(run.seed.wrapping_add(round))?;
                    run.add(&case, name, &Metric::lower(PLOTTED[0]), 100.0 * failures as f64 / transactions as f64);
                }
            }
        }
    }
    Ok(())
}

struct Sample<'a> {
    server: &'a dyn SqlServer,
    options: &'a str,
    read: &'a Read,
    /// The number of projects that the transactions choose from. Fewer give more contention.
    busy: u64,
    transactions: u64,
}

/// The name of a prepared statement, and its parameter.
type Step = (&'static str, Option<u64>);

impl Sample<'_> {
    /// Returns the number of transactions that fail with 40001. None is retried.
    fn count_failures(&self, seed: u64) -> Result<u64, Error> {
        self.load()?;
        let mut sessions =
            (0..SESSIONS).map(|_| Ok((self.connect()?, Vec::new()))).collect::<Result<Vec<_>, Error>>()?;
        let (mut random, mut begun, mut failures) = (SimRng::new(seed), 0, 0);
        while begun < self.transactions || sessions.iter().any(|(_, steps)| !steps.is_empty()) {
            let number = random.below(SESSIONS);
            let (connection, steps) = &mut sessions[number as usize];
            if steps.is_empty() && begun < self.transactions {
                *steps = self.transaction(number, &mut random);
                begun += 1;
            }
            let Some((name, parameter)) = steps.pop() else { continue };
            let parameter = parameter.map(|it| it.to_string());
            if connection.execute(name, parameter.as_deref().as_slice())? == End::Conflict {
                failures += 1;
                steps.clear();
                connection.execute("rollback", &[])?;
            }
        }
        let (commits, points) = (self.transactions - failures, query(self.server, "SELECT sum(points) FROM task")?);
        match points == commits.to_string() {
            true => Ok(failures),
            false => Err(Error::Failed(format!("with seed {seed}, {commits} commits have added {points} points"))),
        }
    }

    fn load(&self) -> Result<(), Error> {
        let last = PROJECTS * SESSIONS - 1;
        let index = if self.read.is_indexed { "CREATE INDEX ON task (project);" } else { "" };
        let statements = format!(
            "DROP TABLE IF EXISTS task;
             CREATE TABLE task (id int PRIMARY KEY, project int NOT NULL, points int NOT NULL);
             INSERT INTO task SELECT g, g / {SESSIONS}, 0 FROM generate_series(0, {last}) g; {index} ANALYZE task"
        );
        Ok(query(self.server, &statements).map(drop)?)
    }

    fn connect(&self) -> Result<Connection, Error> {
        let mut connection = Connection::open(self.server.port(), self.options)?;
        connection.prepare("read", self.read.text)?;
        connection.prepare("update", "UPDATE task SET points = points + 1 WHERE id = $1")?;
        for name in ["begin", "commit", "rollback"] {
            connection.prepare(name, name)?;
        }
        Ok(connection)
    }

    /// Returns the steps of a new transaction, the last one first.
    fn transaction(&self, session: u64, random: &mut SimRng) -> Vec<Step> {
        // The busy projects lie far apart, because PostgreSQL locks index pages.
        let project = random.below(self.busy) * (PROJECTS / self.busy);
        vec![("commit", None), ("update", Some(project * SESSIONS + session)), ("read", Some(project)), ("begin", None)]
    }
}
