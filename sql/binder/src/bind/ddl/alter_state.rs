//! The definition of a table while the subcommands of one ALTER TABLE are bound.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_catalog::schema::{Column, ForeignKey, Index, Oid, Sequence, Table, TableKey};
use cairn_sql_catalog::{Catalog, check_text};

use super::choose_name::UsedNames;
use super::constraints::KeyColumn;
use crate::ddl::{AlterTable, NewType, provisional_index_oid};
use crate::tree::RelId;

/// The table as the subcommands bound so far leave it.
pub(super) struct AlterTableState {
    /// The definition before the statement.
    pub(super) original: Arc<Table>,
    /// The definition that the next subcommand sees. It describes no storage, and new objects have no real OIDs.
    pub(super) table: Arc<Table>,
    pub(super) used_names: UsedNames,
    /// The relation that represents the old row in the new values of ALTER COLUMN TYPE.
    pub(super) rel: RelId,
    /// The type changes that wait for their pass.
    pub(super) retyped: Vec<NewType>,
    /// By column: the sequences that the statement has created or changed.
    pub(super) sequences: BTreeMap<usize, Sequence>,
}

impl AlterTableState {
    pub(super) fn new(table: &Arc<Table>, rel: RelId) -> Self {
        Self {
            original: table.clone(),
            table: table.clone(),
            used_names: UsedNames { constraints: constraint_names(table), ..UsedNames::default() },
            rel,
            retyped: Vec::new(),
            sequences: BTreeMap::new(),
        }
    }

    pub(super) fn columns(&self) -> Vec<KeyColumn> {
        self.table.columns.iter().map(KeyColumn::from).collect()
    }

    pub(super) fn has_constraint(&self, name: &str) -> bool {
        self.used_names.constraints.iter().any(|known| known == name)
    }

    /// Makes later subcommands see the effect of the statement's action at `position`.
    pub(super) fn apply(&mut self, catalog: &Catalog, position: usize, action: &AlterTable) {
        let table = Arc::make_mut(&mut self.table);
        match action {
            AlterTable::DropColumn { column: Some(column), cascade, .. } => {
                self.drop_column(catalog, *column, *cascade)
            }
            AlterTable::DropConstraint { name, .. } => self.drop_constraint(name),
            AlterTable::DropIdentity { column } => {
                table.columns[*column].identity = None;
                self.free_sequences(catalog, *column);
            }
            AlterTable::DropExpression { column } if table.columns[*column].generated => {
                (table.columns[*column].generated, table.columns[*column].default) = (false, None);
            }
            AlterTable::SetTypes { columns, sequences, .. } => {
                columns.iter().for_each(|new| new.apply_to(&mut table.columns[new.column]));
                self.sequences.extend(sequences.iter().filter_map(|own| Some((own.owned_by?.1, own.clone()))));
            }
            AlterTable::AddColumn { column: new, exists: false } => {
                self.sequences.extend(new.sequence.clone().map(|own| (table.columns.len(), own)));
                table.columns.push(Column {
                    name: new.name.as_str().into(),
                    ty: new.ty,
                    domain: new.domain,
                    not_null: new.not_null,
                    default: new.default.as_deref().map(Arc::from),
                    missing: None,
                    identity: new.identity,
                    generated: new.generated,
                    dropped: false,
                    notes: new.notes.clone(),
                });
            }
            AlterTable::SetDefault { column, default } => {
                table.columns[*column].default = default.as_deref().map(Arc::from);
            }
            AlterTable::SetNotNull { column, not_null } => table.columns[*column].not_null = *not_null,
            AlterTable::AddIdentity { column, identity, sequence }
            | AlterTable::SetIdentity { column, identity, sequence, .. } => {
                table.columns[*column].identity = Some(*identity);
                self.sequences.insert(*column, sequence.clone());
            }
            AlterTable::TuneColumn { column, notes } => table.columns[*column].notes = notes.clone(),
            AlterTable::AddPrimaryKey { name, columns } => {
                columns.iter().for_each(|column| table.columns[*column].not_null = true);
                let (oid, columns) = (provisional_index_oid(position), columns.clone());
                table.key = TableKey::Primary { oid, name: name.as_str().into(), columns };
                self.used_names.constraints.push(name.clone());
            }
            AlterTable::AddUnique(index) => {
                let oid = provisional_index_oid(position);
                table.indexes.push(Arc::new(Index { oid, constraint: Some(oid), ..index.clone() }));
                self.used_names.constraints.push(index.name.to_string());
            }
            AlterTable::AddKeyUsing { index, name, primary, deferral } => {
                let Some(own) = table.indexes.iter_mut().find(|own| own.oid == *index).map(Arc::make_mut) else {
                    return;
                };
                self.used_names.freed.push(own.name.to_string());
                (own.oid, own.name) = (provisional_index_oid(position), name.as_str().into());
                (own.constraint, own.primary, own.deferral) = (Some(own.oid), *primary, *deferral);
                self.used_names.relations.push(name.clone());
                self.used_names.constraints.push(name.clone());
            }
            AlterTable::AddCheck(check) => table.checks.push(check.clone()),
            AlterTable::AddForeignKey(key) => {
                table.foreign_keys.push(ForeignKey { name: key.name.as_str().into(), ..ForeignKey::default() });
            }
            AlterTable::SetOptions(options) => table.options.clone_from(options),
            _ => {}
        }
    }

    /// Removes a column with the constraints, indexes and sequences that go with it.
    fn drop_column(&mut self, catalog: &Catalog, column: usize, cascade: bool) {
        let table = self.table.clone();
        let is_in = |text: &str| check_text::uses(text, &table.columns[column].name);
        let checks = table.checks.iter().filter(|check| is_in(&check.expression)).map(|check| &check.name);
        let keys = table.foreign_keys.iter().filter(|key| {
            key.columns.contains(&column) || key.target == table.oid && key.target_columns.contains(&column)
        });
        checks.chain(keys.map(|key| &key.name)).for_each(|name| self.drop_constraint(name));
        if let TableKey::Primary { name, columns, .. } = &table.key
            && columns.contains(&column)
        {
            self.drop_constraint(name);
        }
        table.indexes.iter().filter(|index| index.uses(&table, column)).for_each(|index| self.drop_index(index));
        self.free_sequences(catalog, column);
        Arc::make_mut(&mut self.table).columns[column].dropped = true;
        for (other, own) in table.live_columns().filter(|(other, _)| cascade && *other != column) {
            if own.generated && own.default.as_deref().is_some_and(is_in) {
                self.drop_column(catalog, other, cascade);
            }
        }
    }

    /// Removes a constraint. Constraints added later can reuse its name and that of its index.
    fn drop_constraint(&mut self, name: &str) {
        self.used_names.constraints.retain(|known| known != name);
        let table = Arc::make_mut(&mut self.table);
        table.checks.retain(|check| *check.name != *name);
        table.foreign_keys.retain(|key| *key.name != *name);
        if matches!(&table.key, TableKey::Primary { name: own, .. } if **own == *name) {
            table.key = TableKey::RowId;
            self.used_names.freed.push(name.to_owned());
        }
        let index = table.indexes.iter().find(|index| index.constraint.is_some() && *index.name == *name).cloned();
        if let Some(index) = index {
            self.drop_index(&index);
        }
    }

    fn drop_index(&mut self, index: &Index) {
        Arc::make_mut(&mut self.table).indexes.retain(|other| other.oid != index.oid);
        self.used_names.constraints.retain(|known| index.constraint.is_none() || **known != *index.name);
        self.used_names.freed.push(index.name.to_string());
    }

    fn free_sequences(&mut self, catalog: &Catalog, column: usize) {
        let owned = catalog.owned_sequences(self.table.oid).iter().filter(|(at, _)| *at == column);
        let name = |(_, oid): &(usize, Oid)| Some(catalog.sequence(*oid)?.name.to_string());
        self.used_names.freed.extend(owned.filter_map(name));
    }
}

/// Returns the names of a table's constraints.
fn constraint_names(table: &Table) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    if let TableKey::Primary { name, .. } = &table.key {
        names.push(name.to_string());
    }
    names.extend(table.indexes.iter().filter(|index| index.constraint.is_some()).map(|index| index.name.to_string()));
    names.extend(table.checks.iter().map(|check| check.name.to_string()));
    names.extend(table.foreign_keys.iter().map(|key| key.name.to_string()));
    names
}
