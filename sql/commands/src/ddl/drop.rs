//! DROP and TRUNCATE.

use std::sync::Arc;

use cairn_sql_binder::ddl::DropKind;
use cairn_sql_catalog::schema::{Relation, Table, TableKey};
use cairn_sql_catalog::spaces::engine_options;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_short::Stop;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Direction, KeyRange};

use crate::ddl::depend::{Dependents, check_not_identity};
use crate::ddl::{self, DdlContext, DdlResult, stop_from_catalog_error};

/// Returns the tables that a DROP must lock: dropped tables, tables of dropped indexes and, with CASCADE, referencing
/// tables.
pub(crate) fn tables_touched(catalog: &Catalog, relations: &[Oid], cascade: bool) -> Vec<Arc<Table>> {
    let mut tables: Vec<Arc<Table>> = relations.iter().filter_map(|oid| ddl::table_of(catalog, *oid)).collect();
    let is_plain_index =
        |oid: &Oid| matches!(catalog.relation_by_oid(*oid), Some(Relation::Index(_, own)) if !own.unique);
    if cascade && !relations.iter().all(is_plain_index) {
        tables.extend(relations.iter().flat_map(|oid| ddl::inheritance::tables_to_lock(catalog, *oid)));
        let referencing: Vec<Oid> =
            tables.iter().flat_map(|table| table.referenced_by.iter().map(|(table, _)| *table)).collect();
        tables.extend(referencing.iter().filter_map(|oid| catalog.table(*oid).cloned()));
    }
    tables.sort_by_key(|table| table.oid);
    tables.dedup_by_key(|table| table.oid);
    tables
}

impl DdlContext<'_> {
    pub(crate) fn drop_relations(&mut self, kind: DropKind, relations: &[Oid], cascade: bool) -> DdlResult {
        let tag = match kind {
            DropKind::Table => "DROP TABLE",
            DropKind::Index => "DROP INDEX",
            DropKind::Sequence => "DROP SEQUENCE",
            DropKind::View => "DROP VIEW",
            DropKind::Materialized => "DROP MATERIALIZED VIEW",
        };
        for oid in relations {
            if let Some(Relation::Sequence(sequence)) = self.catalog().relation_by_oid(*oid) {
                check_not_identity(self.catalog(), sequence, &self.relation_name(*oid))?;
            }
        }
        for oid in relations {
            if let Some(Relation::Index(table, _) | Relation::PrimaryKey(table)) = self.catalog().relation_by_oid(*oid)
            {
                self.check_not_inherited(table, *oid)?;
            }
        }
        let dependents = self.dependents(relations);
        if !cascade && !dependents.found.is_empty() {
            let object = if let [only] = relations { self.describe_relation(*only) } else { String::new() };
            return Err(dependents.to_error(&object));
        }
        self.drop_dependents(&dependents)?;
        for oid in relations {
            self.drop_one(*oid)?;
        }
        Ok(tag.to_owned())
    }

    /// Drops one relation that has no remaining dependents.
    pub(crate) fn drop_one(&mut self, oid: Oid) -> Result<(), Stop> {
        match self.catalog().relation_by_oid(oid).cloned() {
            Some(Relation::Table(table)) => {
                let partitions: Vec<Oid> = self.catalog().partitions(&table).iter().map(|own| own.oid).collect();
                partitions.into_iter().try_for_each(|partition| self.drop_one(partition))?;
                let children = Vec::from_iter(
                    cairn_sql_catalog::inheritance::descendants(self.catalog(), oid).iter().map(|own| own.oid),
                );
                children.into_iter().rev().try_for_each(|child| self.drop_one(child))?;
                self.drop_owned_sequences(table.oid)?;
                self.edit.remove(table.oid).map_err(stop_from_catalog_error)
            }
            Some(Relation::Index(table, index)) => {
                if index.constraint.is_some() {
                    return Err(required_error(format!(
                        "cannot drop index {} because constraint {} on table {} requires it",
                        index.name, index.name, table.name
                    ))
                    .map_hint(format!("You can drop constraint {} on table {} instead.", index.name, table.name)));
                }
                let mut changed = (*table).clone();
                changed.indexes.retain(|other| other.oid != oid);
                self.edit.drop_space(index.space).map_err(stop_from_catalog_error)?;
                self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
                self.propagate(&table)
            }
            Some(Relation::PrimaryKey(table)) => {
                let name = table_key_name(&table);
                Err(required_error(format!(
                    "cannot drop index {name} because constraint {name} on table {} requires it",
                    table.name
                ))
                .map_hint(format!("You can drop constraint {name} on table {} instead.", table.name)))
            }
            Some(Relation::Sequence(_)) => self.drop_sequence(oid),
            Some(Relation::View(_)) => self.edit.remove(oid).map_err(stop_from_catalog_error),
            Some(Relation::System(relation)) => {
                let message = format!("permission denied: \"{}\" is a system catalog", relation.name);
                Err(Stop::Error(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)))
            }
            None => Ok(()),
        }
    }

    pub(crate) fn drop_owned_sequences(&mut self, table: Oid) -> Result<(), Stop> {
        self.owned_sequences(table, None).into_iter().try_for_each(|sequence| self.drop_sequence(sequence))
    }

    /// Drops a sequence; its position stays until the transaction has committed.
    pub(crate) fn drop_sequence(&mut self, oid: Oid) -> Result<(), Stop> {
        if let Some(sequence) = self.catalog().sequence(oid) {
            self.sequences.push((oid, sequence.place));
        }
        self.edit.remove(oid).map_err(stop_from_catalog_error)
    }

    /// Drops temporary relations and their dependents without sending notices.
    pub(crate) fn drop_quietly(&mut self, tables: &[Oid]) -> Result<(), Stop> {
        let dependents = self.dependents(tables);
        let notices = self.notices.len();
        self.drop_dependents(&dependents)?;
        self.notices.truncate(notices);
        tables.iter().try_for_each(|table| self.drop_one(*table))
    }

    /// Empties a table if it has rows, for ON COMMIT DELETE ROWS.
    pub(crate) fn truncate_if_not_empty(&mut self, table: &Table) -> Result<(), Stop> {
        let filled = {
            let mut cursor = self.edit.shard.scan(self.edit.txn, table.space, KeyRange::ALL, Direction::Forward)?;
            cursor.next()?.is_some()
        };
        if filled { self.empty_table(table.oid) } else { Ok(()) }
    }

    /// Returns the sequences owned by a column, or by any column of the table if `column` is `None`.
    pub(crate) fn owned_sequences(&self, table: Oid, column: Option<usize>) -> Vec<Oid> {
        owned_sequences(self.catalog(), table, column)
    }

    pub(crate) fn drop_schemas(&mut self, schemas: &[Oid], cascade: bool) -> DdlResult {
        let mut dependents = Dependents::default();
        let (mut inside, mut collations) = (Vec::new(), Vec::new());
        for schema in schemas {
            let (relations, name) = (self.relations_in(*schema), self.schema_name(*schema));
            dependents.add_extensions(self, *schema, &name);
            let in_schema = self.catalog().user_collations().filter(|collation| collation.schema == schema.0);
            for oid in in_schema.map(|collation| Oid(collation.oid)).collect::<Vec<_>>() {
                dependents.add_collation(format!("collation {}", self.collation_name(oid)), &name);
                collations.push(oid);
            }
            dependents.add_members(self, &name, &relations);
            dependents.add_statistics(self, *schema, &name);
            inside.extend(relations);
        }
        self.add_types_of(schemas, &inside, &mut dependents);
        for schema in schemas {
            let (object, mut found) = (format!("schema {}", self.schema_name(*schema)), Dependents::default());
            self.add_routines(&object, &mut found, |routine| routine.schema == schema.0);
            ddl::object::add_requiring(self, (cairn_sql_catalog::comment::class::SCHEMA, *schema), &object, &mut found);
            dependents.append_outside(found, &inside);
        }
        self.add_dependents(&inside, &mut dependents);
        for collation in collations {
            let mut found = Dependents::default();
            self.add_collation_dependents(collation, schemas, &mut found)?;
            dependents.append_outside(found, &inside);
        }
        if !cascade && !dependents.found.is_empty() {
            let object = match schemas {
                [only] => format!("schema {}", self.schema_name(*only)),
                _ => String::new(),
            };
            return Err(dependents.to_error(&object));
        }
        self.drop_dependents(&dependents)?;
        for oid in inside {
            self.drop_one(oid)?;
        }
        for schema in schemas {
            self.edit.remove_schema(*schema).map_err(stop_from_catalog_error)?;
        }
        Ok("DROP SCHEMA".to_owned())
    }

    /// Returns the tables, views and sequences of a schema, oldest first.
    fn relations_in(&self, schema: Oid) -> Vec<Oid> {
        let mut inside: Vec<Oid> = self.catalog().relations_of(schema).map(|relation| relation.identity().2).collect();
        inside.sort_unstable();
        inside
    }

    fn schema_name(&self, schema: Oid) -> Arc<str> {
        self.catalog().schema_by_oid(schema).map(|schema| schema.name.clone()).unwrap_or_default()
    }

    /// Executes TRUNCATE by replacing the tables' spaces with empty ones.
    pub fn truncate(&mut self, tables: &[Arc<Table>], restart_identity: bool, cascade: bool) -> DdlResult {
        let referring = referencing_tables(self.catalog(), tables);
        for (other, table) in &referring {
            if !cascade {
                let message = "cannot truncate a table referenced in a foreign key constraint";
                return Err(Stop::Error(
                    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                        .detail(format!("Table \"{}\" references \"{}\".", other.name, table.name))
                        .hint(format!(
                            "Truncate table \"{}\" at the same time, or use TRUNCATE ... CASCADE.",
                            other.name
                        )),
                ));
            }
            self.notice(format!("truncate cascades to table \"{}\"", other.name));
        }
        let all: Vec<Oid> =
            tables.iter().chain(referring.iter().map(|(other, _)| other)).map(|table| table.oid).collect();
        super::publication::capture_truncate(self, &all, restart_identity, cascade)?;
        for oid in all {
            self.empty_table(oid)?;
            if restart_identity {
                for sequence in self.owned_sequences(oid, None) {
                    if let Some(sequence) = self.catalog().sequence(sequence).cloned() {
                        let start = sequence.start;
                        self.restart_sequence(&sequence, start)?;
                    }
                }
            }
        }
        Ok("TRUNCATE TABLE".to_owned())
    }

    pub(crate) fn empty_table(&mut self, oid: Oid) -> Result<(), Stop> {
        let table = self.table(oid)?;
        let mut changed = (*table).clone();
        for space in table.spaces() {
            self.edit.drop_space(space).map_err(stop_from_catalog_error)?;
        }
        self.give_new_spaces(&mut changed)?;
        self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
    }

    /// Gives a table and its indexes empty spaces. The caller drops the old ones.
    pub(crate) fn give_new_spaces(&mut self, table: &mut Table) -> Result<(), Stop> {
        let (engine, options) = (table.space.engine(), engine_options(&table.engine, &table.options));
        table.space = self.edit.new_space(engine, &options).map_err(stop_from_catalog_error)?;
        for index in &mut table.indexes {
            Arc::make_mut(index).space = self.edit.new_space(engine, &options).map_err(stop_from_catalog_error)?;
        }
        super::value_space::renew_value_space(self, table)?;
        self.edit.mark_rewritten(table);
        Ok(())
    }
}

/// Returns the tables that reference `tables`, directly or indirectly, each paired with the table that it references.
pub fn referencing_tables(catalog: &Catalog, tables: &[Arc<Table>]) -> Vec<(Arc<Table>, Arc<Table>)> {
    let mut all: Vec<Arc<Table>> = tables.iter().filter_map(|table| catalog.table(table.oid).cloned()).collect();
    let (mut referring, mut at) = (Vec::new(), 0);
    while let Some(table) = all.get(at).cloned() {
        let keys = std::iter::once(&table).chain(catalog.ancestors(&table)).flat_map(|own| &own.referenced_by);
        for other in keys.filter_map(|(other, _)| catalog.table(*other)) {
            if !all.iter().any(|known| known.oid == other.oid) {
                all.push(other.clone());
                referring.push((other.clone(), table.clone()));
            }
        }
        at += 1;
    }
    referring
}

fn table_key_name(table: &Table) -> Arc<str> {
    match &table.key {
        TableKey::Primary { name, .. } => name.clone(),
        TableKey::RowId => table.name.clone(),
    }
}

/// Error 2BP01 before its hint is added.
struct RequiredError(SqlError);

fn required_error(message: String) -> RequiredError {
    RequiredError(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message))
}

impl RequiredError {
    fn map_hint(self, hint: String) -> Stop {
        Stop::Error(self.0.hint(hint))
    }
}

/// Returns the sequences owned by a column, or by any column of the table if `column` is `None`.
pub(crate) fn owned_sequences(catalog: &Catalog, table: Oid, column: Option<usize>) -> Vec<Oid> {
    let owned = catalog.owned_sequences(table).iter();
    owned.filter(|(at, _)| column.is_none_or(|column| column == *at)).map(|(_, sequence)| *sequence).collect()
}
