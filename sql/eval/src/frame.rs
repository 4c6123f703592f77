//! The inputs of an evaluation: current rows, parameters and subquery results.

use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use crate::hashed::HashCache;

/// The current row of one relation, in the executor's own representation.
pub trait RowSource: Copy {
    /// Whether calls on large values go through [`cairn_sql_types::kernel::Host::compute`], which may offload them
    /// to another thread. An executor that runs on a core needs this; one that runs on the worker pool does not.
    const OFFLOADS_LARGE_CALLS: bool;

    /// Returns the value of a column.
    fn column(&self, column: usize) -> Result<Datum, SqlError>;

    /// Returns the hidden row id.
    fn row_id(&self) -> Result<Datum, SqlError> {
        Err(SqlError::internal("row has no row id"))
    }
}

impl RowSource for &[Datum] {
    const OFFLOADS_LARGE_CALLS: bool = false;

    #[inline]
    fn column(&self, column: usize) -> Result<Datum, SqlError> {
        Ok(self[column].clone())
    }
}

/// The result of an uncorrelated subquery.
pub enum SubqueryResult {
    /// The value of a scalar or `ARRAY` subquery.
    Value(Datum),
    /// The result of EXISTS.
    Exists(bool),
    /// All rows, for ANY or ALL.
    Rows(Vec<Vec<Datum>>),
}

/// The subquery results of one execution of a query level, and the hash sets of its membership tests.
#[derive(Default)]
pub struct SubqueryResults {
    results: Vec<SubqueryResult>,
    pub(crate) hash_cache: HashCache,
}

impl FromIterator<SubqueryResult> for SubqueryResults {
    #[inline]
    fn from_iter<T: IntoIterator<Item = SubqueryResult>>(results: T) -> Self {
        Self { results: results.into_iter().collect(), hash_cache: HashCache::default() }
    }
}

/// Everything that an expression can refer to. A frame only borrows, so it is cheap to copy.
#[derive(Clone, Copy)]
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

    /// Returns the result of a subquery.
    pub(crate) fn sub(&self, sub: usize) -> Option<&'a SubqueryResult> {
        self.subs?.results.get(sub)
    }

    /// Returns the rows of an ANY or ALL subquery.
    pub(crate) fn sub_rows(&self, sub: usize) -> Result<&'a [Vec<Datum>], SqlError> {
        match self.sub(sub) {
            Some(SubqueryResult::Rows(rows)) => Ok(rows),
            _ => Err(SqlError::internal("missing result of ANY or ALL subquery")),
        }
    }
}
