//! Planning of the foreign keys from and to a written table. A *parent* is a referenced table and a *child* a
//! referencing one.

use std::sync::Arc;

use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_catalog::schema::{ForeignAction, ForeignKey, Oid, Table};
use cairn_sql_catalog::trigger::Event;

use super::{Check, NotShort, Planner};
use crate::catalog_context;
use crate::eval::{Code, Compiler};
use crate::shape::{IndexRef, TableShape};

/// The written table, followed by all tables that referential actions can modify.
pub(crate) struct WriteSchema {
    pub(crate) tables: Vec<WriteTable>,
}

/// A table with its compiled constraints.
pub(crate) struct WriteTable {
    pub(crate) shape: Arc<TableShape>,
    /// The foreign keys from this table.
    pub(crate) parents: Vec<ParentKey>,
    /// The foreign keys that reference this table.
    pub(crate) children: Vec<ChildKey>,
    /// Columns that are NOT NULL.
    pub(crate) not_null: Vec<usize>,
    /// CHECK constraints, for rows that a referential action updates.
    pub(crate) checks: Vec<Check>,
    /// Generated columns. Source 0 is the new row.
    pub(crate) generated: Vec<(usize, Code)>,
}

/// A foreign key, seen from the referencing table.
pub(crate) struct ParentKey {
    pub(crate) key: ForeignKey,
    pub(crate) parent: Arc<TableShape>,
    /// The parent's unique key.
    pub(crate) which: IndexRef,
    /// For each column of that key, the referencing column that supplies its value.
    pub(crate) columns: Vec<usize>,
}

/// A foreign key, seen from the referenced table.
pub(crate) struct ChildKey {
    pub(crate) key: ForeignKey,
    /// Position of the referencing table in [`WriteSchema::tables`].
    pub(crate) child: usize,
    /// The index for finding referencing rows. Without one, the table is scanned.
    pub(crate) index: Option<ChildIndex>,
    /// The defaults of the referencing columns, for SET DEFAULT.
    pub(crate) defaults: Vec<(usize, Code)>,
}

/// An index that begins with a foreign key's columns.
pub(crate) struct ChildIndex {
    pub(crate) which: IndexRef,
    /// For each leading column of the index, the referenced column that supplies its value.
    pub(crate) columns: Vec<usize>,
}

impl Planner<'_> {
    /// Collects the tables that a write to `table` can affect. `removes` is set if the write can delete or change keys,
    /// so that referencing tables matter.
    pub(crate) fn write_schema(&self, table: &Arc<Table>, removes: bool) -> Result<WriteSchema, NotShort> {
        let mut schema = WriteSchema { tables: Vec::new() };
        let mut pending = vec![table.oid];
        let mut at = 0;
        while let Some(oid) = pending.get(at).copied() {
            at += 1;
            let table = match oid == table.oid {
                true => table,
                false => self.table(oid)?,
            };
            let children = match removes && !table.references_off {
                true => self.children(table, &mut pending)?,
                false => Vec::new(),
            };
            let looked_at = table.foreign_keys.iter().filter(|key| !table.references_off && !key.apart);
            let parents = looked_at.map(|key| self.parent(key)).collect::<Result<_, _>>()?;
            let not_null = table.live_columns().filter(|(_, column)| column.not_null).map(|(at, _)| at).collect();
            // The statement carries the checks of its own table. Referential actions need them for other tables, and
            // for a self-referencing one.
            let follows = at > 1 || table.referenced_by.iter().any(|(child, _)| *child == table.oid);
            let checks = if removes && follows { self.table_checks(table)? } else { Vec::new() };
            let generated = self.generated(table)?;
            schema.tables.push(WriteTable { shape: self.shape(table), parents, children, not_null, checks, generated });
        }
        Ok(schema)
    }

    /// Rejects a write that would fire triggers, unless the caller fires them.
    pub(crate) fn check_triggers(&self, table: &Table, event: Event, changed: &[usize]) -> Result<(), NotShort> {
        let calls = || table.calls_triggers(event) || !self.catalog.keys_to_triggers(table, event, changed).is_empty();
        match !self.options.triggers_called && calls() {
            true => Err(NotShort("this kind of statement on a table with triggers")),
            false => Ok(()),
        }
    }

    fn table(&self, oid: Oid) -> Result<&Arc<Table>, NotShort> {
        self.catalog.table(oid).ok_or(NotShort("a foreign key that involves a dropped table"))
    }

    pub(crate) fn parent(&self, key: &ForeignKey) -> Result<ParentKey, NotShort> {
        let parent = self.shape(self.table(key.target)?);
        let unique = std::iter::once(IndexRef::Primary).chain((0..parent.indexes.len()).map(IndexRef::Index));
        let fits = |which: &IndexRef| {
            let parts = parent.parts(*which);
            parent.is_unique(*which)
                && parent.is_total(*which)
                && parts.len() == key.target_columns.len()
                && parts.iter().all(|part| key.target_columns.contains(&part.column))
        };
        let which = { unique }.find(fits).ok_or(NotShort("a foreign key that references no unique key"))?;
        let source = |column: usize| {
            let at = key.target_columns.iter().position(|target| *target == column);
            key.columns[at.expect("the key's columns are the target's")]
        };
        let columns = parent.parts(which).iter().map(|part| source(part.column)).collect();
        Ok(ParentKey { key: key.clone(), which, columns, parent })
    }

    pub(crate) fn table_checks(&self, table: &Arc<Table>) -> Result<Vec<Check>, NotShort> {
        let settings = BindSettings::default();
        let bind = |check| {
            let bound = catalog_context::with(self.catalog, |context| {
                Binder::new(self.catalog, &settings, context, Vec::new()).table_check(table, check)
            });
            let (rel, bound) = bound.map_err(|_| NotShort("a CHECK constraint that cannot be bound"))?;
            let mut compiler = Compiler::new(self);
            compiler.map_relation(rel, 0);
            Ok(Check { code: compiler.expr(&bound.expr)?, name: bound.name, view: false })
        };
        let mut checks = table.checks.iter().map(bind).collect::<Result<Vec<_>, _>>()?;
        checks.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(checks)
    }

    /// Compiles the expressions of the table's generated columns.
    pub(crate) fn generated(&self, table: &Arc<Table>) -> Result<Vec<(usize, Code)>, NotShort> {
        let settings = BindSettings::default();
        let compile = |(column, _)| {
            let bound = catalog_context::with(self.catalog, |context| {
                Binder::new(self.catalog, &settings, context, Vec::new()).table_generated(table, column)
            });
            let (rel, value) = bound.map_err(|_| NotShort("a generated column that cannot be bound"))?;
            let mut compiler = Compiler::new(self);
            compiler.map_relation(rel, 0);
            Ok((column, compiler.expr(&value)?))
        };
        table.live_columns().filter(|(_, column)| column.generated).map(compile).collect()
    }

    /// Compiles the defaults for a SET DEFAULT action.
    fn set_defaults(&self, child: &Table, key: &ForeignKey) -> Result<Vec<(usize, Code)>, NotShort> {
        if key.on_delete != ForeignAction::SetDefault && key.on_update != ForeignAction::SetDefault {
            return Ok(Vec::new());
        }
        let settings = BindSettings::default();
        let mut defaults = Vec::new();
        for column in &key.columns {
            let bound = catalog_context::with(self.catalog, |context| {
                Binder::new(self.catalog, &settings, context, Vec::new()).table_default(child, *column)
            });
            if let Some(default) = bound.map_err(|_| NotShort("a default that cannot be bound"))? {
                defaults.push((*column, Compiler::new(self).expr(&default)?));
            }
        }
        Ok(defaults)
    }

    fn children(&self, table: &Arc<Table>, pending: &mut Vec<Oid>) -> Result<Vec<ChildKey>, NotShort> {
        let mut children = Vec::new();
        for (child, constraint) in &table.referenced_by {
            let child_table = self.table(*child)?;
            let Some(key) = child_table.foreign_keys.iter().find(|key| key.oid == *constraint) else { continue };
            if key.apart {
                continue;
            }
            let position = match pending.iter().position(|oid| oid == child) {
                Some(position) => position,
                None => {
                    pending.push(*child);
                    pending.len() - 1
                }
            };
            let shape = self.shape(child_table);
            children.push(ChildKey {
                key: key.clone(),
                child: position,
                index: child_index(&shape, key),
                defaults: self.set_defaults(child_table, key)?,
            });
        }
        Ok(children)
    }
}

fn child_index(shape: &TableShape, key: &ForeignKey) -> Option<ChildIndex> {
    let count = key.columns.len();
    let fits = |which: &IndexRef| {
        let parts = shape.parts(*which);
        shape.is_total(*which)
            && parts.len() >= count
            && parts[..count].iter().all(|part| key.columns.contains(&part.column))
    };
    let which = std::iter::once(IndexRef::Primary).chain((0..shape.indexes.len()).map(IndexRef::Index)).find(fits)?;
    let referenced = |column: usize| {
        let at = key.columns.iter().position(|own| *own == column);
        key.target_columns[at.expect("the index's columns are the key's")]
    };
    let columns = shape.parts(which)[..count].iter().map(|part| referenced(part.column)).collect();
    Some(ChildIndex { which, columns })
}
