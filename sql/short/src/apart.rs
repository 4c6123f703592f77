//! Constraints about rows of which other servers keep some: the same keys and the same words as where all rows are here.

use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{ForeignKey, Oid, Table, TableKey};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::eval::{Frame, Source};
use crate::plan::{NotShort, PlanOptions, Planner};
use crate::shape::{Entry, TableShape, Which};
use crate::write::messages::{self, Words};

/// A unique key of a table, for whoever looks after it apart from the rows.
pub struct UniqueKey {
    shape: Arc<TableShape>,
    which: Which,
}

impl UniqueKey {
    /// All that a table has.
    pub fn all(table: &Arc<Table>, catalog: &Catalog) -> Vec<Self> {
        let shape = Arc::new(TableShape::new(table, catalog));
        let indexes = (0..shape.indexes.len()).filter(|at| shape.indexes[*at].index.unique).map(Which::Index);
        let primary = (!shape.has_row_id()).then_some(Which::Primary);
        primary.into_iter().chain(indexes).map(|which| Self { shape: shape.clone(), which }).collect()
    }

    /// The constraint's index.
    pub fn oid(&self) -> Oid {
        match (self.shape.index(self.which), &self.shape.table.key) {
            (Some(own), _) => own.index.oid,
            (None, TableKey::Primary { oid, .. }) => *oid,
            (None, TableKey::RowId) => Oid::default(),
        }
    }

    /// Where its entries are: elsewhere when they have been computed anew.
    pub fn space(&self) -> SpaceId {
        self.shape.space(self.which)
    }

    /// Do rows with equal keys have equal values in all of these columns?
    pub fn decides(&self, columns: &[usize]) -> bool {
        let parts = self.shape.parts(self.which);
        columns.iter().all(|column| parts.iter().any(|part| part.column == *column))
    }

    /// Are these its columns, for every row?
    pub fn is_over(&self, columns: &[usize]) -> bool {
        let count = self.shape.parts(self.which).len();
        self.shape.is_total(self.which) && count == columns.len() && self.decides(columns)
    }

    /// Is a row's key another one if this column is?
    pub fn depends_on(&self, column: usize) -> bool {
        match self.shape.index(self.which) {
            Some(index) => index.depends_on(column),
            None => self.decides(&[column]),
        }
    }

    /// The key of a row with these values. `None`: no other row is like it.
    pub fn of_row(&self, row: &[Datum], context: &EvalContext<'_>) -> Result<Option<Vec<u8>>, SqlError> {
        let (row, mut key) = (Source::Values(row), Vec::new());
        match self.shape.index(self.which) {
            None => self.shape.primary_key(&row, &mut key).map(|()| Some(key)),
            Some(index) => Ok((index.entry(&row, &[], context, &mut key)? == Entry::Unique).then_some(key)),
        }
    }

    /// 23505 for a row whose key another one has.
    pub fn duplicate(&self, row: &[Datum], catalog: &Catalog, context: &EvalContext<'_>) -> SqlError {
        messages::duplicate(Words { catalog, context }, &self.shape, self.which, &Source::Values(row))
    }
}

impl UniqueKey {
    /// 23505 for one of two rows with the same key, where the key is new.
    pub fn not_unique(&self, row: &[Datum], catalog: &Catalog, context: &EvalContext<'_>) -> SqlError {
        let index = self.shape.index(self.which);
        let name = (self.shape.name(self.which), index);
        let words = Words { catalog, context };
        crate::ddl::not_unique(words, &self.shape.table, self.shape.parts(self.which), name, &Source::Values(row))
    }
}

/// NOT NULL and CHECK for new rows that no server gets to see: they hold before a conflict is looked for.
pub fn check_rows(
    table: &Arc<Table>,
    rows: Vec<Vec<Datum>>,
    catalog: &Catalog,
    context: &EvalContext<'_>,
) -> Result<(), SqlError> {
    let (planner, words) = (Planner::new(catalog, PlanOptions::default()), Words { catalog, context });
    let unsupported = |reason: NotShort| SqlError::unsupported(reason.0);
    let generated = planner.generated(table).map_err(unsupported)?;
    let checks = planner.table_checks(table).map_err(unsupported)?;
    for mut row in rows {
        for (column, code) in &generated {
            row[*column] = code.eval(&Frame::new(context, &[], None).with_sources(&[Source::Values(&row)]))?;
        }
        let sources = [Source::Values(&row)];
        if let Some((null, _)) = table.live_columns().find(|(at, column)| column.not_null && row[*at].is_null()) {
            return Err(messages::not_null(words, table, null, &sources[0]));
        }
        for check in &checks {
            if matches!(check.code.eval(&Frame::new(context, &[], None).with_sources(&sources))?, Datum::Bool(false)) {
                return Err(messages::check(words, table, &check.name, &sources[0]));
            }
        }
    }
    Ok(())
}

/// 23503 for a key that is partly NULL, where MATCH FULL forbids it.
pub fn mixed_nulls(table: &Table, key: &ForeignKey, catalog: &Catalog, context: &EvalContext<'_>) -> SqlError {
    messages::mixed_nulls(Words { catalog, context }, table, &key.name)
}

/// 23503 for a row that refers to none.
pub fn no_parent(
    table: &Table,
    key: &ForeignKey,
    values: &[Datum],
    catalog: &Catalog,
    context: &EvalContext<'_>,
) -> SqlError {
    let parent = catalog.table(key.target).map_or("", |parent| &parent.name);
    messages::no_parent(Words { catalog, context }, table, &key.name, &key.columns, values, parent)
}

/// 21000
pub fn merged_twice() -> SqlError {
    SqlError::new(SqlState::CARDINALITY_VIOLATION, "MERGE command cannot affect row a second time")
        .hint("Ensure that not more than one source row matches any one target row.")
}

/// 44000 for a row that was written through a view, and is none of its rows.
pub fn outside_view(
    table: &Table,
    view: &str,
    row: &[Datum],
    catalog: &Catalog,
    context: &EvalContext<'_>,
) -> SqlError {
    messages::check_option(Words { catalog, context }, table, view, &Source::Values(row))
}

/// 23503 for a row that others still refer to.
pub fn still_referenced(
    parent: &Table,
    values: &[Datum],
    child: &Table,
    key: &ForeignKey,
    catalog: &Catalog,
    context: &EvalContext<'_>,
) -> SqlError {
    messages::still_referenced(Words { catalog, context }, parent, &key.target_columns, values, child, &key.name)
}
