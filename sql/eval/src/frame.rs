//! The inputs of an evaluation: current rows, parameters and subquery results.

use std::cell::{Cell, RefCell};

use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, large};

use crate::call_log::CallLog;
use crate::hashed::HashCache;

/// The current row of one relation, in the executor's own representation.
pub trait RowSource {
    /// Whether calls on large values go through [`cairn_sql_types::kernel::Host::compute`], which may offload them
    /// to another thread. An executor that runs on a core needs this; one that runs on the worker pool does not.
    const OFFLOADS_LARGE_CALLS: bool;

    /// Returns the value of a column.
    fn column(&self, column: usize) -> Result<Datum, SqlError>;

    /// Returns the hidden row id.
    fn row_id(&self) -> Result<Datum, SqlError> {
        Err(SqlError::internal("row has no row id"))
    }

    /// For a row of a partitioned table, returns the OID of its partition and its key there.
    fn partition_row(&self) -> Option<(u32, &[u8])> {
        None
    }

    /// Returns the stored text of a `jsonb` column and its offsets, if they can be read in place.
    #[doc(hidden)]
    fn document(&self, _column: usize) -> Option<(&[u8], &[u8])> {
        None
    }

    /// Returns whether a column has a long value, which is not NULL even if it has not been fetched.
    #[doc(hidden)]
    fn has_long_value(&self, _column: usize) -> bool {
        false
    }
}

impl RowSource for &[Datum] {
    const OFFLOADS_LARGE_CALLS: bool = false;

    #[inline]
    fn column(&self, column: usize) -> Result<Datum, SqlError> {
        Ok(self[column].clone())
    }
}

/// The result of a subquery.
pub enum SubqueryResult {
    /// The value of a scalar or `ARRAY` subquery.
    Value(Datum),
    /// The result of EXISTS.
    Exists(bool),
    /// All rows, for ANY or ALL.
    Rows(Vec<Vec<Datum>>),
}

/// The state that expressions share during one execution: subquery results, hash sets and the current call log.
#[derive(Default)]
pub struct SubqueryResults {
    results: Vec<Option<SubqueryResult>>,
    /// The subquery whose missing result stopped the last evaluation.
    request: Cell<Option<usize>>,
    log: RefCell<CallLog>,
    /// Whether `log` is in use.
    pub(crate) is_logging: Cell<bool>,
    pub(crate) hash_cache: HashCache,
}

impl SubqueryResults {
    /// Stores or discards the result of a subquery.
    pub fn set(&mut self, sub: usize, result: Option<SubqueryResult>) {
        if self.results.len() <= sub {
            self.results.resize_with(sub + 1, || None);
        }
        self.results[sub] = result;
    }

    /// Returns the subquery that the failed evaluation needs, if that is why it failed.
    #[inline]
    pub fn take_request(&self) -> Option<usize> {
        self.request.take()
    }

    /// Runs `evaluate`, which replays the calls in `log` and adds its new calls to it.
    #[inline]
    pub fn with_log<T>(&self, log: &mut CallLog, evaluate: impl FnOnce() -> T) -> T {
        // Most evaluations begin and end with an empty log, which need not be moved.
        if !log.is_empty() {
            self.log.replace(std::mem::take(log).rewound());
        }
        let was_logging: bool = self.is_logging.replace(true);
        debug_assert!(!was_logging, "the calls of a nested evaluation would enter the outer log");
        let result = evaluate();
        self.is_logging.set(false);
        if !self.log.borrow().is_empty() {
            *log = self.log.take();
        }
        result
    }
}

impl FromIterator<SubqueryResult> for SubqueryResults {
    #[inline]
    fn from_iter<T: IntoIterator<Item = SubqueryResult>>(results: T) -> Self {
        Self { results: results.into_iter().map(Some).collect(), ..Self::default() }
    }
}

/// Everything that an expression can refer to. A frame only borrows, so it is cheap to copy.
pub struct Frame<'a, R> {
    /// The settings and the host that kernels receive.
    pub context: &'a EvalContext<'a>,
    /// The statement's parameters.
    pub params: &'a [Datum],
    /// The current row of each relation in scope.
    pub sources: &'a [R],
    /// The keys of the current group, followed by its aggregate results.
    pub group: &'a [Datum],
    /// The subquery results and hash sets of this execution. Without them, reusable code searches IN lists linearly.
    pub subs: Option<&'a SubqueryResults>,
    /// The current element of the innermost ANY, ALL or array cast.
    pub element: Option<&'a Datum>,
    /// The row that [`crate::Code::SubColumn`] reads.
    pub sub_row: &'a [Datum],
}

impl<R> Clone for Frame<'_, R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R> Copy for Frame<'_, R> {}

impl<'a, R: RowSource> Frame<'a, R> {
    /// Creates a frame without rows.
    #[inline]
    pub fn new(context: &'a EvalContext<'a>, params: &'a [Datum], subs: Option<&'a SubqueryResults>) -> Self {
        Self { context, params, sources: &[], group: &[], subs, element: None, sub_row: &[] }
    }

    /// Returns the frame with `sources` as its current rows.
    #[inline]
    pub fn with_sources<'b, S>(self, sources: &'b [S]) -> Frame<'b, S>
    where
        'a: 'b,
    {
        let Self { context, params, sources: _, group, subs, element, sub_row } = self;
        Frame { context, params, sources, group, subs, element, sub_row }
    }

    /// Returns the result of a subquery, or requests it and returns the error that stops the evaluation.
    pub(crate) fn sub(&self, sub: usize) -> Result<&'a SubqueryResult, SqlError> {
        let subs = self.subs.ok_or_else(|| SqlError::internal("subquery evaluated without an execution"))?;
        subs.results.get(sub).and_then(Option::as_ref).ok_or_else(|| {
            subs.request.set(Some(sub));
            large::offloaded()
        })
    }

    /// Makes a call that must not be repeated, or replays its logged result. `site` identifies it in the expression.
    pub(crate) fn call_once<T>(
        &self,
        site: &T,
        call: impl FnOnce() -> Result<Datum, SqlError>,
    ) -> Result<Datum, SqlError> {
        let Some(log) = self.subs.filter(|subs| subs.is_logging.get()).map(|subs| &subs.log) else { return call() };
        let site = std::ptr::from_ref(site).addr();
        if let Some(result) = log.borrow_mut().replay(site) {
            return Ok(result);
        }
        let result = call()?;
        log.borrow_mut().record(site, result.clone());
        Ok(result)
    }

    /// Returns the rows of an ANY or ALL subquery.
    pub(crate) fn sub_rows(&self, sub: usize) -> Result<&'a [Vec<Datum>], SqlError> {
        match self.sub(sub)? {
            SubqueryResult::Rows(rows) => Ok(rows),
            _ => Err(SqlError::internal("missing result of ANY or ALL subquery")),
        }
    }
}
