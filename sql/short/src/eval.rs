//! The short executor's side of `cairn-sql-eval`: its row representation and its compilation scope.
//!
//! A *source* is the current row of one relation: a stored row, the proposed row of an INSERT, or no row on the
//! null-extended side of an outer join. A stored column is decoded only when an expression reads it. A string is
//! copied when it is used as a value, but not when it is only sent to the client (see [`Cell`]).

use cairn_base::key::{KeyOrder, KeyReader};
use cairn_sql_binder::tree::{Expr, ROW_ID_COLUMN, RelId, Subquery};
pub(crate) use cairn_sql_eval::{Code, SubqueryKind, SubqueryResult, SubqueryResults};
use cairn_sql_eval::{RowSource, Scope, Unsupported};
use cairn_sql_types::row::RowLayout;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use crate::api::Cell;
use crate::plan::{NotShort, Planner, QueryPlan};

/// An evaluation frame over this executor's rows.
pub(crate) type Frame<'a> = cairn_sql_eval::Frame<'a, Source<'a>>;

/// The current row of one relation.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    /// The null-extended side of an outer join: every column is NULL.
    Empty,
    /// A stored row.
    Row { layout: &'a RowLayout, key: &'a [u8], row: &'a [u8] },
    /// One value per column.
    Values(&'a [Datum]),
}

impl Source<'_> {
    /// Returns the value of a column.
    #[inline]
    pub(crate) fn column(&self, column: usize) -> Result<Datum, SqlError> {
        match self {
            Source::Row { layout, row, .. } => Ok(layout.decode_column(row, column)?),
            Source::Values(values) => Ok(values[column].clone()),
            Source::Empty => Ok(Datum::Null),
        }
    }

    /// Returns the key of a stored row.
    pub(crate) fn key(&self) -> Option<&[u8]> {
        match self {
            Source::Row { key, .. } => Some(key),
            Source::Values(_) | Source::Empty => None,
        }
    }
}

impl RowSource for Source<'_> {
    const OFFLOADS_LARGE_CALLS: bool = true;

    #[inline]
    fn column(&self, column: usize) -> Result<Datum, SqlError> {
        Source::column(self, column)
    }

    fn row_id(&self) -> Result<Datum, SqlError> {
        match self {
            Source::Row { key, .. } => {
                let id = KeyReader::new(key).take_i64(KeyOrder::ASC);
                id.map(Datum::Int8).map_err(|error| SqlError::new(SqlState::DATA_CORRUPTED, error.to_string()))
            }
            Source::Empty => Ok(Datum::Null),
            Source::Values(_) => Err(SqlError::internal("row id has not been assigned yet")),
        }
    }
}

/// Evaluates an output column. String columns and constants are borrowed instead of copied.
#[inline]
pub(crate) fn output_cell<'f>(code: &'f Code, frame: &Frame<'f>) -> Result<Cell<'f>, SqlError> {
    match code {
        Code::TextColumn { source, column } => match frame.sources[usize::from(*source)] {
            Source::Row { layout, row, .. } => {
                Ok(layout.text(row, usize::from(*column))?.map_or(Cell::Value(Datum::Null), Cell::Text))
            }
            Source::Values(values) => Ok(Cell::Ref(&values[usize::from(*column)])),
            Source::Empty => Ok(Cell::Value(Datum::Null)),
        },
        Code::Const(value) => Ok(Cell::Ref(value)),
        other => other.eval(frame).map(Cell::Value),
    }
}

/// An uncorrelated subquery. It runs once, before the enclosing query produces rows.
pub(crate) struct SubPlan {
    pub(crate) plan: QueryPlan,
    pub(crate) kind: SubqueryKind,
}

/// Compiles the expressions of one query level and collects their uncorrelated subqueries.
pub(crate) struct Compiler<'a> {
    planner: &'a Planner<'a>,
    /// The frame source of each relation in scope.
    relations: Vec<(RelId, u16)>,
    /// Individual columns that are mapped to a (source, column) other than their relation's.
    moved: Vec<((RelId, usize), (u16, u16))>,
    /// The number of group keys, once expressions are evaluated after grouping.
    keys: Option<usize>,
    subs: Vec<SubPlan>,
}

impl<'a> Compiler<'a> {
    /// Creates a compiler with no relation in scope.
    pub(crate) fn new(planner: &'a Planner<'a>) -> Self {
        Self { planner, relations: Vec::new(), moved: Vec::new(), keys: None, subs: Vec::new() }
    }

    /// Maps a relation to a source of the frame.
    pub(crate) fn map_relation(&mut self, rel: RelId, source: usize) {
        self.relations.retain(|(known, _)| *known != rel);
        self.relations.push((rel, source as u16));
    }

    /// Maps one column of a relation to a (source, column) of the frame.
    pub(crate) fn map_column(&mut self, rel: RelId, column: usize, slot: (usize, usize)) {
        self.moved.push(((rel, column), (slot.0 as u16, slot.1 as u16)));
    }

    /// Compiles all further expressions against groups with this many keys.
    pub(crate) fn group(&mut self, keys: usize) {
        self.keys = Some(keys);
    }

    /// Returns the subqueries of the compiled expressions.
    pub(crate) fn into_subs(self) -> Vec<SubPlan> {
        self.subs
    }

    /// Compiles several expressions.
    pub(crate) fn all<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr>) -> Result<Box<[Code]>, NotShort> {
        exprs.into_iter().map(|expr| self.expr(expr)).collect()
    }

    /// Compiles one expression.
    pub(crate) fn expr(&mut self, expr: &Expr) -> Result<Code, NotShort> {
        cairn_sql_eval::compile(expr, self).map_err(|reason| NotShort(reason.0))
    }

    fn source(&self, rel: RelId) -> Result<u16, Unsupported> {
        let found = self.relations.iter().find(|(known, _)| *known == rel);
        found.map(|(_, source)| *source).ok_or(Unsupported("a correlated subquery"))
    }
}

impl Scope for Compiler<'_> {
    fn column(&self, rel: RelId, column: usize, ty: TypeId) -> Result<Code, Unsupported> {
        let moved = self.moved.iter().find(|(of, _)| *of == (rel, column)).map(|(_, slot)| *slot);
        let (source, column) = match moved {
            Some(slot) => slot,
            None if column == ROW_ID_COLUMN => return self.row_id(rel),
            None => (self.source(rel)?, column as u16),
        };
        Ok(match ty {
            TypeId::TEXT
            | TypeId::VARCHAR
            | TypeId::BPCHAR
            | TypeId::CITEXT
            | TypeId::NAME
            | TypeId::JSON
            | TypeId::JSONB => Code::TextColumn { source, column },
            _ => Code::Column { source, column },
        })
    }

    fn row_id(&self, rel: RelId) -> Result<Code, Unsupported> {
        self.source(rel).map(Code::RowId)
    }

    fn group_keys(&self) -> Option<usize> {
        self.keys
    }

    fn subquery(&mut self, subquery: &Subquery, kind: SubqueryKind) -> Result<usize, Unsupported> {
        if !subquery.outer.is_empty() {
            return Err(Unsupported("a correlated subquery"));
        }
        let plan = self.planner.query_for(&subquery.query, kind == SubqueryKind::Exists);
        let plan = plan.map_err(|reason| Unsupported(reason.0))?;
        if plan.locks.is_none() && plan.subs.iter().any(|inner| inner.plan.locks.is_some()) {
            return Err(Unsupported("a locking clause in a nested subquery"));
        }
        self.subs.push(SubPlan { plan, kind });
        Ok(self.subs.len() - 1)
    }
}
