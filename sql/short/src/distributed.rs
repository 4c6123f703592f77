//! Constraint checks for distributed tables. The coordinator uses them to build the same keys and raise the same errors
//! as a local write.

use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{ForeignKey, Index, Oid, Table, TableKey};
use cairn_sql_catalog::sharding::is_enforceable_when_sharded;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::eval::{Frame, Source};
use crate::generated::stored_value;
use crate::plan::{NotShort, PlanOptions, Planner};
use crate::shape::{Entry, IndexRef, TableShape};
use crate::write::messages::{self, ErrorContext};
#[doc(hidden)]
pub use crate::write::remote::{keys, request};

/// An EXCLUDE or deferrable unique constraint whose conflicting rows may be on different shards.
#[doc(hidden)]
pub struct ConflictKey {
    shape: Arc<TableShape>,
    at: usize,
}

/// What a [`ConflictKey`] compares of one row.
#[doc(hidden)]
pub struct Probe {
    /// The encoded values that are compared with `=`. Only rows of one group can conflict.
    pub group: Vec<u8>,
    /// The value of each element.
    pub values: Vec<Datum>,
}

impl ConflictKey {
    /// Returns all such constraints of a table with the distribution key `by`.
    pub fn all(table: &Arc<Table>, by: &[usize], catalog: &Catalog) -> Vec<Self> {
        if table.indexes.iter().all(|index| is_enforceable_when_sharded(index, by)) {
            return Vec::new();
        }
        let shape = Arc::new(TableShape::new(table, catalog));
        let keys = (0..shape.indexes.len()).map(|at| Self { shape: shape.clone(), at });
        keys.filter(|key| !is_enforceable_when_sharded(key.index(), by)).collect()
    }

    /// Returns the constraint's table.
    pub fn table(&self) -> &Arc<Table> {
        &self.shape.table
    }

    /// Returns the constraint's index.
    pub fn index(&self) -> &Index {
        &self.shape.indexes[self.at].index
    }

    /// Returns whether a change of this column can change a row's probe.
    pub fn depends_on(&self, column: usize) -> bool {
        self.shape.indexes[self.at].depends_on(column)
    }

    /// Returns `None` if the row cannot conflict with another, because of a NULL or the constraint's predicate.
    pub fn probe(&self, row: &[Datum], context: &EvalContext<'_>) -> Result<Option<Probe>, SqlError> {
        let (index, row, mut group) = (&self.shape.indexes[self.at], &Source::Values(row), Vec::new());
        let Some(has_null) = index.values(row, context, &mut group)? else { return Ok(None) };
        if let Some(exclusion) = &index.exclusion {
            let found = index.group_of(row, context)?.zip(exclusion.values(index, row, context)?);
            return Ok(found.map(|(group, values)| Probe { group, values }));
        }
        let values = index.parts.iter().map(|part| index.value(part.column, row, context)).collect::<Result<_, _>>()?;
        Ok((!has_null || index.index.nulls_equal).then_some(Probe { group, values }))
    }

    /// Builds the error (23P01 or 23505) for a row that conflicts with `other`. `is_build` selects the message for the
    /// creation of the constraint.
    pub fn violation(
        &self,
        [row, other]: [&[Datum]; 2],
        is_build: bool,
        catalog: &Catalog,
        context: &EvalContext<'_>,
    ) -> Result<SqlError, SqlError> {
        let index = &self.shape.indexes[self.at];
        let Some(exclusion) = &index.exclusion else {
            let key = UniqueKey { shape: self.shape.clone(), which: IndexRef::Index(self.at) };
            return Ok(if is_build {
                key.not_unique(row, catalog, context)
            } else {
                key.duplicate(row, catalog, context)
            });
        };
        let new = exclusion.values(index, &Source::Values(row), context)?.unwrap_or_default();
        let old = exclusion.values(index, &Source::Values(other), context)?.unwrap_or_default();
        Ok(index.violation(exclusion, ErrorContext { catalog, context }, self.table(), (&new, &old), is_build))
    }
}

/// A unique key of a table, for callers that enforce it separately from the table's rows.
pub struct UniqueKey {
    shape: Arc<TableShape>,
    which: IndexRef,
}

impl UniqueKey {
    /// Returns all unique keys of a table, including its primary key.
    pub fn all(table: &Arc<Table>, catalog: &Catalog) -> Vec<Self> {
        let shape = Arc::new(TableShape::new(table, catalog));
        let indexes = (0..shape.indexes.len()).filter(|at| shape.indexes[*at].index.unique).map(IndexRef::Index);
        let primary = (!shape.has_row_id()).then_some(IndexRef::Primary);
        primary.into_iter().chain(indexes).map(|which| Self { shape: shape.clone(), which }).collect()
    }

    /// Returns the OID of the constraint's index.
    pub fn oid(&self) -> Oid {
        match (self.shape.index(self.which), &self.shape.table.key) {
            (Some(own), _) => own.index.oid,
            (None, TableKey::Primary { oid, .. }) => *oid,
            (None, TableKey::RowId) => Oid::default(),
        }
    }

    /// Returns the space that stores the key's entries. Rebuilding the index changes it.
    pub fn space(&self) -> SpaceId {
        self.shape.space(self.which)
    }

    /// Returns whether all of `columns` belong to the key, so that equal keys imply equal values in them.
    pub fn decides(&self, columns: &[usize]) -> bool {
        let parts = self.shape.parts(self.which);
        columns.iter().all(|column| parts.iter().any(|part| part.column == *column))
    }

    /// Returns whether the key consists of exactly these columns and is not partial.
    pub fn is_over(&self, columns: &[usize]) -> bool {
        let count = self.shape.parts(self.which).len();
        self.shape.is_total(self.which) && count == columns.len() && self.decides(columns)
    }

    /// Returns whether a change of this column can change a row's key.
    pub fn depends_on(&self, column: usize) -> bool {
        match self.shape.index(self.which) {
            Some(index) => index.depends_on(column),
            None => self.decides(&[column]),
        }
    }

    /// Encodes the key of a row. Returns `None` if the row cannot conflict with another, for example because of a NULL.
    pub fn of_row(&self, row: &[Datum], context: &EvalContext<'_>) -> Result<Option<Vec<u8>>, SqlError> {
        let (row, mut key) = (Source::Values(row), Vec::new());
        match self.shape.index(self.which) {
            None => self.shape.primary_key(&row, &mut key).map(|()| Some(key)),
            Some(index) => Ok((index.entry(&row, &[], context, &mut key)? == Entry::Unique).then_some(key)),
        }
    }

    /// Builds the unique violation (23505) for a row whose key already exists.
    pub fn duplicate(&self, row: &[Datum], catalog: &Catalog, context: &EvalContext<'_>) -> SqlError {
        messages::duplicate(ErrorContext { catalog, context }, &self.shape, self.which, &Source::Values(row))
    }
}

impl UniqueKey {
    /// Builds the error (23505) for a duplicate found while the unique index is created.
    pub fn not_unique(&self, row: &[Datum], catalog: &Catalog, context: &EvalContext<'_>) -> SqlError {
        let index = self.shape.index(self.which);
        let name = (self.shape.name(self.which), index);
        let errors = ErrorContext { catalog, context };
        crate::ddl::not_unique(errors, &self.shape.table, self.shape.parts(self.which), name, &Source::Values(row))
    }
}

/// Computes the generated columns of proposed rows.
#[doc(hidden)]
pub fn compute_generated(
    table: &Arc<Table>,
    rows: &mut [Vec<Datum>],
    catalog: &Catalog,
    context: &EvalContext<'_>,
) -> Result<(), SqlError> {
    let generated = Planner::new(catalog, PlanOptions::default()).generated(table);
    for (column, code) in generated.map_err(|reason| SqlError::unsupported(reason.0))? {
        for row in rows.iter_mut() {
            let sources = [Source::Values(row)];
            row[column] = stored_value(table, column, &code, &Frame::new(context, &[], None).with_sources(&sources))?;
        }
    }
    Ok(())
}

/// Checks domain, NOT NULL and CHECK constraints on proposed rows that are not sent to any replica set. As in PostgreSQL, these
/// constraints are checked before ON CONFLICT looks for a conflict.
pub fn check_rows(
    table: &Arc<Table>,
    mut rows: Vec<Vec<Datum>>,
    catalog: &Catalog,
    context: &EvalContext<'_>,
) -> Result<(), SqlError> {
    let (planner, errors) = (Planner::new(catalog, PlanOptions::default()), ErrorContext { catalog, context });
    let unsupported = |reason: NotShort| SqlError::unsupported(reason.0);
    compute_generated(table, &mut rows, catalog, context)?;
    let checks = planner.table_checks(table).map_err(unsupported)?;
    for row in rows {
        for (at, domain) in table.live_columns().filter_map(|(at, column)| Some((at, column.domain?))) {
            context.host.check_domain(domain, row[at].clone(), context)?;
        }
        let sources = [Source::Values(&row)];
        if let Some((null, _)) = table.live_columns().find(|(at, column)| column.not_null && row[*at].is_null()) {
            return Err(messages::not_null(errors, table, null, &sources[0]));
        }
        for check in &checks {
            if matches!(check.code.eval(&Frame::new(context, &[], None).with_sources(&sources))?, Datum::Bool(false)) {
                return Err(messages::check(errors, table, &check.name, &sources[0]));
            }
        }
    }
    Ok(())
}

/// Builds the error (23503) for a partly NULL key under MATCH FULL.
pub fn mixed_nulls(table: &Table, key: &ForeignKey, catalog: &Catalog, context: &EvalContext<'_>) -> SqlError {
    messages::mixed_nulls(ErrorContext { catalog, context }, table, &key.name)
}

/// Builds the error (23503) for a row whose referenced row does not exist.
pub fn no_parent(
    table: &Table,
    key: &ForeignKey,
    values: &[Datum],
    catalog: &Catalog,
    context: &EvalContext<'_>,
) -> SqlError {
    let parent = catalog.table(key.target).map_or("", |parent| &parent.name);
    messages::no_parent(ErrorContext { catalog, context }, table, &key.name, &key.columns, values, parent)
}

/// Builds the error (21000) for an upsert that affects a row twice.
pub fn affects_row_twice() -> SqlError {
    SqlError::new(SqlState::CARDINALITY_VIOLATION, "ON CONFLICT DO UPDATE command cannot affect row a second time")
        .hint("Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
}

/// Builds the error (27000) for a row that a routine has changed before its statement could.
pub fn already_modified(verb: &str) -> SqlError {
    let message = format!("tuple to be {verb} was already modified by an operation triggered by the current command");
    SqlError::new(SqlState::of(b"27000"), message)
        .hint("Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.")
}

/// Builds the error (21000) for a MERGE that affects a row twice.
pub fn merged_twice() -> SqlError {
    SqlError::new(SqlState::CARDINALITY_VIOLATION, "MERGE command cannot affect row a second time")
        .hint("Ensure that not more than one source row matches any one target row.")
}

/// Builds the error (44000) for a row that violates a view's check option.
pub fn outside_view(
    table: &Table,
    view: &str,
    row: &[Datum],
    catalog: &Catalog,
    context: &EvalContext<'_>,
) -> SqlError {
    messages::check_option(ErrorContext { catalog, context }, table, view, &Source::Values(row))
}

/// Builds the error (23503) for a row that is still referenced.
pub fn still_referenced(
    parent: &Table,
    values: &[Datum],
    child: &Table,
    key: &ForeignKey,
    catalog: &Catalog,
    context: &EvalContext<'_>,
) -> SqlError {
    messages::still_referenced(ErrorContext { catalog, context }, parent, &key.target_columns, values, child, &key.name)
}
