//! What every operator of one running query shares.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::functions::Facts;
use cairn_sql_types::kernel::{EvalContext, EvalSettings, Function, Host};
use cairn_sql_types::zone::Zone;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, large};
use cairn_txn::SnapshotView;

use crate::cached::Premises;
use crate::copy::Copies;
use crate::leaf::Computed;
use crate::measure::Measured;
use crate::pace::Pace;
use crate::progress::Progress;
use crate::threads::Threads;

/// One run: data, parameters, settings. Planned into the operators: a plan serves another run only when it has been [fitted](crate::cached) to it.
pub(crate) struct Run {
    /// `None` while a query is only planned.
    pub(crate) view: Option<SnapshotView>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) params: Vec<Datum>,
    pub(crate) settings: EvalSettings,
    pub(crate) host: Arc<dyn Host + Send + Sync>,
    pub(crate) facts: Arc<Facts>,
    /// Copies of large tables; none while a query is only planned.
    pub(crate) copies: Option<Arc<Copies>>,
    pub(crate) threads: Threads,
    /// When its threads rest, and when it has begun.
    pub(crate) pace: Option<(Arc<Pace>, Instant)>,
    /// Who wants to know the rows and the time of each operator.
    pub(crate) measured: Option<Arc<Measured>>,
    pub(crate) progress: Arc<Progress>,
    /// System relations that were read.
    pub(crate) computed: Computed,
    pub(crate) premises: Premises,
    pub(crate) cancel: Arc<AtomicBool>,
    /// Raised when nobody reads the rows any more.
    pub(crate) stop: Arc<AtomicBool>,
}

impl Run {
    /// For a query that is only planned: parameters are NULL, and nothing is read.
    pub(crate) fn without_data(params: usize) -> Self {
        Self {
            view: None,
            catalog: Arc::default(),
            params: vec![Datum::Null; params],
            // Nothing is shown with them.
            settings: EvalSettings { time_zone: Zone::Fixed(0), ..EvalSettings::default() },
            host: Arc::new(NoHost),
            facts: Arc::default(),
            copies: None,
            threads: Threads::ONE,
            pace: None,
            measured: None,
            progress: Arc::default(),
            computed: Computed::default(),
            premises: Premises::default(),
            cancel: Arc::default(),
            stop: Arc::default(),
        }
    }

    /// The data.
    pub(crate) fn view(&self) -> Result<&SnapshotView, SqlError> {
        self.view.as_ref().ok_or_else(|| SqlError::internal("a plan without data was run"))
    }

    /// Parameters as constants.
    pub(crate) fn bound(&self, expr: Tree) -> Result<Tree, SqlError> {
        match expr {
            Tree::Param(index, ty) => match self.params.get(index) {
                Some(value) => Ok(Tree::Const(value.clone(), ty)),
                None => Err(SqlError::internal(format!("there is no parameter ${}", index + 1))),
            },
            other => other.map_children(&mut |child| self.bound(child)),
        }
    }

    /// What kernels see.
    pub(crate) fn eval(&self) -> EvalContext<'_> {
        EvalContext { settings: &self.settings, host: &*self.host }
    }

    /// [`Self::check_cancel`] between two batches, where a thread also rests if it is time to.
    pub(crate) fn between_batches(&self) -> Result<(), SqlError> {
        loop {
            self.check_cancel()?;
            let Some(rest) = self.pace.as_ref().and_then(|(pace, begun)| pace.rest(*begun)) else { return Ok(()) };
            // The time itself is the purpose: nothing is waited for.
            std::thread::sleep(rest);
        }
    }

    /// 57014 when the query shall stop; 53200 when there is too little memory to go on.
    pub(crate) fn check_cancel(&self) -> Result<(), SqlError> {
        match self.cancel.load(Ordering::Relaxed) || self.stop.load(Ordering::Relaxed) {
            true => Err(SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to user request")),
            false => large::check_shortage(),
        }
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run").field("params", &self.params).finish_non_exhaustive()
    }
}

/// There is no session while a query is only planned.
struct NoHost;

impl Host for NoHost {
    fn call(&self, function: &'static Function, _: &EvalContext<'_>, _: &[Datum]) -> Result<Datum, SqlError> {
        Err(SqlError::internal(format!("{} was called while planning", function.name)))
    }

    fn reg_out(&self, _: TypeId, _: u32) -> Option<String> {
        None
    }

    fn reg_in(&self, _: TypeId, name: &str) -> Result<u32, SqlError> {
        Err(SqlError::internal(format!("\"{name}\" was looked up while planning")))
    }

    fn clock(&self) -> i64 {
        0
    }

    fn random(&self) -> u64 {
        0
    }
}
