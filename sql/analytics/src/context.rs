//! The execution context that all operators of a query share.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_catalog::functions::Facts;
use cairn_sql_catalog::hidden_rows::BarrierReads;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::kernel::{EvalContext, EvalSettings, Function, Host};
use cairn_sql_types::zone::Zone;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, guard, large};
use cairn_txn::SnapshotView;
use rustc_hash::FxHashMap;

use crate::column_cache::ColumnCache;
use crate::distributed::RemoteSelectivities;
use crate::instrument::Measured;
use crate::leaf::SystemRowCache;
use crate::parallel::Threads;
use crate::plan_cache::Assumptions;
use crate::progress::Progress;
use crate::throttle::Throttle;

/// One execution of a query, with its snapshot, parameters and settings. Plan nodes refer to it, so a plan must be
/// [rebound](crate::plan_cache) before another run can use it.
pub(crate) struct Run {
    /// `None` if the query is only being planned.
    pub(crate) view: Option<SnapshotView>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) params: Vec<Datum>,
    pub(crate) settings: EvalSettings,
    pub(crate) host: Arc<dyn Host + Send + Sync>,
    pub(crate) facts: Arc<Facts>,
    /// `None` if the query is only being planned.
    pub(crate) cache: Option<Arc<ColumnCache>>,
    pub(crate) threads: Threads,
    /// The CPU throttle and the query's start time.
    pub(crate) throttle: Option<(Arc<Throttle>, Instant)>,
    /// Receives the statistics for EXPLAIN ANALYZE.
    pub(crate) measured: Option<Arc<Measured>>,
    pub(crate) progress: Arc<Progress>,
    /// The rows of the system relations read so far.
    pub(crate) computed: SystemRowCache,
    /// The relations behind security barriers, once a scan's filter has needed them.
    pub(crate) barrier_reads: OnceLock<BarrierReads>,
    pub(crate) assumptions: Assumptions,
    pub(crate) cancel: Arc<AtomicBool>,
    /// Set when the query has ended or its consumer has dropped the rows.
    pub(crate) stop: Arc<AtomicBool>,
    /// The estimated rows of the tables that the workers of a distributed query scan.
    pub(crate) remote_rows: FxHashMap<Oid, u64>,
    pub(crate) remote_selectivities: RemoteSelectivities,
}

impl Run {
    /// Creates a run for planning only. Its parameters are NULL, and it reads nothing.
    pub(crate) fn without_data(params: usize) -> Self {
        Self {
            view: None,
            catalog: Arc::default(),
            params: vec![Datum::Null; params],
            // No output is formatted with these settings.
            settings: EvalSettings { time_zone: Zone::Fixed(0), ..EvalSettings::default() },
            host: Arc::new(NoHost),
            facts: Arc::default(),
            cache: None,
            threads: Threads::ONE,
            throttle: None,
            measured: None,
            progress: Arc::default(),
            computed: SystemRowCache::default(),
            barrier_reads: OnceLock::new(),
            assumptions: Assumptions::default(),
            cancel: Arc::default(),
            stop: Arc::default(),
            remote_rows: FxHashMap::default(),
            remote_selectivities: RemoteSelectivities::default(),
        }
    }

    /// Returns the snapshot.
    pub(crate) fn view(&self) -> Result<&SnapshotView, SqlError> {
        self.view.as_ref().ok_or_else(|| SqlError::internal("cannot execute a plan without a snapshot"))
    }

    /// Replaces the parameters in an expression by their values.
    pub(crate) fn bound(&self, expr: Tree) -> Result<Tree, SqlError> {
        match expr {
            Tree::Param(index, ty) => match self.params.get(index) {
                Some(value) => Ok(Tree::Const(value.clone(), ty)),
                None => Err(SqlError::internal(format!("there is no parameter ${}", index + 1))),
            },
            other => other.map_children(&mut |child| self.bound(child)),
        }
    }

    /// Returns the context for kernels.
    pub(crate) fn eval(&self) -> EvalContext<'_> {
        EvalContext { settings: &self.settings, host: &*self.host }
    }

    /// Runs kernels under the session's limits.
    pub(crate) fn guarded<T>(&self, call: impl FnOnce() -> Result<T, SqlError>) -> Result<T, SqlError> {
        guard::run(|| self.host.limits(), call)
    }

    /// Records for EXPLAIN ANALYZE that a function was evaluated one row at a time.
    pub(crate) fn note_row_wise(&self, name: &'static str) {
        if let Some(measured) = &self.measured {
            measured.note_row_wise(name);
        }
    }

    /// Calls [`Self::check_cancel`] and sleeps while the throttle requires it. Operators call this between batches.
    pub(crate) fn between_batches(&self) -> Result<(), SqlError> {
        loop {
            self.check_cancel()?;
            let Some(rest) = self.throttle.as_ref().and_then(|(throttle, begun)| throttle.rest(*begun)) else {
                return Ok(());
            };
            // The sleep only yields CPU time; it does not wait for an event.
            std::thread::sleep(rest);
        }
    }

    /// Raises 57014 if the query was cancelled, and 53200 if the process is low on memory.
    pub(crate) fn check_cancel(&self) -> Result<(), SqlError> {
        match self.cancel.load(Ordering::Relaxed) || self.stop.load(Ordering::Relaxed) {
            true => Err(SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to user request")),
            false => large::check_low_memory(),
        }
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run").field("params", &self.params).finish_non_exhaustive()
    }
}

/// The host of a run that only plans, and therefore has no session.
struct NoHost;

impl Host for NoHost {
    fn call(&self, function: &'static Function, _: &EvalContext<'_>, _: &[Datum]) -> Result<Datum, SqlError> {
        Err(SqlError::internal(format!("cannot call function {} during planning", function.name)))
    }

    fn reg_out(&self, _: TypeId, _: u32) -> Option<String> {
        None
    }

    fn reg_in(&self, _: TypeId, name: &str) -> Result<u32, SqlError> {
        Err(SqlError::internal(format!("cannot look up \"{name}\" during planning")))
    }

    fn clock(&self) -> i64 {
        0
    }

    fn random(&self) -> u64 {
        0
    }
}
