//! The inheritance of indexes, constraints and row triggers by partitions.
//!
//! A command changes only the partitioned table. [`DdlContext::propagate`] then compares it with its previous
//! definition, and makes the same change to every partition. Attaching a partition is the case without a previous
//! definition.

use std::sync::Arc;

use cairn_sql_binder::partition_index_name;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::generated_names::{first_free, is_constraint_name_used, join_column_names};
use cairn_sql_catalog::partition::ColumnMap;
use cairn_sql_catalog::schema::{Check, ForeignKey, Index, IndexColumn, IndexKey, Relation, Table, TableKey};
use cairn_sql_catalog::trigger::Trigger;
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::Task;
use cairn_sql_types::{SqlError, SqlState};

use crate::ddl::partition::check_definition;
use crate::ddl::{DdlContext, stop_from_catalog_error};

/// Returns whether a table has an index, a foreign key or a trigger with this OID.
fn has_object(table: &Table, oid: Oid) -> bool {
    table.index_oids().any(|own| own == oid)
        || table.foreign_keys.iter().any(|key| key.oid == oid)
        || table.triggers.iter().any(|trigger| trigger.oid() == oid)
}

/// Returns an index of the parent with the partition's column positions.
fn mapped_index(index: &Index, map: &ColumnMap) -> Index {
    let column = |column: &IndexColumn| match column.column() {
        Some(at) => IndexColumn { key: IndexKey::Column(map.position(at)), ..column.clone() },
        None => column.clone(),
    };
    Index {
        columns: index.columns.iter().map(column).collect(),
        include: map.positions(&index.include),
        ..index.clone()
    }
}

/// Returns whether a partition's index can stand for the parent's, whose positions have been mapped.
fn is_equivalent(own: &Index, wanted: &Index) -> bool {
    (own.method, own.unique, own.nulls_equal, own.deferral)
        == (wanted.method, wanted.unique, wanted.nulls_equal, wanted.deferral)
        && (&own.columns, &own.include, &own.predicate) == (&wanted.columns, &wanted.include, &wanted.predicate)
        && !own.is_exclusion()
        && (own.constraint.is_some() || wanted.constraint.is_none())
}

impl DdlContext<'_> {
    /// Applies to the partitions whatever has changed in a table's indexes, constraints and triggers since `before`.
    pub(crate) fn propagate(&mut self, before: &Table) -> Result<(), Stop> {
        let Some(table) = self.catalog().table(before.oid).filter(|table| table.is_in_partition_tree()).cloned() else {
            return Ok(());
        };
        check_definition(self.catalog(), &table)?;
        let partitions: Vec<Oid> = self.catalog().partitions(&table).iter().map(|partition| partition.oid).collect();
        partitions.into_iter().try_for_each(|partition| self.inherit(&table, Some(before), partition))
    }

    /// Updates one partition, and then its own partitions.
    pub(crate) fn inherit(&mut self, parent: &Arc<Table>, before: Option<&Table>, partition: Oid) -> Result<(), Stop> {
        if self.is_participant {
            return Ok(());
        }
        let old = self.table(partition)?;
        let (map, is_new) = (ColumnMap::new(parent, &old), |oid| before.is_none_or(|before| !has_object(before, oid)));
        for (own, _) in
            old.partition_of().iter().flat_map(|link| &link.inherited).filter(|(_, of)| !has_object(parent, *of))
        {
            drop_inherited(self, partition, *own)?;
        }
        if let TableKey::Primary { oid, columns, .. } = &parent.key
            && is_new(*oid)
        {
            inherit_primary_key(self, partition, *oid, &map.positions(columns))?;
        }
        for index in parent.indexes.iter().filter(|index| is_new(index.oid)) {
            inherit_index(self, partition, mapped_index(index, &map))?;
        }
        inherit_checks(self, parent, before, partition)?;
        for key in
            parent.foreign_keys.iter().filter(|key| before.is_none_or(|before| !before.foreign_keys.contains(key)))
        {
            inherit_foreign_key(self, partition, key, &map)?;
        }
        for trigger in
            parent.triggers.iter().filter(|own| own.row && before.is_none_or(|before| !before.triggers.contains(own)))
        {
            inherit_trigger(self, partition, trigger, &map)?;
        }
        self.propagate(&old)
    }

    /// Executes ALTER INDEX ATTACH PARTITION.
    pub(crate) fn attach_index(
        &mut self,
        (parent, index): (&Arc<Table>, Oid),
        (partition, own): (&Arc<Table>, Oid),
    ) -> Result<(), Stop> {
        let map = ColumnMap::new(parent, partition);
        let is_match = match (parent.index(index), partition.index(own)) {
            (Some(wanted), Some(own)) => is_equivalent(own, &mapped_index(wanted, &map)),
            (None, None) => partition.primary_key() == map.positions(parent.primary_key()),
            _ => false,
        };
        let (invalid, not_ready) = (SqlState::INVALID_OBJECT_DEFINITION, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
        let (name, of) = (self.relation_name(own), self.relation_name(index));
        let (state, detail) = match (partition.parent_object(own), partition.attached_object(index)) {
            _ if partition.partition_of().is_none_or(|link| link.parent != parent.oid) => {
                (not_ready, format!("Index \"{name}\" is not an index on any partition of table \"{}\".", parent.name))
            }
            (Some(attached), _) if attached == index => return Ok(()),
            (Some(_), _) => (not_ready, format!("Index \"{name}\" is already attached to another index.")),
            (_, Some(_)) => {
                (not_ready, format!("Another index is already attached for partition \"{}\".", partition.name))
            }
            _ if !is_match => (invalid, "The index definitions do not match.".to_owned()),
            _ => return put_partition(self, (**partition).clone(), Some((own, index))).map(drop),
        };
        let message = format!("cannot attach index \"{name}\" as a partition of index \"{of}\"");
        Err(SqlError::new(state, message).detail(detail).into())
    }

    /// Raises 2BP01 if an index or a trigger belongs to one of the parent, and so cannot be dropped alone.
    pub(crate) fn check_not_inherited(&self, table: &Table, own: Oid) -> Result<(), Stop> {
        let (Some(of), Some(parent)) = (table.parent_object(own), self.catalog().ancestors(table).next()) else {
            return Ok(());
        };
        if self.is_participant {
            return Ok(());
        }
        let describe = |table: &Table, oid: Oid| match table.triggers.iter().find(|trigger| trigger.oid() == oid) {
            Some(trigger) => format!("trigger {} on {}", trigger.name, self.describe_relation(table.oid)),
            None => self.describe_relation(oid),
        };
        let whole = describe(parent, of);
        let message = format!("cannot drop {} because {whole} requires it", describe(table, own));
        let error = SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message);
        Err(error.hint(format!("You can drop {whole} instead.")).into())
    }
}

/// Stores a changed partition. `link` attaches one of its objects to one of the parent.
fn put_partition(ddl: &mut DdlContext<'_>, mut table: Table, link: Option<(Oid, Oid)>) -> Result<Arc<Table>, Stop> {
    if let Some(mut parent) = table.partitioning.parent.take() {
        let inherited = &mut Arc::make_mut(&mut parent).inherited;
        inherited.retain(|known| has_object(&table, known.0) && Some(*known) != link);
        inherited.extend(link);
        table.partitioning.parent = Some(parent);
    }
    ddl.edit.put_table(table).map_err(stop_from_catalog_error)
}

/// Drops the object of a partition whose counterpart in the parent no longer exists.
fn drop_inherited(ddl: &mut DdlContext<'_>, partition: Oid, own: Oid) -> Result<(), Stop> {
    let table = ddl.table(partition)?;
    match ddl.catalog().relation_by_oid(own).cloned() {
        Some(Relation::Index(_, index)) if index.constraint.is_none() => ddl.drop_one(own)?,
        Some(index) => ddl.drop_constraint(&table, &index.identity().1, false, false)?,
        None => {}
    }
    let mut changed = (*ddl.table(partition)?).clone();
    changed.foreign_keys.retain(|key| key.oid != own);
    changed.triggers.retain(|trigger| trigger.oid() != own);
    put_partition(ddl, changed, None).map(drop)
}

fn inherit_primary_key(
    ddl: &mut DdlContext<'_>,
    partition: Oid,
    of_parent: Oid,
    columns: &[usize],
) -> Result<(), Stop> {
    let mut table = ddl.table(partition)?;
    if table.primary_key() != columns {
        check_no_primary_key(&table)?;
        ddl.add_primary_key(&table, &partition_index_name(ddl.catalog(), &table, &[], "pkey"), columns)?;
        table = ddl.table(partition)?;
    }
    let own = Relation::PrimaryKey(table.clone()).identity().2;
    put_partition(ddl, (*table).clone(), Some((own, of_parent))).map(drop)
}

/// Attaches an equivalent index of the partition to the parent's, or else builds one.
fn inherit_index(ddl: &mut DdlContext<'_>, partition: Oid, wanted: Index) -> Result<(), Stop> {
    let mut table = ddl.table(partition)?;
    // CREATE INDEX adopts an invalid index too, but ATTACH PARTITION does not.
    let is_new = ddl.before.relation_by_oid(wanted.oid).is_none();
    let is_free = |own: &&Arc<Index>| {
        table.parent_object(own.oid).is_none()
            && is_equivalent(own, &wanted)
            && (is_new || ddl.catalog().is_index_valid(&table, own.oid))
    };
    let own = match table.indexes.iter().find(is_free).map(|own| own.oid) {
        Some(own) => own,
        None => {
            let (columns, label) = match wanted.constraint {
                _ if wanted.primary => check_no_primary_key(&table).map(|()| (Vec::new(), "pkey"))?,
                Some(_) => (wanted.column_names(&table), "key"),
                None => (wanted.column_names(&table), "idx"),
            };
            let name = partition_index_name(ddl.catalog(), &table, &columns, label).into();
            table = ddl.add_index(&table, &Index { name, ..wanted.clone() }, wanted.constraint.is_some())?;
            table.indexes.last().map(|own| own.oid).unwrap_or_default()
        }
    };
    put_partition(ddl, (*table).clone(), Some((own, wanted.oid))).map(drop)
}

fn inherit_checks(
    ddl: &mut DdlContext<'_>,
    parent: &Table,
    before: Option<&Table>,
    partition: Oid,
) -> Result<(), Stop> {
    let old = before.map_or(&[][..], |before| &before.checks);
    for check in old.iter().filter(|check| !parent.checks.contains(check)) {
        let table = ddl.table(partition)?;
        match parent.checks.iter().find(|now| now.oid == check.oid) {
            None => ddl.drop_constraint(&table, &check.name, true, false)?,
            Some(now) if now.name != check.name => ddl.rename_constraint(&table, &check.name, &now.name)?,
            Some(now) if !now.not_valid => ddl.validate_constraint(&table, &now.name)?,
            Some(_) => {}
        }
    }
    for check in parent.checks.iter().filter(|check| old.iter().all(|known| known.oid != check.oid)) {
        let table = ddl.table(partition)?;
        let is_same = |own: &Check| own.expression == check.expression && !own.no_inherit;
        match table.checks.iter().find(|own| own.name == check.name) {
            None => ddl.add_check(&table, check)?,
            Some(own) if is_same(own) && own.not_valid && !check.not_valid => {
                ddl.validate_constraint(&table, &own.name)?
            }
            Some(own) if is_same(own) => {}
            Some(own) => {
                let message = format!("constraint \"{}\" for relation \"{}\" already exists", own.name, table.name);
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message).into());
            }
        }
    }
    Ok(())
}

/// Updates the partition's copy of a foreign key, attaches an equivalent key, or adds and validates one.
fn inherit_foreign_key(
    ddl: &mut DdlContext<'_>,
    partition: Oid,
    key: &ForeignKey,
    map: &ColumnMap,
) -> Result<(), Stop> {
    let table = ddl.table(partition)?;
    let mut changed = (*table).clone();
    let (columns, set_on_delete) = (map.positions(&key.columns), map.positions(&key.set_on_delete));
    // A shard receives the rows of each partition separately, so it would check references within the tree too early.
    let is_within_tree = ddl.catalog().ancestors(&table).any(|ancestor| ancestor.oid == key.target);
    let apart = key.apart || is_within_tree && !table.clusters.is_empty();
    let wanted = ForeignKey { columns, set_on_delete, apart, ..key.clone() };
    let like = |own: &ForeignKey| ForeignKey { oid: own.oid, name: own.name.clone(), ..wanted.clone() };
    let attached = table.attached_object(key.oid);
    let fits = |own: &&mut ForeignKey| match attached {
        Some(oid) => own.oid == oid,
        None => table.parent_object(own.oid).is_none() && **own == ForeignKey { apart: own.apart, ..like(own) },
    };
    if let Some(own) = changed.foreign_keys.iter_mut().find(fits) {
        *own = like(own);
        let link = (own.oid, key.oid);
        return put_partition(ddl, changed, Some(link)).map(drop);
    }
    let is_taken = |name: &str| cairn_sql_catalog::functions::constraint_by_name(&table, name).is_some();
    let label = join_column_names(wanted.columns.iter().map(|at| &*table.columns[*at].name));
    let is_used =
        |name: &str| is_taken(name) || is_constraint_name_used(ddl.catalog(), table.schema, &table.name, name);
    let name =
        if is_taken(&key.name) { first_free((&table.name, &label), "fkey", is_used).into() } else { key.name.clone() };
    let own = ForeignKey { oid: ddl.edit.new_oid().map_err(stop_from_catalog_error)?, name, ..wanted };
    changed.foreign_keys.push(own.clone());
    let table = put_partition(ddl, changed, Some((own.oid, key.oid)))?;
    // A table that the statement creates has no rows.
    if ddl.before.table(partition).is_some() {
        ddl.tasks.push(Task::CheckForeignKey { table, key: own });
    }
    Ok(())
}

/// Adds or replaces the partition's copy of a row trigger.
fn inherit_trigger(ddl: &mut DdlContext<'_>, partition: Oid, trigger: &Trigger, map: &ColumnMap) -> Result<(), Stop> {
    let table = ddl.table(partition)?;
    let attached = table.attached_object(trigger.oid());
    let (old, mut triggers): (Vec<_>, Vec<_>) =
        table.triggers.iter().cloned().partition(|own| Some(own.oid()) == attached);
    if triggers.iter().any(|own| own.name == trigger.name) {
        let message = format!("trigger \"{}\" for relation \"{}\" already exists", trigger.name, table.name);
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message).into());
    }
    let mut own = Trigger { columns: map.positions(&trigger.columns), ..trigger.clone() };
    let mut oid =
        |old: Option<u32>| old.map_or_else(|| ddl.edit.new_oid().map(|oid| oid.0), Ok).map_err(stop_from_catalog_error);
    own.oid = oid(old.first().map(|old| old.oid))?;
    if let Some(constraint) = &mut own.constraint {
        constraint.oid = oid(old.first().and_then(|old| Some(old.constraint.as_ref()?.oid)))?;
    }
    let link = (own.oid(), trigger.oid());
    triggers.push(Arc::new(own));
    triggers.sort_by(|a, b| a.name.cmp(&b.name));
    put_partition(ddl, Table { triggers, ..(*table).clone() }, Some(link)).map(drop)
}

fn check_no_primary_key(table: &Table) -> Result<(), SqlError> {
    if table.primary_key().is_empty() && !table.indexes.iter().any(|index| index.primary) {
        return Ok(());
    }
    let message = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
    Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message))
}
