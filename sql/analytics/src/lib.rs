//! # cairn-sql-analytics: large queries on their own threads
//!
//! The back end for every SELECT that is no bounded index access: joins, aggregation, windows, set operations, subqueries.
//! It is the only crate that knows DataFusion, and it uses it as a box of operators and rewrite rules, never as a
//! database: parsing, names, types, functions, catalog, transactions and parameters are Cairn's.
//!
//! ```text
//!  typed tree --lower--> DataFusion's logical plan --its rules--> --its planner--> physical plan --> rows
//!                |             |                                                       |
//!                |             |  columns with names that occur once                   |  leaves: the transaction's
//!                |             |  expressions: eval(columns), one call of ours each    |  snapshot and own writes
//!                |             '  aggregates: our states                               '
//!                '-- join order, correlated subqueries, grouping sets, LIMIT per tuple, ...
//! ```
//!
//! **Promises**
//! - *PostgreSQL's semantics.* Every operator, cast, function and aggregate is the kernel that the short executor calls, or a loop over arrays
//!   that gives the same (`columns`); CASE, COALESCE, AND and OR stay as lazy as they are there. What DataFusion does by
//!   itself (hash join, grouping, sorting) it does on values whose bytes are equal and ordered as PostgreSQL says (`sortable`).
//! - *Errors unchanged.* A kernel's error comes out as it went in; DataFusion's own become 53200, 57014, 0A000 or XX000.
//! - *Wrong answers are worse than refusals.* What cannot be planned is 0A000 and says what it is.
//! - *Never in the way.* Own threads, a limit of memory for each query and one for all (`budget`), a limit of queries at a time, rest while short statements need all processors (`pace`); dropping [`Rows`] stops a query.
//!
//! - *On all processors.* Several threads share a query over a large table, from reading to groups (`threads`); one over small tables has one.
//!
//! **Deliberately missing, so far**: single groups and single partitions of windows larger than memory, index lookups driven by a join's other side, numbers of
//! different values. One thread makes the table of a join's smaller side, and computes windows and
//! aggregates whose states cannot be merged (`count(DISTINCT x)`, `array_agg`, sums of floats).

mod aggregate;
mod append;
mod around;
mod budget;
mod cached;
mod clustered;
mod columns;
mod context;
mod copy;
mod decimal;
mod detached;
mod error;
mod eval;
mod exchange;
mod explain;
mod explain_run;
mod function;
mod gather;
mod kept;
mod leaf;
mod lower;
mod measure;
mod memory;
mod opaque;
mod outer;
mod pace;
mod pool;
mod progress;
mod project_set;
mod push_down;
mod run;
mod series;
mod sides;
mod slices;
mod sortable;
mod sorted;
mod spool;
mod threads;
mod transform;
mod value;
mod window;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Instant;

use cairn_sql_binder::tree::Query;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::functions::Facts;
use cairn_sql_types::kernel::{EvalSettings, Host};
use cairn_sql_types::{Datum, SqlError, SqlState, Type};
use cairn_txn::SnapshotView;
use tokio::sync::{Semaphore, mpsc, oneshot};

use budget::Budget;
use cached::{CachedPlan, Premises};
use context::Run;
use copy::Copies;
pub use copy::CopyLimits;
pub use detached::start_detached;
pub use measure::{Actual, Measured, PlanLine};
use pace::Pace;
use pool::Pool;
pub use progress::Progress;
use progress::Running;
use run::{Message, Resources, StopOnDrop, Tables};
pub use spool::Spool;
pub use threads::{Parallel, Threads};

/// How the pool is set up.
#[derive(Clone, Debug)]
pub struct AnalyticsConfig {
    /// Most memory of one query in bytes.
    pub query_memory_bytes_max: usize,
    /// Copies of large tables as columns.
    pub copies: CopyLimits,
    /// Threads of one query.
    pub threads: Threads,
    /// Queries that compute at the same time, others wait in line.
    pub queries_max: usize,
    /// Where queries may put what does not fit into their memory; `None`: the system's temporary directory.
    pub spill_dir: Option<PathBuf>,
    /// Called first on each thread of the pool.
    pub thread_start: fn(),
}

/// The pool: its own threads, its own memory, never a core's. One per server, shared by all cores.
#[derive(Debug)]
pub struct Analytics {
    resources: Arc<Resources>,
    copies: Arc<Copies>,
    running: Running,
    threads: Threads,
    pace: Arc<Pace>,
    spill_dir: PathBuf,
    pool: Pool,
}

/// A query planned once, to see that it can be, and ready to run any number of times.
#[derive(Debug)]
pub struct PreparedQuery {
    query: Arc<Query>,
    explain: Vec<String>,
    plan: CachedPlan,
}

impl PreparedQuery {
    /// How many of its runs could not use the plan of an earlier one.
    pub fn plans_made(&self) -> u64 {
        self.plan.made()
    }
}

/// What one run of a query works on.
pub struct Input {
    /// The transaction's snapshot and own writes.
    pub view: SnapshotView,
    /// The catalog that the query was bound to.
    pub catalog: Arc<Catalog>,
    /// Parameters, coerced to the types that the binder gave them.
    pub params: Vec<Datum>,
    /// Settings and times.
    pub settings: EvalSettings,
    /// Catalog functions.
    pub host: Arc<dyn Host + Send + Sync>,
    /// Who asks, for the system's relations.
    pub facts: Arc<Facts>,
    /// Whether several threads compute it.
    pub parallel: Parallel,
    /// Takes the rows and the time of each operator, for EXPLAIN ANALYZE.
    pub measured: Option<Arc<Measured>>,
    /// Raised to stop the query.
    pub cancel: Arc<AtomicBool>,
}

impl fmt::Debug for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Input").field("params", &self.params).finish_non_exhaustive()
    }
}

/// A running query's rows. Dropping it stops the query.
#[derive(Debug)]
pub struct Rows {
    batches: mpsc::Receiver<Message>,
    ended: bool,
    _stop: StopOnDrop,
}

/// Batches that wait for their reader.
const BATCHES_AHEAD: usize = 2;

impl Analytics {
    /// Makes the pool ready. Errors: the system gives no threads, or there is no place to spill.
    pub fn new(config: AnalyticsConfig) -> std::io::Result<Self> {
        let resources = Resources::new(config.spill_dir.as_deref(), config.query_memory_bytes_max)?;
        let pool = Pool::new(config.queries_max, config.thread_start)?;
        let spill_dir = config.spill_dir.unwrap_or_else(std::env::temp_dir);
        let copies = Arc::new(Copies::new(config.copies));
        let (resources, running) = (Arc::new(resources), Running::default());
        let pace = Arc::new(Pace::new(config.threads.count, 100));
        Ok(Self { resources, copies, running, threads: config.threads, pace, spill_dir, pool })
    }

    /// Queries without threads: each is done when it has been asked for, so that a simulation can repeat itself. Their rows wait in memory.
    pub fn without_threads(config: AnalyticsConfig) -> std::io::Result<Self> {
        let pool = Pool::without_threads()?;
        Ok(Self { pool, ..Self::new(AnalyticsConfig { threads: Threads::ONE, ..config })? })
    }

    /// The same pool, whose queries have about so many bytes together; otherwise only each has a limit.
    #[must_use]
    pub fn with_budget(mut self, bytes: usize) -> Self {
        Arc::make_mut(&mut self.resources).budget = Budget::new(bytes);
        self
    }

    /// The same pool, whose queries get only so many per cent of the time while short statements need all processors.
    #[must_use]
    pub fn with_share(self, percent: u8) -> Self {
        Self { pace: Arc::new(Pace::new(self.threads.count, percent)), ..self }
    }

    /// Where a core counts its answers, so that queries see when it is busy.
    pub fn answers(&self) -> Arc<AtomicU64> {
        self.pace.answers()
    }

    /// Would large queries use the time of a processor that a core does not take? Never waits.
    pub fn wants_time(&self) -> bool {
        self.pace.is_tireless(Instant::now)
    }

    /// Plans a query, on the pool. Errors: 0A000 for what this back end does not do.
    pub async fn prepare(&self, query: Arc<Query>, params: Vec<Type>) -> Result<Arc<PreparedQuery>, SqlError> {
        let resources = self.resources.clone();
        let (answer, answered) = oneshot::channel();
        let started = self.pool.run(move |_place| async move {
            let result = prepare(query, params.len(), &resources);
            // The session may have given up.
            let _ = answer.send(result);
        });
        started.map_err(no_thread)?;
        answered.await.unwrap_or_else(|_| Err(SqlError::internal("planning a query failed")))
    }

    /// Runs a planned query. Returns at once; errors come with the rows.
    pub fn run(&self, query: &Arc<PreparedQuery>, input: Input) -> Rows {
        let ahead = if self.pool.has_threads() { BATCHES_AHEAD } else { Semaphore::MAX_PERMITS };
        let (sender, batches) = mpsc::channel(ahead);
        let stop = Arc::new(AtomicBool::new(false));
        let progress = self.running.begin(input.facts.process);
        let threads = self.threads.among(self.running.all().len()).wanted(input.parallel);
        let run = Arc::new(Run {
            view: Some(input.view),
            catalog: input.catalog,
            params: input.params,
            settings: input.settings,
            host: input.host,
            facts: input.facts,
            copies: Some(self.copies.clone()),
            threads,
            pace: Some((self.pace.clone(), Instant::now())),
            measured: input.measured,
            progress,
            computed: leaf::Computed::default(),
            premises: Premises::default(),
            cancel: input.cancel,
            stop: stop.clone(),
        });
        let (query, resources, refused) = (query.clone(), self.resources.clone(), sender.clone());
        if let Err(error) = self.pool.run(move |place| run::execute(query, run, resources, sender, place)) {
            // The channel is new: there is room.
            let _ = refused.try_send(Some(Err(no_thread(error))));
        }
        Rows { batches, ended: false, _stop: StopOnDrop(stop) }
    }

    /// The queries under way.
    pub fn running(&self) -> Vec<Arc<Progress>> {
        self.running.all()
    }

    /// Does something else that takes long on a thread of the pool.
    pub async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, SqlError> {
        let (answer, answered) = oneshot::channel();
        // Who asked may have given up.
        let started = self.pool.run(move |_place| async move { drop(answer.send(work())) });
        started.map_err(no_thread)?;
        answered.await.map_err(|_| SqlError::internal("a computation was cut off by an internal error"))
    }

    /// An empty place for rows.
    pub fn spool(&self) -> Spool {
        Spool::new(&self.spill_dir)
    }

    /// Drops something that is large on a thread of the pool.
    pub fn discard(&self, value: impl Send + 'static) {
        // Where there is no thread, it is dropped with the job, here.
        let _ = self.pool.run(move |_place| async move { drop(value) });
    }

    /// The plan as lines of text, for EXPLAIN.
    pub fn explain(&self, query: &PreparedQuery) -> Vec<String> {
        query.explain.clone()
    }
}

impl Rows {
    /// The next batch of rows, each with one value per column of the query; `None` at the end.
    pub async fn next(&mut self) -> Option<Result<Vec<Vec<Datum>>, SqlError>> {
        if self.ended {
            return None;
        }
        match self.batches.recv().await {
            Some(Some(Ok(rows))) => Some(Ok(rows)),
            Some(Some(Err(error))) => {
                self.ended = true;
                Some(Err(error))
            }
            Some(None) => {
                self.ended = true;
                None
            }
            None => {
                // Its thread was torn down, or a bug made it panic: what came so far is not the whole answer.
                self.ended = true;
                Some(Err(SqlError::internal("the query was cut off by an internal error")))
            }
        }
    }
}

/// What a query answers that got no thread.
fn no_thread(error: std::io::Error) -> SqlError {
    SqlError::new(SqlState::of(b"53000"), format!("could not start a thread for the query: {error}"))
}

/// Plans a query without data: parameters are NULL, and nothing is read.
fn prepare(query: Arc<Query>, params: usize, resources: &Resources) -> Result<Arc<PreparedQuery>, SqlError> {
    let run = Arc::new(Run::without_data(params));
    let session = run::session(resources, Tables::Fit, false)?;
    let (plan, _) = run::plan(&query, &run, &session, Tables::Fit)?;
    Ok(Arc::new(PreparedQuery { explain: explain::lines(&plan, &session), query, plan: CachedPlan::default() }))
}
