//! Cross-shard foreign keys. As in PostgreSQL, they are enforced by queries in the same transaction.
//!
//! ```text
//!   child inserted, or its key changed    SELECT ... FROM parent ... FOR KEY SHARE
//!   parent deleted, or its key changed    SELECT, DELETE or UPDATE of its children, on all their replica sets
//! ```
//!
//! The lock on the parent row serializes the two. A transaction that removes the parent waits for those that reference
//! it, and then sees their rows. A transaction that comes later finds no parent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_binder::ddl::{AlterTable, Ddl};
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{ForeignAction, ForeignKey, Table};
use cairn_sql_short::apart;
use cairn_sql_types::comparison::KeyValue;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::key::KeyColumn;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use super::concerns::{Change, Concern};
use super::gather::ROWS_MAX;
use super::join::Branches;
use super::news::Rows;
use super::refused;
use super::seat::Seat;
use super::spread::{columns, names, parameters, set_of, whole_row};
use crate::failure::Failure;
use crate::session::Session;

/// Maximum number of keys per statement.
const VALUES_AT_ONCE: usize = 1_000;

/// A set of key values, indexed by their encoding.
type Values = BTreeMap<Vec<u8>, Vec<Datum>>;

/// A deferred foreign key check.
pub(super) struct Due {
    /// The referencing table and its foreign key.
    key: (Oid, Oid),
    values: Values,
    /// The check is for removed parent keys, not for new child rows.
    is_gone: bool,
    /// The savepoint depth at which the check has passed, if it has. A rollback to one of those savepoints makes it
    /// pending again.
    held: Option<usize>,
}

impl Branches {
    /// Returns the number of deferred checks, for a savepoint to record.
    pub(crate) fn count_due(&self) -> usize {
        self.due.len()
    }

    /// Restores the deferred checks after a rollback to a savepoint, which recorded `count`.
    pub(crate) fn take_back_due(&mut self, savepoint: usize, count: usize) {
        self.due.truncate(count);
        self.due.iter_mut().for_each(|due| due.held = due.held.filter(|savepoints| *savepoints <= savepoint));
    }

    /// Returns whether changes of a table have pending deferred checks.
    pub(crate) fn has_due(&self, table: &Table) -> bool {
        let is_of_table =
            |due: &Due| if due.is_gone { table.referenced_by.contains(&due.key) } else { due.key.0 == table.oid };
        self.due.iter().any(|due| due.held.is_none() && is_of_table(due))
    }
}

/// A referenced key that was removed by deleting or updating its row.
struct Gone {
    old: Vec<Datum>,
    /// The row's new key, if it is known.
    new: Option<Vec<Datum>>,
    /// The row was deleted.
    deletes: bool,
}

impl Gone {
    fn of(change: &Change, table: &Table, key: &ForeignKey) -> Option<Self> {
        let old = values_of(change.before.as_ref()?, &key.target_columns)?;
        let now = |row: &Vec<Datum>| key.target_columns.iter().map(|column| row[*column].clone()).collect();
        let new: Option<Vec<Datum>> = change.after.as_ref().map(now);
        let ty = |at: usize| table.columns[key.target_columns[at]].ty.id;
        let is_same =
            |new: &Vec<Datum>| old.iter().zip(new).enumerate().all(|(at, (one, other))| one.same(ty(at), other));
        let stays = new.as_ref().is_some_and(is_same);
        (!stays).then(|| Self { old, deletes: change.deletes && new.is_none(), new })
    }

    fn action(&self, key: &ForeignKey) -> ForeignAction {
        if self.deletes { key.on_delete } else { key.on_update }
    }
}

impl Session {
    /// Enforces the foreign keys of changed rows: checks that their parents exist, and runs the referential actions on
    /// their children.
    pub(super) async fn settle_references(
        &mut self,
        concern: &Concern,
        changes: &[Change],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        if self.settings.decoded().replica {
            return Ok(());
        }
        let table = &concern.table;
        for key in &concern.parents {
            let mut wanted = Values::new();
            for change in changes {
                let Some(row) = &change.after else { continue };
                let Some(values) = self.referring(table, key, row)? else { continue };
                let known = change.before.as_ref().and_then(|before| values_of(before, &key.columns));
                let bytes = bytes_of(table, &key.columns, &values)?;
                if known.map(|known| bytes_of(table, &key.columns, &known)).transpose()?.as_ref() != Some(&bytes) {
                    wanted.insert(bytes, values);
                }
            }
            if !wanted.is_empty() && !self.put_off(table, key, &mut wanted, false) {
                let missing = self.missing_parents(key, &wanted, deadline).await?;
                if let Some(values) = missing.into_values().next() {
                    self.check_reads_of([table.oid, key.target], deadline).await?;
                    return Err(self.no_parent(table, key, &values)?.into());
                }
            }
        }
        for (child, key) in &concern.children {
            self.settle_children(table, child, key, changes, deadline).await?;
        }
        Ok(())
    }

    /// Returns the foreign key values of a row, or `None` if it references no row. Enforces MATCH FULL.
    fn referring(&self, table: &Arc<Table>, key: &ForeignKey, row: &[Datum]) -> Result<Option<Vec<Datum>>, SqlError> {
        let values = values_of(row, &key.columns);
        if values.is_none() && key.match_full && key.columns.iter().any(|column| !row[*column].is_null()) {
            let catalog = self.catalog();
            return self.with_eval(|context| Err(apart::mixed_nulls(table, key, &catalog, context)));
        }
        Ok(values)
    }

    /// Queues the check if the constraint is deferred. Returns whether it is.
    fn put_off(&mut self, table: &Table, key: &ForeignKey, values: &mut Values, is_gone: bool) -> bool {
        let deferred = |active: &crate::block::Active| active.deferrals.is_deferred(key.oid, key.deferral);
        if !self.state.active_ref().is_some_and(deferred) {
            return false;
        }
        let values = std::mem::take(values);
        let newest = self.state.active_ref().and_then(|active| active.savepoints.last());
        let mut since = self.far.due.iter_mut().skip(newest.map_or(0, |savepoint| savepoint.due));
        match since.find(|due| due.key == (table.oid, key.oid) && due.is_gone == is_gone && due.held.is_none()) {
            Some(due) => due.values.extend(values),
            None => self.far.due.push(Due { key: (table.oid, key.oid), values, is_gone, held: None }),
        }
        true
    }

    /// Runs the deferred checks whose constraints are now immediate. With `at_end`, runs all of them.
    pub(crate) async fn settle_due_apart(&mut self, at_end: bool, deadline: Option<Instant>) -> Result<(), Failure> {
        let savepoints = self.state.active_ref().map_or(0, |active| active.savepoints.len());
        for at in 0..self.far.due.len() {
            let (catalog, due) = (self.catalog(), &self.far.due[at]);
            let Some(table) = catalog.table(due.key.0).filter(|_| due.held.is_none()) else { continue };
            let Some(key) = table.foreign_keys.iter().find(|key| key.oid == due.key.1) else { continue };
            let waits = |active: &crate::block::Active| active.deferrals.is_deferred(key.oid, key.deferral);
            if !at_end && self.state.active_ref().is_some_and(waits) {
                continue;
            }
            let parent = catalog.table(key.target).filter(|_| due.is_gone);
            let missing = self.missing_parents(key, &due.values.clone(), deadline).await?;
            if let Some(values) = self.first_referring(table, key, &missing, deadline).await? {
                self.check_reads_of([table.oid, key.target], deadline).await?;
                return Err(match parent {
                    Some(parent) => self.still_referenced(parent, &values, table, key)?,
                    None => self.no_parent(table, key, &values)?,
                }
                .into());
            }
            self.far.due[at].held = Some(savepoints);
        }
        if savepoints == 0 {
            self.far.due.retain(|due| due.held.is_none());
        }
        Ok(())
    }

    fn no_parent(&self, table: &Arc<Table>, key: &ForeignKey, values: &[Datum]) -> Result<SqlError, SqlError> {
        let catalog = self.catalog();
        self.with_eval(|context| Ok(apart::no_parent(table, key, values, &catalog, context)))
    }

    fn still_referenced(
        &self,
        parent: &Arc<Table>,
        values: &[Datum],
        child: &Arc<Table>,
        key: &ForeignKey,
    ) -> Result<SqlError, SqlError> {
        let catalog = self.catalog();
        self.with_eval(|context| Ok(apart::still_referenced(parent, values, child, key, &catalog, context)))
    }

    /// Returns the foreign key values that have no parent row. Locks the parents of the others.
    pub(super) async fn missing_parents(
        &mut self,
        key: &ForeignKey,
        wanted: &Values,
        deadline: Option<Instant>,
    ) -> Result<Values, Failure> {
        let mut missing = wanted.clone();
        let target = self.share_table(key.target, deadline).await?;
        let types: Vec<TypeId> = key.target_columns.iter().map(|column| target.columns[*column].ty.id).collect();
        // Index the values by their encoding in the referenced columns' types.
        let mut there: BTreeMap<Vec<u8>, (&Vec<u8>, Vec<Datum>)> = BTreeMap::new();
        for (own, values) in wanted {
            if let Some(values) = in_types(values, &types) {
                there.insert(bytes_of(&target, &key.target_columns, &values)?, (own, values));
            }
        }
        let concerns = self.concerns();
        let lists = concerns.tables.get(&target.oid).map_or(&[][..], |concern| &concern.keys);
        let count = key.target_columns.len();
        if let Some((list_key, list)) = lists.iter().find(|(list, _)| list.is_over(&key.target_columns)) {
            let mut listed: BTreeMap<Vec<u8>, &Vec<u8>> = BTreeMap::new();
            for (own, values) in there.values() {
                let row = whole_row(&target, &key.target_columns, values.iter().cloned());
                if let Some(entry) = self.with_eval(|context| list_key.of_row(&row, context))? {
                    listed.insert(entry, own);
                }
            }
            let keys = listed.keys().cloned().collect();
            for (found, _) in self.places_of(*list, keys, deadline).await? {
                listed.get(&found.1).map(|own| missing.remove(*own));
            }
            return Ok(missing);
        }
        let mut by_set: BTreeMap<usize, Vec<Vec<Datum>>> = BTreeMap::new();
        for (_, values) in there.values() {
            let value_of =
                |column: &usize| key.target_columns.iter().position(|own| own == column).map(|at| values[at].clone());
            let set = match target.spread {
                None => 0,
                Some(_) => {
                    let place: Option<Vec<Datum>> = columns(&target).iter().map(value_of).collect();
                    set_of(
                        &target,
                        &place.ok_or_else(|| SqlError::internal("referenced key has no global unique index"))?,
                    )?
                }
            };
            by_set.entry(set).or_default().push(values.clone());
        }
        for (set, rows) in by_set {
            for rows in rows.chunks(VALUES_AT_ONCE) {
                let text = format!(
                    "SELECT {0} FROM {1} WHERE ({0}) IN ({2}) FOR KEY SHARE",
                    names(&target, &key.target_columns),
                    self.full_name(&target),
                    parameters(rows.len(), count, 0)
                );
                for found in self
                    .ask_table(&target, Some(set), &key.target_columns, &text, &types, rows, &types, deadline)
                    .await?
                {
                    if let Some((own, _)) = there.get(&bytes_of(&target, &key.target_columns, &found)?) {
                        missing.remove(*own);
                    }
                }
            }
        }
        Ok(missing)
    }

    /// Returns one of these key values that a child row references, if there is any.
    async fn first_referring(
        &mut self,
        child: &Arc<Table>,
        key: &ForeignKey,
        wanted: &Values,
        deadline: Option<Instant>,
    ) -> Result<Option<Vec<Datum>>, Failure> {
        let types: Vec<TypeId> = key.columns.iter().map(|column| child.columns[*column].ty.id).collect();
        let rows: Vec<Vec<Datum>> = wanted.values().cloned().collect();
        for rows in rows.chunks(VALUES_AT_ONCE) {
            let text = format!(
                "SELECT {0} FROM {1} WHERE ({0}) IN ({2}) LIMIT 1",
                names(child, &key.columns),
                self.full_name(child),
                parameters(rows.len(), types.len(), 0)
            );
            let found = self.ask_table(child, None, &key.columns, &text, &types, rows, &types, deadline).await?;
            if let Some(found) = found.into_iter().next() {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Runs the referential actions of one foreign key for changed parent rows.
    async fn settle_children(
        &mut self,
        table: &Arc<Table>,
        child: &Arc<Table>,
        key: &ForeignKey,
        changes: &[Change],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        if !changes.iter().any(|change| Gone::of(change, table, key).is_some()) {
            return Ok(());
        }
        let child = &self.share_table(child.oid, deadline).await?;
        let types: Vec<TypeId> = key.columns.iter().map(|column| child.columns[*column].ty.id).collect();
        let (mut kept, mut unknown) = (Values::new(), Values::new());
        let (mut deleted, mut updated) = (Vec::new(), Vec::new());
        for gone in changes.iter().filter_map(|change| Gone::of(change, table, key)) {
            let Some(own) = in_types(&gone.old, &types) else { continue };
            match gone.action(key) {
                ForeignAction::NoAction | ForeignAction::Restrict => kept.extend(one(child, key, &own)?),
                ForeignAction::Cascade if gone.deletes => deleted.push(own),
                ForeignAction::Cascade if gone.new.is_none() => unknown.extend(one(child, key, &own)?),
                _ => updated.push((own, gone)),
            }
        }
        let restricts =
            |change| Gone::of(change, table, key).is_some_and(|gone| gone.action(key) == ForeignAction::Restrict);
        self.check_no_children(table, child, key, kept, changes.iter().any(restricts), deadline).await?;
        if self.first_referring(child, key, &unknown, deadline).await?.is_some() {
            let what = "cross-shard ON UPDATE CASCADE for several changed keys in one statement";
            return Err(refused(what).into());
        }
        for rows in deleted.chunks(VALUES_AT_ONCE) {
            let text = format!("DELETE FROM {} WHERE {}", self.full_name(child), refer_to(child, key, rows.len()));
            self.ask_table(child, None, &key.columns, &text, &types, rows, &[], deadline).await?;
        }
        for (own, gone) in updated {
            let old = one(child, key, &own)?;
            self.update_children(child, key, own, &gone, &types, deadline).await?;
            if gone.action(key) == ForeignAction::SetDefault {
                // The default may equal the removed key.
                self.check_no_children(table, child, key, old, false, deadline).await?;
            }
        }
        Ok(())
    }

    /// Fails with 23503 if child rows reference removed keys. With `restricts`, it does so even if another parent row
    /// now has the key.
    async fn check_no_children(
        &mut self,
        table: &Arc<Table>,
        child: &Arc<Table>,
        key: &ForeignKey,
        mut gone: Values,
        restricts: bool,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        if gone.is_empty() || (!restricts && self.put_off(child, key, &mut gone, true)) {
            return Ok(());
        }
        // Another row of the statement may now have the key.
        let missing = if restricts { gone } else { self.missing_parents(key, &gone, deadline).await? };
        let Some(values) = self.first_referring(child, key, &missing, deadline).await? else { return Ok(()) };
        self.check_reads_of([child.oid, table.oid], deadline).await?;
        Err(self.still_referenced(table, &values, child, key)?.into())
    }

    /// Applies ON UPDATE CASCADE, SET NULL or SET DEFAULT to the children of one removed key.
    async fn update_children(
        &mut self,
        child: &Arc<Table>,
        key: &ForeignKey,
        own: Vec<Datum>,
        gone: &Gone,
        types: &[TypeId],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let set_columns = match key.set_on_delete.as_slice() {
            [_, ..] if gone.deletes => &key.set_on_delete,
            _ => &key.columns,
        };
        if child.clusters.len() > 1 && set_columns.iter().any(|column| columns(child).contains(column)) {
            return match self.first_referring(child, key, &one(child, key, &own)?, deadline).await? {
                None => Ok(()),
                Some(_) => Err(refused("a referential action that changes a DISTRIBUTED BY column").into()),
            };
        }
        let action = gone.action(key);
        let value = |(at, column): (usize, &usize)| {
            let name = quote_ident(&child.columns[*column].name);
            match action {
                ForeignAction::Cascade => format!("{name} = ${}", types.len() + at + 1),
                ForeignAction::SetDefault => format!("{name} = DEFAULT"),
                _ => format!("{name} = NULL"),
            }
        };
        let set: Vec<String> = set_columns.iter().enumerate().map(value).collect();
        let (name, refer) = (self.full_name(child), refer_to(child, key, 1));
        let text = format!("UPDATE {name} SET {} WHERE {refer}", set.join(", "));
        let mut values = own;
        if let (ForeignAction::Cascade, Some(new)) = (action, &gone.new) {
            values.extend(in_types(new, types).ok_or_else(|| {
                let message = "value out of range for the referencing column";
                SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
            })?);
        }
        // The new values have the same types as the old ones.
        self.ask_table(child, None, &key.columns, &text, types, &[values], &[], deadline).await.map(drop)
    }

    /// Validates existing rows against the cross-shard foreign keys that an ALTER TABLE adds, validates or retypes.
    pub(super) async fn check_new_references(&mut self, ddl: &Ddl, deadline: Option<Instant>) -> Result<(), Failure> {
        let Ddl::AlterTable { table, actions, .. } = ddl else { return Ok(()) };
        let catalog = self.catalog();
        let Some(altered) = catalog.table(table.oid) else { return Ok(()) };
        let is_asked = |own: &Table, key: &ForeignKey, action: &AlterTable| match action {
            AlterTable::AddForeignKey(new) => own.oid == altered.oid && *new.name == *key.name,
            AlterTable::ValidateConstraint { name } => own.oid == altered.oid && **name == *key.name,
            AlterTable::SetTypes { columns, .. } => columns.iter().filter(|new| !new.keeps).any(|new| {
                own.oid == altered.oid && key.columns.contains(&new.column)
                    || key.target == altered.oid && key.target_columns.contains(&new.column)
            }),
            _ => false,
        };
        let others: BTreeSet<Oid> =
            altered.referenced_by.iter().map(|(other, _)| *other).chain([altered.oid]).collect();
        let tables = others.into_iter().filter_map(|other| catalog.table(other));
        let keys = tables.flat_map(|table| table.foreign_keys.iter().map(move |key| (table, key)));
        let keys = keys.filter(|(table, key)| {
            key.apart && !key.not_valid && actions.iter().any(|action| is_asked(table, key, action))
        });
        for (table, key) in keys {
            self.outlast_commits(std::slice::from_ref(table), deadline).await?;
            self.see_all_rows(table.oid)?;
            // A SERIALIZABLE transaction has a different snapshot on each replica set. That of the parents must not be
            // older than that of the children.
            if self.state.active_ref().is_some_and(|active| active.isolation == IsolationLevel::Serializable) {
                let parent = catalog.table(key.target).cloned();
                self.see_all_rows_there(parent.as_slice(), "ACCESS SHARE", deadline).await?;
                self.see_all_rows(key.target)?;
            }
            let types: Vec<TypeId> = key.columns.iter().map(|column| table.columns[*column].ty.id).collect();
            let given =
                key.columns.iter().map(|column| format!("{} IS NOT NULL", quote_ident(&table.columns[*column].name)));
            let query = format!(
                "SELECT DISTINCT {} FROM {} WHERE {}",
                names(table, &key.columns),
                self.full_name(table),
                given.collect::<Vec<_>>().join(" OR ")
            );
            let check = async |session: &mut Self, rows: Vec<Vec<Datum>>| {
                let mut wanted = Values::new();
                for values in rows {
                    let row = whole_row(table, &key.columns, values);
                    if let Some(values) = session.referring(table, key, &row)? {
                        wanted.insert(bytes_of(table, &key.columns, &values)?, values);
                    }
                }
                match session.missing_parents(key, &wanted, deadline).await?.into_values().next() {
                    Some(values) => Err(session.no_parent(table, key, &values)?.into()),
                    None => Ok(()),
                }
            };
            match Seat::of_table(table) {
                None => {
                    let rows = self.run_own(&query, &[], &[], deadline).await?;
                    check(self, rows).await?;
                }
                Some(seat) => {
                    for set in &seat.sets {
                        self.in_batches(set, &query, &types, deadline, check).await?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Runs a statement on one table, locally or on all its replica sets. If `set` is given, runs it only on that
    /// replica set.
    #[expect(clippy::too_many_arguments, reason = "a statement, its values, its answers")]
    async fn ask_table(
        &mut self,
        table: &Arc<Table>,
        set: Option<usize>,
        key_columns: &[usize],
        text: &str,
        types: &[TypeId],
        rows: &[Vec<Datum>],
        answers: &[TypeId],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let all_types = types.iter().copied().cycle().take(rows.iter().map(Vec::len).sum());
        self.far.deletes = text.starts_with("DELETE");
        let Some(seat) = Seat::of_table(table) else {
            self.look_again()?;
            self.far.hears_itself = true;
            let (types, values): (Vec<TypeId>, Vec<Datum>) = all_types.zip(rows.iter().flatten().cloned()).unzip();
            self.far.as_owner = true;
            let found = Box::pin(self.run_own(text, &types, &values, deadline)).await;
            self.far.as_owner = false;
            return found;
        };
        let values = self.binary(all_types.zip(rows.iter().flatten()))?;
        let mut found = Vec::new();
        let changes = !text.starts_with("SELECT");
        // The parent's lock must last until the child commits, even if its replica set crashes. That replica set must
        // therefore prepare.
        let works = changes || text.ends_with("FOR KEY SHARE");
        let is_keyed = !changes && set.is_some() && key_columns == table.primary_key();
        self.far.about = match is_keyed {
            true => Some((self.rows_with_keys(table, rows)?, works)),
            false if self.has_references_there(table) => None,
            false => {
                let mut any = Rows::default();
                any.add(table.oid, None);
                Some((any, works))
            }
        };
        for (at, cluster) in seat.sets.iter().enumerate() {
            if set.is_none_or(|set| set == at) {
                found.extend(self.answers_of(cluster, (text, &values), answers, ROWS_MAX, deadline).await?);
            }
        }
        Ok(found)
    }
}

/// Returns the values of a key's columns, or `None` if one is NULL and the row references nothing.
fn values_of(row: &[Datum], columns: &[usize]) -> Option<Vec<Datum>> {
    columns.iter().map(|column| Some(row[*column].clone()).filter(|value| !value.is_null())).collect()
}

/// Converts values to other types, if those can represent them exactly.
fn in_types(values: &[Datum], types: &[TypeId]) -> Option<Vec<Datum>> {
    let exact = values.iter().zip(types).map(|(value, ty)| match KeyValue::of(value.clone(), *ty) {
        KeyValue::Exact(value) => Some(value),
        KeyValue::Null | KeyValue::Below | KeyValue::Above => None,
    });
    exact.collect()
}

/// Builds the condition that matches the child rows of `keys` parameter rows.
fn refer_to(child: &Table, key: &ForeignKey, keys: usize) -> String {
    format!("({}) IN ({})", names(child, &key.columns), parameters(keys, key.columns.len(), 0))
}

fn one(table: &Table, key: &ForeignKey, values: &[Datum]) -> Result<Values, SqlError> {
    Ok([(bytes_of(table, &key.columns, values)?, values.to_vec())].into())
}

fn bytes_of(table: &Table, columns: &[usize], values: &[Datum]) -> Result<Vec<u8>, SqlError> {
    let mut bytes = Vec::new();
    for (column, value) in columns.iter().zip(values) {
        let part = KeyColumn { ty: table.columns[*column].ty.id, order: KeyOrder::ASC, nullable: false };
        part.encode(value, &mut KeyWriter::new(&mut bytes))?;
    }
    Ok(bytes)
}
