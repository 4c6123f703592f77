//! ALTER TABLE.

use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_binder::ddl::{AlterTable, provisional_index_oid};
use cairn_sql_binder::partition::PartitionAction;
use cairn_sql_binder::tree::Expr;
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::expiry::EXPIRES;
use cairn_sql_catalog::notes::{ColumnNotes, ReplicaIdentity};
use cairn_sql_catalog::schema::{Check, Column, Distribution, ForeignKey, Table, TableKey, TableKind};
use cairn_sql_catalog::sharding::{BucketMap, BucketPlacement, can_shard_by};
use cairn_sql_catalog::spaces::engine_options;
use cairn_sql_catalog::{Oid, check_text};
use cairn_sql_exec::plan::prepare;
use cairn_sql_router::placement::is_cross_shard_after_move;
use cairn_sql_short::ddl::{NewValues, Task};
use cairn_sql_short::{Stop, ddl as data};
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::ddl::depend::Dependents;
use crate::ddl::{DdlContext, DdlResult, stop_from_catalog_error};

/// Returns an action that names an index by its real OID, if one of the statement's `actions` has created that index.
fn with_real_index(table: &Table, action: &AlterTable, actions: &[AlterTable]) -> Option<AlterTable> {
    let real = |oid: Oid| {
        let (_, creator) = actions.iter().enumerate().find(|(at, _)| provisional_index_oid(*at) == oid)?;
        let name = match if let AlterTable::Partition(PartitionAction::Only(own)) = creator { own } else { creator } {
            AlterTable::AddPrimaryKey { name, .. } | AlterTable::AddKeyUsing { name, .. } => name.as_str(),
            AlterTable::AddUnique(index) => &index.name,
            _ => return None,
        };
        match &table.key {
            TableKey::Primary { oid, name: own, .. } if **own == *name => Some(*oid),
            _ => table.indexes.iter().find(|index| *index.name == *name).map(|index| index.oid),
        }
    };
    match action {
        AlterTable::Partition(PartitionAction::Only(own)) => {
            with_real_index(table, own, actions).map(|own| AlterTable::Partition(PartitionAction::Only(Box::new(own))))
        }
        AlterTable::ClusterOn(Some(index)) => Some(AlterTable::ClusterOn(Some(real(*index)?))),
        AlterTable::SetReplicaIdentity(ReplicaIdentity::Index(index)) => {
            Some(AlterTable::SetReplicaIdentity(ReplicaIdentity::Index(real(Oid(*index))?.0)))
        }
        _ => None,
    }
}

/// Returns whether the rows of every older snapshot satisfy the definition that an action leaves, unless it rewrites
/// them. The planner relies on constraints, so the action must add none.
fn admits_old_rows(table: &Table, action: &AlterTable) -> bool {
    match action {
        AlterTable::AddColumn { column, .. } => {
            let has_value = matches!(&column.default_expr, Some(Expr::Const(value, _)) if !value.is_null());
            has_value || !column.not_null && column.domain.is_none()
        }
        AlterTable::SetTypes { columns, .. } => columns.iter().all(|new| new.compares_like(&table.columns[new.column])),
        AlterTable::AddCheck(check) => check.not_valid,
        AlterTable::DropColumn { .. }
        | AlterTable::RenameColumn { .. }
        | AlterTable::SetDefault { .. }
        | AlterTable::SetNotNull { not_null: false, .. }
        | AlterTable::DropConstraint { .. }
        | AlterTable::RenameConstraint { .. }
        | AlterTable::SetIdentity { .. }
        | AlterTable::DropIdentity { .. }
        | AlterTable::TuneColumn { .. } => true,
        _ => false,
    }
}

/// Returns the OID and name of each key of a table that can serve a foreign key to it.
fn referenceable_keys<'t>(table: &'t Table, key: &ForeignKey) -> impl Iterator<Item = (Oid, &'t str)> {
    let primary = match &table.key {
        TableKey::Primary { oid, name, columns } if key.references(columns) => Some((*oid, &**name)),
        _ => None,
    };
    let immediate = table.indexes.iter().filter(|own| !own.deferral.is_deferrable());
    let matching = immediate.filter(|own| own.key().is_some_and(|columns| key.references(&columns)));
    matching.map(|own| (own.oid, &*own.name)).chain(primary)
}

impl DdlContext<'_> {
    /// Executes one of the `actions` of an ALTER TABLE.
    pub(crate) fn alter_table(&mut self, oid: Oid, action: &AlterTable, actions: &[AlterTable]) -> DdlResult {
        let table = self.table(oid)?;
        let resolved = with_real_index(&table, action, actions);
        let action = resolved.as_ref().unwrap_or(action);
        match table.is_in_partition_tree() && !self.is_participant {
            true => self.alter_in_tree(&table, action)?,
            false if cairn_sql_catalog::inheritance::is_in_hierarchy(self.catalog(), &table) => {
                super::inheritance::alter_in_hierarchy(self, &table, action)?
            }
            false => self.alter(&table, action)?,
        }
        Ok("ALTER TABLE".to_owned())
    }

    pub(crate) fn alter(&mut self, table: &Arc<Table>, action: &AlterTable) -> Result<(), Stop> {
        if admits_old_rows(table, action) {
            self.edit.admit_old_rows(table);
        }
        self.apply_action(table, action)?;
        match action {
            AlterTable::AddColumn { .. } | AlterTable::SetTypes { .. } | AlterTable::TuneColumn { .. } => {
                super::value_space::add_value_space(self, table.oid)
            }
            _ => Ok(()),
        }
    }

    fn apply_action(&mut self, table: &Arc<Table>, action: &AlterTable) -> Result<(), Stop> {
        match action {
            AlterTable::Owner(owner) => self.change_owner(class::RELATION, table.oid, *owner),
            AlterTable::Partition(action) => self.alter_partitions(table, action),
            AlterTable::AddColumn { column, exists } => {
                // The binder has already issued the IF NOT EXISTS notice.
                if *exists {
                    return Ok(());
                }
                self.add_column(table, column)
            }
            // The binder has already issued the IF EXISTS notice.
            AlterTable::DropColumn { column, cascade, .. } => match column {
                Some(column) => self.drop_column(table, *column, *cascade),
                None => Ok(()),
            },
            AlterTable::RenameColumn { column, name } => self.rename_column(table, *column, name),
            AlterTable::SetDefault { column, default } => {
                let mut changed = (**table).clone();
                changed.columns[*column].default = default.as_deref().map(Arc::from);
                self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
            }
            AlterTable::SetNotNull { column, not_null } => self.set_not_null(table, *column, *not_null),
            AlterTable::AddPrimaryKey { name, columns } => self.add_primary_key(table, name, columns),
            AlterTable::SpreadByKey => self.shard_by_primary_key(table),
            AlterTable::AddUnique(index) => self.add_index(table, index, true).map(drop),
            AlterTable::AddKeyUsing { index, name, primary, deferral } => {
                self.add_key_using(table, *index, name, *primary, *deferral)
            }
            AlterTable::AlterConstraint { name, deferral } => self.alter_constraint(table, name, *deferral),
            AlterTable::ValidateConstraint { name } => self.validate_constraint(table, name),
            AlterTable::ClusterOn(index) => self.cluster(table, *index).map(drop),
            AlterTable::AddCheck(check) => self.add_check(table, check),
            AlterTable::AddForeignKey(new) => {
                let key = self.new_foreign_key(new, table)?;
                let mut changed = (**table).clone();
                changed.foreign_keys.push(key.clone());
                let table = self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
                if !key.not_valid {
                    self.tasks.push(Task::CheckForeignKey { table, key });
                }
                Ok(())
            }
            AlterTable::DropConstraint { name, if_exists, cascade } => {
                self.drop_constraint(table, name, *if_exists, *cascade)
            }
            AlterTable::RenameConstraint { from, to } => self.rename_constraint(table, from, to),
            AlterTable::SetTypes { rel, columns, checks, sequences } => {
                self.set_types(table, *rel, columns, checks, sequences)
            }
            AlterTable::AddIdentity { column, identity, sequence } => {
                self.add_identity(table, *column, *identity, sequence)
            }
            AlterTable::SetIdentity { column, identity, sequence, restart } => {
                self.set_identity(table, *column, *identity, sequence, *restart)
            }
            AlterTable::DropIdentity { column } => self.drop_identity(table, *column),
            AlterTable::DropExpression { column } if !table.columns[*column].generated => Ok(()),
            AlterTable::DropExpression { column } => {
                let mut changed = (**table).clone();
                changed.columns[*column].generated = false;
                changed.columns[*column].default = None;
                self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
            }
            AlterTable::SetOptions(options) => {
                let changed = Table { options: options.clone(), ..(**table).clone() };
                if table.spread.is_some() && changed.bucket_hash() != table.bucket_hash() {
                    let error = SqlError::unsupported("changing the distribution_hash of a sharded table");
                    return Err(error.hint("Run ALTER TABLE ... SET TIER default first.").into());
                }
                super::engine_choice::change_parameters(self, table, &changed)?;
                self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
            }
            AlterTable::TuneColumn { column, notes } => {
                let mut changed = (**table).clone();
                changed.columns[*column].notes = notes.clone();
                self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
            }
            AlterTable::SetReplicaIdentity(identity) => {
                let changed = Table { replica_identity: *identity, ..(**table).clone() };
                self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
            }
            AlterTable::EnableRowSecurity(on) => self.switch_row_security(table.oid, |own| own.enabled = *on),
            AlterTable::ForceRowSecurity(on) => self.switch_row_security(table.oid, |own| own.forced = *on),
            AlterTable::SetReferences(on) => {
                let changed = Table { references_off: !on, ..(**table).clone() };
                self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
            }
            AlterTable::SetTriggers(triggers) => {
                let changed = Table { triggers: triggers.clone(), ..(**table).clone() };
                self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
            }
            AlterTable::SetLogged(logged) => {
                let kind = if *logged { TableKind::Plain } else { TableKind::Unlogged };
                self.edit.put_table(Table { kind, ..(**table).clone() }).map_err(stop_from_catalog_error).map(drop)
            }
            AlterTable::SetEngine(engine) if *table.engine == **engine => Ok(()),
            AlterTable::SetEngine(engine) => {
                let changed = Table { engine: engine.as_str().into(), ..(**table).clone() };
                super::engine_choice::enter_engine(self, &changed)?;
                self.rewrite_table(table, changed)
            }
        }
    }

    fn add_column(&mut self, table: &Arc<Table>, new: &cairn_sql_binder::ddl::NewColumn) -> Result<(), Stop> {
        self.check_row_type_unused(table)?;
        self.changed_relations.push(table.oid);
        let position = table.columns.len();
        let mut column = self.new_column(table.oid, position, new, table.schema)?;
        let constant = match &new.default_expr {
            Some(_) if new.generated && new.rel.is_some() => None,
            _ if new.sequence.is_some() => None,
            None => Some(Datum::Null),
            Some(expr) => data::constant_value(&self.data(), expr)?,
        };
        if new.not_null && constant.as_ref().is_some_and(Datum::is_null) {
            self.tasks.push(Task::CheckEmpty { table: table.clone(), column: Box::new(column.clone()) });
        }
        column.missing = constant.clone().filter(|value| !value.is_null());
        let mut changed = (**table).clone();
        changed.columns.push(column);
        changed.update_layout();
        let table = match constant {
            Some(_) => self.edit.put_table(changed).map_err(stop_from_catalog_error)?,
            None => {
                let (table, from) = self.with_new_row_space(changed)?;
                let value = match &new.default_expr {
                    Some(value) if new.sequence.is_none() => value.clone(),
                    _ => prepare::bind_column_default(self.catalog(), self.bind, self.eval, &table, position)?,
                };
                self.tasks.push(match new.rel.filter(|_| new.generated) {
                    Some(rel) => {
                        let values = NewValues { rel, values: vec![(position, value)] };
                        Task::FillGenerated { table: table.clone(), from, values }
                    }
                    None => Task::FillColumn { table: table.clone(), from, position, default: Box::new(value) },
                });
                table
            }
        };
        if new.domain.is_some() {
            self.tasks.push(Task::CheckDomain { table, column: position, altered: false });
        }
        Ok(())
    }

    pub(crate) fn drop_column(&mut self, table: &Arc<Table>, column: usize, cascade: bool) -> Result<(), Stop> {
        super::recurse::check_not_in_partition_key(table, column, "drop")?;
        self.check_row_type_unused(table)?;
        let mut changed = (**table).clone();
        let has_key = table.primary_key().contains(&column);
        let dropped: Vec<_> = changed.indexes.iter().filter(|index| index.uses(table, column)).cloned().collect();
        for index in dropped {
            self.edit.drop_space(index.space).map_err(stop_from_catalog_error)?;
            changed.indexes.retain(|other| other.oid != index.oid);
        }
        if has_key {
            changed = self.without_primary_key(&changed)?;
        }
        let name = &table.columns[column].name;
        changed.checks.retain(|check| !check_text::uses(&check.expression, name));
        changed.foreign_keys.retain(|key| !key.columns.contains(&column));
        changed.statistics.retain(|other| !other.uses(table, column));
        for sequence in self.owned_sequences(table.oid, Some(column)) {
            self.drop_sequence(sequence)?;
        }
        let slot = &mut changed.columns[column];
        *slot = Column {
            name: format!("........pg.dropped.{}........", column + 1).into(),
            ty: slot.ty,
            not_null: false,
            default: None,
            missing: None,
            domain: None,
            identity: None,
            generated: false,
            dropped: true,
            notes: ColumnNotes::default(),
        };
        self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
        self.changed_relations.push(table.oid);
        let dependents = self.dependents_of_column(table, column);
        if !cascade && !dependents.found.is_empty() {
            return Err(dependents.to_error(&format!("column {} of table {}", name, self.relation_name(table.oid))));
        }
        self.drop_dependents(&dependents)
    }

    fn rename_column(&mut self, table: &Arc<Table>, column: usize, name: &str) -> Result<(), Stop> {
        let mut changed = (**table).clone();
        let old = &table.columns[column].name;
        for check in &mut changed.checks {
            check.expression = check_text::renamed(&check.expression, old, name).into();
        }
        for generated in changed.columns.iter_mut().filter(|column| column.generated) {
            generated.default = generated.default.as_deref().map(|text| check_text::renamed(text, old, name).into());
        }
        for index in &mut changed.indexes {
            *index = Arc::new(index.with_column_renamed(old, name));
        }
        for item in &mut changed.statistics {
            *item = Arc::new(item.with_column_renamed(old, name));
        }
        for item in &mut changed.triggers {
            *item = Arc::new(item.with_column_renamed(old, name));
        }
        changed.partitioning.key = table.partition_key().map(|key| Arc::new(key.with_column_renamed(old, name)));
        for (_, expires) in changed.options.iter_mut().filter(|(option, value)| option == EXPIRES && **value == **old) {
            name.clone_into(expires);
        }
        changed.columns[column].name = name.into();
        self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
        self.changed_relations.push(table.oid);
        Ok(())
    }

    fn set_not_null(&mut self, table: &Arc<Table>, column: usize, not_null: bool) -> Result<(), Stop> {
        if not_null {
            self.tasks.push(Task::CheckNotNull { table: table.clone(), column });
        } else if table.primary_key().contains(&column) {
            let message = format!("column \"{}\" is in a primary key", table.columns[column].name);
            return Err(Stop::Error(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)));
        }
        let mut changed = (**table).clone();
        changed.columns[column].not_null = not_null;
        self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
    }

    pub(crate) fn add_check(&mut self, table: &Arc<Table>, check: &Check) -> Result<(), Stop> {
        let oid = self.edit.new_oid().map_err(stop_from_catalog_error)?;
        let check = Check { oid, ..check.clone() };
        let mut changed = (**table).clone();
        changed.checks.push(check.clone());
        let table = self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
        if !check.not_valid {
            self.tasks.push(Task::Check { table, check });
        }
        Ok(())
    }

    /// ADD PRIMARY KEY: the rows move into a new space, ordered by the key.
    pub(crate) fn add_primary_key(&mut self, table: &Arc<Table>, name: &str, columns: &[usize]) -> Result<(), Stop> {
        self.check_name_free(table.schema, name)?;
        let oid = self.edit.new_oid().map_err(stop_from_catalog_error)?;
        let mut changed = (**table).clone();
        for column in columns {
            changed.columns[*column].not_null = true;
        }
        changed.key = TableKey::Primary { oid, name: name.into(), columns: columns.to_vec() };
        if changed.distribution == Distribution::By(Vec::new()) {
            changed.distribution = Distribution::By(columns.to_vec());
        }
        self.rewrite_table(table, changed)
    }

    /// Shards a table on a single replica set by its primary key, unless a constraint requires its rows to stay
    /// together.
    fn shard_by_primary_key(&mut self, table: &Table) -> Result<(), Stop> {
        // The coordinator moves a partition tree as a whole, when it propagates the statement.
        if table.is_partitioned() || !can_shard_by(table.primary_key(), table.indexes.iter().map(|index| &**index)) {
            return Ok(());
        }
        let distribution = Distribution::By(table.primary_key().to_vec());
        let spread =
            Table { distribution, spread: Some(BucketPlacement::at_rest(BucketMap::new(&[1]))), ..table.clone() };
        self.set_tier(&spread, false)?;
        self.update_cross_shard_keys(&spread)
    }

    fn without_primary_key(&mut self, table: &Table) -> Result<Table, Stop> {
        let mut changed = table.clone();
        changed.key = TableKey::RowId;
        // The primary key is the distribution key by default. A sharded table keeps it, because it places the rows.
        if table.spread.is_none() && changed.distribution == Distribution::By(table.primary_key().to_vec()) {
            changed.distribution = Distribution::By(Vec::new());
        }
        self.rewrite_table(&Arc::new(table.clone()), changed)?;
        Ok((*self.table(table.oid)?).clone())
    }

    /// Recomputes which foreign keys from and to a moved table cross replica sets.
    pub fn update_cross_shard_keys(&mut self, moved: &Table) -> Result<(), Stop> {
        let mut tables: Vec<Oid> = moved.referenced_by.iter().map(|(other, _)| *other).collect();
        tables.push(moved.oid);
        tables.sort_unstable();
        tables.dedup();
        for oid in tables {
            let mut table = (*self.table(oid)?).clone();
            let mut keys = std::mem::take(&mut table.foreign_keys);
            for key in keys.iter_mut().filter(|key| oid == moved.oid || key.target == moved.oid) {
                let target = if key.target == oid { table.clone() } else { (*self.table(key.target)?).clone() };
                key.apart = is_cross_shard_after_move(&table, key, &target);
            }
            table.foreign_keys = keys;
            self.edit.put_table(table).map_err(stop_from_catalog_error)?;
        }
        Ok(())
    }

    /// Records the result of SET TIER. If `leaves` is set, the rows have moved away and the local spaces are emptied.
    pub fn set_tier(&mut self, moved: &Table, leaves: bool) -> DdlResult {
        let mut moved = moved.clone();
        self.edit.mark_rewritten(&mut moved);
        self.edit.put_table(moved.clone()).map_err(stop_from_catalog_error)?;
        if leaves {
            self.empty_table(moved.oid)?;
        }
        Ok("ALTER TABLE".to_owned())
    }

    /// Gives a table a new space for a rewrite that preserves row keys, so that its indexes stay valid. Returns the
    /// table and its old space.
    fn with_new_row_space(&mut self, mut table: Table) -> Result<(Arc<Table>, SpaceId), Stop> {
        let from = table.space;
        let options = engine_options(&table.engine, &table.options);
        table.space = self.edit.new_space(from.engine(), &options).map_err(stop_from_catalog_error)?;
        if table.key == TableKey::RowId {
            self.row_ids.rename(self.edit.shard, self.edit.txn, from, table.space)?;
        }
        self.edit.mark_rewritten(&mut table);
        Ok((self.edit.put_table(table).map_err(stop_from_catalog_error)?, from))
    }

    /// Rewrites a table under a new key or in another engine: new spaces for the rows and every index.
    fn rewrite_table(&mut self, old: &Arc<Table>, mut new: Table) -> Result<(), Stop> {
        let engine = self.engine(&new.engine)?.code;
        let options = engine_options(&new.engine, &new.options);
        new.space = self.edit.new_space(engine, &options).map_err(stop_from_catalog_error)?;
        for index in &mut new.indexes {
            Arc::make_mut(index).space = self.edit.new_space(engine, &options).map_err(stop_from_catalog_error)?;
        }
        super::value_space::renew_value_space(self, &mut new)?;
        self.edit.mark_rewritten(&mut new);
        let new = self.edit.put_table(new).map_err(stop_from_catalog_error)?;
        self.tasks.push(Task::MoveRows { old: old.clone(), new, spaces: old.spaces().collect() });
        Ok(())
    }

    pub(crate) fn drop_constraint(
        &mut self,
        table: &Arc<Table>,
        name: &str,
        if_exists: bool,
        cascade: bool,
    ) -> Result<(), Stop> {
        let mut changed = (**table).clone();
        if let TableKey::Primary { name: other, .. } = &table.key
            && **other == *name
        {
            self.drop_views_by_key(table, name, cascade)?;
            self.drop_references(table, name, table.primary_key(), cascade)?;
            return self.without_primary_key(&changed).map(drop);
        }
        let unique = table.indexes.iter().find(|index| index.constraint.is_some() && *index.name == *name).cloned();
        if let Some(index) = unique {
            if index.primary {
                self.drop_views_by_key(table, name, cascade)?;
            }
            let columns = index.plain_columns().unwrap_or_default();
            self.drop_references(table, name, &columns, cascade)?;
            let mut changed = (*self.table(table.oid)?).clone();
            changed.indexes.retain(|other| other.oid != index.oid);
            self.edit.drop_space(index.space).map_err(stop_from_catalog_error)?;
            return self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop);
        }
        let before = changed.checks.len() + changed.foreign_keys.len();
        changed.checks.retain(|check| *check.name != *name);
        changed.foreign_keys.retain(|key| *key.name != *name);
        if changed.checks.len() + changed.foreign_keys.len() < before {
            return self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop);
        }
        let message = format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name);
        if if_exists {
            return Ok(());
        }
        Err(Stop::Error(SqlError::new(SqlState::UNDEFINED_OBJECT, message)))
    }

    /// Drops, with CASCADE, the views that rely on the primary key for a functional dependency in GROUP BY. Fails
    /// without it.
    fn drop_views_by_key(&mut self, table: &Table, name: &str, cascade: bool) -> Result<(), Stop> {
        let object = format!("constraint {name} on table {}", table.name);
        let mut views = Dependents::default();
        for view in self.views_reading(table.oid) {
            let mut reads = view.source.iter().flat_map(|source| source.reads.iter());
            if reads.any(|read| read.by_key && read.oid == table.oid) {
                self.add_view(view.oid, &object, &mut views);
            }
        }
        match views.found.is_empty() {
            true => Ok(()),
            false if cascade => self.drop_dependents(&views),
            false => Err(views.to_error(&object)),
        }
    }

    /// Drops, with CASCADE, the foreign keys that depend on a dropped key. Fails without it.
    fn drop_references(&mut self, table: &Table, name: &str, columns: &[usize], cascade: bool) -> Result<(), Stop> {
        for (other, oid) in &table.referenced_by {
            let other = self.table(*other)?;
            let Some(key) = other.foreign_keys.iter().find(|key| key.oid == *oid) else { continue };
            // Of several keys on its columns, a foreign key depends on the primary key and on the oldest. A shard may
            // have created them in another order, so there it goes only with the last.
            let is_primary = matches!(&table.key, TableKey::Primary { name: own, .. } if **own == *name);
            let mut keys = referenceable_keys(table, key);
            let depends = match self.is_participant {
                true => key.target_columns == columns && keys.all(|(_, own)| own == name),
                false if is_primary => key.references(columns),
                false => keys.min().is_some_and(|(_, oldest)| oldest == name),
            };
            if !depends {
                continue;
            }
            if !cascade {
                let message =
                    format!("cannot drop constraint {name} on table {} because other objects depend on it", table.name);
                return Err(Stop::Error(
                    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                        .detail(format!("constraint {} on table {} depends on index {name}", key.name, other.name))
                        .hint("Use DROP ... CASCADE to drop the dependent objects too."),
                ));
            }
            self.notice(format!("drop cascades to constraint {} on table {}", key.name, other.name));
            let mut changed = (*other).clone();
            changed.foreign_keys.retain(|existing| existing.oid != *oid);
            self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
        }
        Ok(())
    }

    pub(crate) fn rename_constraint(&mut self, table: &Arc<Table>, from: &str, to: &str) -> Result<(), Stop> {
        self.changed_relations.push(table.oid);
        let mut changed = (**table).clone();
        let mut found = false;
        let mut rename = |name: &mut Arc<str>| {
            if **name == *from {
                *name = to.into();
                found = true;
            }
        };
        if let TableKey::Primary { name, .. } = &mut changed.key {
            rename(name);
        }
        changed.checks.iter_mut().for_each(|check| rename(&mut check.name));
        changed.foreign_keys.iter_mut().for_each(|key| rename(&mut key.name));
        for index in changed.indexes.iter_mut().filter(|index| index.constraint.is_some()) {
            rename(&mut Arc::make_mut(index).name);
        }
        if !found {
            let message = format!("constraint \"{from}\" for table \"{}\" does not exist", table.name);
            return Err(Stop::Error(SqlError::new(SqlState::UNDEFINED_OBJECT, message)));
        }
        self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
    }
}
