//! Planning of INSERT, UPDATE and DELETE.
//!
//! A write to one table finds its rows on the core, whatever its condition, because the core must lock and write them
//! anyway. If other tables take part (FROM, USING, WITH, correlated subqueries), the analytics executor computes the
//! keys and new values with a *row query*:
//!
//! ```text
//!   UPDATE t SET a = u.x FROM u WHERE ...     SELECT t.key, u.x, <u's columns in RETURNING> FROM t, u WHERE ...
//! ```

use std::sync::Arc;

use cairn_sql_binder::KeyQuery;
use cairn_sql_binder::tree::{
    Body, BoundCheck, ConflictAction as TreeAction, Delete, Expr, FromItem, Insert, InsertSource, OnConflict,
    OutputColumn, Query, RelId, Target, Update,
};
use cairn_sql_catalog::schema::{Oid, Table, TableKey};
use cairn_sql_catalog::trigger::Event;
use cairn_txn::LockMode;

use super::join::Flat;
use super::join_order::{Requirements, Tables};
use super::{NotShort, Planner, QueryPlan, Step, WriteSchema};
use crate::eval::{Code, Compiler, SubPlan};
use crate::shape::{IndexRef, TableShape};

/// The plan of an INSERT. Source 0 is the new row, or the existing one in ON CONFLICT; source 1 is `excluded`.
pub(crate) struct InsertPlan {
    pub(crate) schema: WriteSchema,
    pub(crate) subs: Vec<SubPlan>,
    pub(crate) rows: InsertRows,
    /// The columns that the input rows supply.
    pub(crate) columns: Vec<usize>,
    /// The defaults of the other columns.
    pub(crate) defaults: Vec<(usize, Code)>,
    pub(crate) checks: Vec<Check>,
    pub(crate) conflict: Option<ConflictPlan>,
    pub(crate) returning: Box<[Code]>,
}

/// The source of an INSERT's rows.
pub(crate) enum InsertRows {
    Values(Vec<Box<[Code]>>),
    Query(Box<QueryPlan>),
    /// The session supplies the rows.
    Given,
}

/// One CHECK constraint.
pub(crate) struct Check {
    pub(crate) name: Arc<str>,
    /// Whether this is the WITH CHECK OPTION of the view `name`.
    pub(crate) view: bool,
    pub(crate) code: Code,
}

/// The plan of ON CONFLICT.
pub(crate) struct ConflictPlan {
    /// The unique keys whose conflicts are handled.
    pub(crate) arbiters: Vec<IndexRef>,
    /// The index positions of the exclusion constraints whose conflicts are handled.
    pub(crate) exclusions: Vec<usize>,
    pub(crate) action: ConflictAction,
}

/// The action of ON CONFLICT.
pub(crate) enum ConflictAction {
    Nothing,
    Update { assignments: Vec<(usize, Code)>, filter: Option<Code>, lock: LockMode },
}

/// The plan of an UPDATE. Source 0 is the table's row, and source 1 is the row from the row query, if any.
pub(crate) struct UpdatePlan {
    pub(crate) schema: WriteSchema,
    pub(crate) subs: Vec<SubPlan>,
    pub(crate) find: Find,
    pub(crate) assignments: Vec<(usize, Code)>,
    pub(crate) checks: Vec<Check>,
    pub(crate) returning: Box<[Code]>,
    pub(crate) lock: LockMode,
}

/// The plan of a DELETE.
pub(crate) struct DeletePlan {
    pub(crate) schema: WriteSchema,
    pub(crate) subs: Vec<SubPlan>,
    pub(crate) find: Find,
    pub(crate) returning: Box<[Code]>,
}

/// How the rows to change are found.
pub(crate) enum Find {
    /// By a scan on the core, if the conditions without columns hold.
    OnCore { one_time_filters: Box<[Code]>, step: Box<Step> },
    /// The session supplies rows: the key values, then one value per assignment of an UPDATE, then the columns of other
    /// relations that RETURNING uses.
    Given,
}

type Planned<T> = Result<(T, Option<Query>), NotShort>;

impl Planner<'_> {
    /// Plans INSERT.
    pub(crate) fn insert(&self, insert: &Insert) -> Planned<InsertPlan> {
        let updates = matches!(insert.on_conflict, Some(OnConflict { action: TreeAction::Update { .. }, .. }));
        self.check_triggers(&insert.table, Event::Insert, &[])?;
        if let Some(OnConflict { action: TreeAction::Update { assignments, .. }, .. }) = &insert.on_conflict {
            let changed: Vec<usize> = assignments.iter().map(|(column, _)| *column).collect();
            self.check_triggers(&insert.table, Event::Update, &changed)?;
        }
        let schema = self.write_schema(&insert.table, updates)?;
        let mut compiler = Compiler::new(self);
        let (rows, row_query) = match &insert.source {
            InsertSource::Values(rows) => {
                match rows.iter().map(|row| compiler.all(row)).collect::<Result<_, _>>() {
                    Ok(rows) => (InsertRows::Values(rows), None),
                    // The core cannot run a subquery among the values.
                    Err(reason) => {
                        compiler = Compiler::new(self);
                        (InsertRows::Given, Some(values_query(rows).ok_or(reason)?))
                    }
                }
            }
            InsertSource::Query(query) if self.options.away => (InsertRows::Given, Some((**query).clone())),
            InsertSource::Query(query) => match self.query(query) {
                Ok(plan) if plan.locks.is_some() || plan.subs.iter().any(|sub| sub.plan.locks.is_some()) => {
                    return Err(NotShort("row locks in the query of an INSERT"));
                }
                Ok(plan) => (InsertRows::Query(Box::new(plan)), None),
                Err(_) => (InsertRows::Given, Some((**query).clone())),
            },
        };
        let defaults = pairs(&insert.defaults, &mut compiler)?;
        compiler.map_relation(insert.rel, 0);
        let checks = checks(&insert.checks, &mut compiler)?;
        if let Some(proposed) = insert.on_conflict.as_ref().and_then(OnConflict::proposed) {
            compiler.map_relation(proposed, 1);
        }
        let returning = targets(&insert.returning, &mut compiler)?;
        let shape = schema.tables[0].shape.clone();
        let conflict = insert.on_conflict.as_ref().map(|on| conflict(on, &shape, &mut compiler)).transpose()?;
        let columns = insert.columns.clone();
        let subs = compiler.into_subs();
        Ok((InsertPlan { schema, subs, rows, columns, defaults, checks, conflict, returning }, row_query))
    }

    /// Plans an INSERT whose rows the caller supplies.
    pub(crate) fn insert_given(&self, insert: &Insert) -> Result<InsertPlan, NotShort> {
        let empty = Insert { source: InsertSource::Values(Vec::new()), ..insert.clone() };
        let (plan, _) = self.insert(&empty)?;
        Ok(InsertPlan { rows: InsertRows::Given, ..plan })
    }

    /// Plans UPDATE.
    pub(crate) fn update(&self, update: &Update) -> Planned<UpdatePlan> {
        let changed: Vec<usize> = update.assignments.iter().map(|(column, _)| *column).collect();
        self.check_triggers(&update.table, Event::Update, &changed)?;
        let schema = self.write_schema(&update.table, true)?;
        let lock = lock_for(&schema.tables[0].shape, &changed);
        let here = update.with.is_empty() && update.from.is_empty() && !self.options.away;
        if here && let Ok(plan) = self.update_on_core(update, lock) {
            return Ok((plan, None));
        }
        let found = update.key_query();
        let mut compiler = Compiler::new(self);
        let place = found.key_columns;
        map_other_columns(&found, &mut compiler);
        let assign = |(at, column): (usize, &usize)| (*column, Code::Column { source: 1, column: (place + at) as u16 });
        compiler.map_relation(update.rel, 0);
        let plan = UpdatePlan {
            schema,
            find: Find::Given,
            assignments: changed.iter().enumerate().map(assign).collect(),
            checks: checks(&update.checks, &mut compiler)?,
            returning: targets(&update.returning, &mut compiler)?,
            lock,
            subs: compiler.into_subs(),
        };
        Ok((plan, Some(found.query)))
    }

    fn update_on_core(&self, update: &Update, lock: LockMode) -> Result<UpdatePlan, NotShort> {
        let mut compiler = Compiler::new(self);
        let from = [table_item(update.rel, &update.table, &update.alias)];
        let find = self.find(&from, update.filter.as_ref(), &mut compiler)?;
        Ok(UpdatePlan {
            schema: self.write_schema(&update.table, true)?,
            find,
            assignments: pairs(&update.assignments, &mut compiler)?,
            checks: checks(&update.checks, &mut compiler)?,
            returning: targets(&update.returning, &mut compiler)?,
            lock,
            subs: compiler.into_subs(),
        })
    }

    /// Plans DELETE.
    pub(crate) fn delete(&self, delete: &Delete) -> Planned<DeletePlan> {
        self.check_triggers(&delete.table, Event::Delete, &[])?;
        let here = delete.with.is_empty() && delete.using.is_empty() && !self.options.away;
        if here && let Ok(plan) = self.delete_on_core(delete) {
            return Ok((plan, None));
        }
        let found = delete.key_query();
        let mut compiler = Compiler::new(self);
        map_other_columns(&found, &mut compiler);
        compiler.map_relation(delete.rel, 0);
        let plan = DeletePlan {
            schema: self.write_schema(&delete.table, true)?,
            find: Find::Given,
            returning: targets(&delete.returning, &mut compiler)?,
            subs: compiler.into_subs(),
        };
        Ok((plan, Some(found.query)))
    }

    fn delete_on_core(&self, delete: &Delete) -> Result<DeletePlan, NotShort> {
        let mut compiler = Compiler::new(self);
        let from = [table_item(delete.rel, &delete.table, &delete.alias)];
        Ok(DeletePlan {
            schema: self.write_schema(&delete.table, true)?,
            find: self.find(&from, delete.filter.as_ref(), &mut compiler)?,
            returning: targets(&delete.returning, &mut compiler)?,
            subs: compiler.into_subs(),
        })
    }

    /// Plans the scan of the target table, however many rows it reads.
    fn find(&self, from: &[FromItem], filter: Option<&Expr>, compiler: &mut Compiler<'_>) -> Result<Find, NotShort> {
        let flat = Flat::new(from, filter)?;
        // Setting `limited` makes the planner accept an unbounded scan.
        let required = Requirements { wanted: Some(&[]), limited: true, sorts: false };
        let Tables { one_time_filters, mut steps, .. } = self.tables(&flat, &required, compiler)?;
        let step = steps.pop().ok_or(NotShort("no table"))?;
        Ok(Find::OnCore { one_time_filters, step: Box::new(step) })
    }
}

/// Maps the columns of other relations that RETURNING uses to source 1, where they follow the new values.
fn map_other_columns(found: &KeyQuery, compiler: &mut Compiler<'_>) {
    let first = found.key_columns + found.assigned.len();
    for (at, (rel, column, _)) in found.others.iter().enumerate() {
        compiler.map_column(*rel, *column, (1, first + at));
    }
}

fn table_item(rel: RelId, table: &Arc<Table>, alias: &Arc<str>) -> FromItem {
    FromItem::Table { rel, table: table.clone(), alias: alias.clone() }
}

/// Wraps VALUES in a query. Returns `None` if there is no row.
fn values_query(rows: &[Vec<Expr>]) -> Option<Query> {
    let column = |(at, value): (usize, &Expr)| OutputColumn {
        name: format!("column{}", at + 1).into(),
        ty: value.ty(),
        source: None,
    };
    let columns = rows.first()?.iter().enumerate().map(column).collect();
    Some(Query::of(Body::Values(rows.to_vec()), columns))
}

/// Returns the row lock mode of an UPDATE. Changing a column that a foreign key could reference needs the strongest
/// mode.
pub(crate) fn lock_for(shape: &TableShape, changed: &[usize]) -> LockMode {
    let unique = shape.indexes.iter().filter(|index| index.index.key().is_some()).flat_map(|index| &index.parts);
    // A generated column may change whenever another column does.
    let touched = |column: usize| changed.contains(&column) || shape.table.columns[column].generated;
    match shape.key.iter().chain(unique).any(|part| touched(part.column)) {
        true => LockMode::Update,
        false => LockMode::NoKeyUpdate,
    }
}

fn conflict(on: &OnConflict, shape: &TableShape, compiler: &mut Compiler<'_>) -> Result<ConflictPlan, NotShort> {
    let all = std::iter::once(IndexRef::Primary).chain((0..shape.indexes.len()).map(IndexRef::Index));
    let oid = |which: &IndexRef| match (which, &shape.table.key) {
        (IndexRef::Index(index), _) => shape.indexes[*index].index.oid,
        (IndexRef::Primary, TableKey::Primary { oid, .. }) => *oid,
        (IndexRef::Primary, TableKey::RowId) => Oid::default(),
    };
    let chosen = |which: &IndexRef| shape.is_unique(*which) && on.arbiter.is_none_or(|arbiter| arbiter == oid(which));
    let arbiters = all.filter(chosen).collect();
    let excludes = |at: &usize| {
        let index = &shape.indexes[*at];
        index.exclusion.is_some() && on.arbiter.is_none_or(|arbiter| arbiter == index.index.oid)
    };
    let exclusions = (0..shape.indexes.len()).filter(excludes).collect();
    let action = match &on.action {
        TreeAction::Nothing => ConflictAction::Nothing,
        TreeAction::Update { excluded, assignments, filter } => {
            compiler.map_relation(*excluded, 1);
            let changed: Vec<usize> = assignments.iter().map(|(column, _)| *column).collect();
            ConflictAction::Update {
                assignments: pairs(assignments, compiler)?,
                filter: filter.as_ref().map(|filter| compiler.expr(filter)).transpose()?,
                lock: lock_for(shape, &changed),
            }
        }
    };
    Ok(ConflictPlan { arbiters, exclusions, action })
}

/// Compiles CHECK constraints in PostgreSQL's order: the table's by name, then the check options of views.
pub(super) fn checks(checks: &[BoundCheck], compiler: &mut Compiler<'_>) -> Result<Vec<Check>, NotShort> {
    let compile = |check: &BoundCheck| {
        Ok(Check { name: check.name.clone(), view: check.view, code: compiler.expr(&check.expr)? })
    };
    let mut compiled = checks.iter().map(compile).collect::<Result<Vec<_>, NotShort>>()?;
    compiled.sort_by(|a, b| (a.view, &a.name).cmp(&(b.view, &b.name)));
    Ok(compiled)
}

fn targets(targets: &[Target], compiler: &mut Compiler<'_>) -> Result<Box<[Code]>, NotShort> {
    compiler.all(targets.iter().map(|target| &target.expr))
}

pub(super) fn pairs(pairs: &[(usize, Expr)], compiler: &mut Compiler<'_>) -> Result<Vec<(usize, Code)>, NotShort> {
    pairs.iter().map(|(column, value)| Ok((*column, compiler.expr(value)?))).collect()
}
