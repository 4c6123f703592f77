//! The INSERT, UPDATE and DELETE nodes of the [typed tree](crate::tree).

use std::sync::Arc;

use cairn_sql_catalog::schema::{Oid, Table};

use crate::tree::{Cte, Expr, FromItem, OutputColumn, Query, RelId, Target};

/// INSERT
#[derive(Clone, Debug)]
pub struct Insert {
    /// The table.
    pub table: Arc<Table>,
    /// The relation for the new row in CHECK and RETURNING, and for the existing row in ON CONFLICT.
    pub rel: RelId,
    /// The source rows. Each has one value for each entry of `columns`, already coerced for assignment. A
    /// row of VALUES that moves between replica sets ends with its update count.
    pub source: InsertSource,
    /// Target columns of the source values.
    pub columns: Vec<usize>,
    /// The defaults of the columns that are not in `columns`. A column in neither list is NULL.
    pub defaults: Vec<(usize, Expr)>,
    /// CHECK constraints over `rel`.
    pub checks: Vec<BoundCheck>,
    /// ON CONFLICT
    pub on_conflict: Option<OnConflict>,
    /// RETURNING over `rel`.
    pub returning: Vec<Target>,
    /// The result columns of RETURNING.
    pub returning_columns: Vec<OutputColumn>,
}

/// The source of an INSERT's rows.
#[derive(Clone, Debug)]
pub enum InsertSource {
    /// VALUES. DEFAULT has been replaced with the column's default expression or NULL.
    Values(Vec<Vec<Expr>>),
    /// A query.
    Query(Box<Query>),
}

/// A CHECK constraint, bound.
#[derive(Clone, Debug)]
pub struct BoundCheck {
    /// Its name.
    pub name: Arc<str>,
    /// A Boolean expression over the row. The constraint is violated if it is false.
    pub expr: Expr,
    /// Whether this is the WITH CHECK OPTION of the view `name` rather than a constraint.
    pub view: bool,
}

impl BoundCheck {
    /// Returns whether this checks a column against its domain. Only such checks have no name.
    #[doc(hidden)]
    pub fn is_of_domain(&self) -> bool {
        self.name.is_empty()
    }
}

/// ON CONFLICT
#[derive(Clone, Debug)]
pub struct OnConflict {
    /// The arbiter: a unique index or the primary key. `None` means any, which only DO NOTHING allows.
    pub arbiter: Option<Oid>,
    /// The conflict action.
    pub action: ConflictAction,
}

impl OnConflict {
    /// Returns the relation for the proposed row of DO UPDATE. In RETURNING it has one column, `xmax`, which is 0 for
    /// an inserted row.
    pub fn proposed(&self) -> Option<RelId> {
        match &self.action {
            ConflictAction::Update { excluded, .. } => Some(*excluded),
            ConflictAction::Nothing => None,
        }
    }
}

/// The action of ON CONFLICT.
#[derive(Clone, Debug)]
pub enum ConflictAction {
    /// DO NOTHING
    Nothing,
    /// DO UPDATE SET ... WHERE ...
    Update {
        /// The relation for the proposed row. The existing row is [`Insert::rel`].
        excluded: RelId,
        /// (column, value)
        assignments: Vec<(usize, Expr)>,
        /// WHERE
        filter: Option<Expr>,
    },
}

/// UPDATE
#[derive(Clone, Debug)]
pub struct Update {
    /// The table.
    pub table: Arc<Table>,
    /// The relation for the old row in `filter` and `assignments`, and for the new row in `checks` and `returning`.
    pub rel: RelId,
    /// Name or alias.
    pub alias: Arc<str>,
    /// WITH (read-only items).
    pub with: Vec<Cte>,
    /// FROM
    pub from: Vec<FromItem>,
    /// WHERE
    pub filter: Option<Expr>,
    /// (column, value), coerced for assignment.
    pub assignments: Vec<(usize, Expr)>,
    /// CHECK constraints over `rel`.
    pub checks: Vec<BoundCheck>,
    /// RETURNING
    pub returning: Vec<Target>,
    /// The result columns of RETURNING.
    pub returning_columns: Vec<OutputColumn>,
}

/// DELETE
#[derive(Clone, Debug)]
pub struct Delete {
    /// The table.
    pub table: Arc<Table>,
    /// The relation for the deleted row.
    pub rel: RelId,
    /// Name or alias.
    pub alias: Arc<str>,
    /// WITH (read-only items).
    pub with: Vec<Cte>,
    /// USING
    pub using: Vec<FromItem>,
    /// WHERE
    pub filter: Option<Expr>,
    /// RETURNING
    pub returning: Vec<Target>,
    /// The result columns of RETURNING.
    pub returning_columns: Vec<OutputColumn>,
}
