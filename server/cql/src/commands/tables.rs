//! DDL for tables and indexes.

use cairn_cql_protocol::ast::{Alteration, TableDeclaration};
use cairn_cql_protocol::response::SchemaChange;
use cairn_sql_access::{Session, quote_identifier};
use cairn_sql_types::TypeId;

use super::ddl::{Script, check_name};
use crate::schema::definition::{ColumnDefinition, IndexDefinition, TableDefinition, to_comment};
use crate::schema::{Keyspace, Origin, Table, options};
use crate::sql::{comma_list, literal, qualified, query, text};
use crate::storage::tombstones::TombstoneStore;
use crate::storage::{EXPIRES, Field, PURGE_AT, Store, field_list};
use crate::{Error, Result, Type, invalid};

/// The first tier that stores shards.
const DEFAULT_TIER: &str = "SELECT min(name) FROM pg_catalog._pico_tier WHERE NOT is_default AND bucket_count > 0 \
                            AND name IN (SELECT tier FROM pg_catalog.cairn_replicaset)";
const HAS_TOKEN_HASH: &str = "SELECT 1 FROM pg_catalog.pg_class \
                              WHERE oid = pg_catalog.to_regclass($1) AND 'distribution_hash=cassandra' = ANY (reloptions)";
const GRANTS: &str = "SELECT privilege_type, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END \
                      || CASE WHEN is_grantable THEN ' WITH GRANT OPTION' ELSE '' END \
                      FROM pg_catalog.pg_class c, pg_catalog.aclexplode(relacl) WHERE c.oid = pg_catalog.to_regclass($1)";

/// Fails on a catalog leader of an earlier release, which would accept write timestamps without checking the cluster version.
const REQUIRE_FORMAT_2: &str = "SELECT pg_catalog.cairn_cql_format()";

fn declaration(field: &Field) -> String {
    let (ty, suffix) = field.ty.element().map_or((field.ty, ""), |element| (element, "[]"));
    let collation = if ty == TypeId::TEXT { " COLLATE \"C\"" } else { "" };
    format!("{} pg_catalog.{}{suffix}{collation}", field.name, ty.internal_name().unwrap_or_default())
}

/// Returns the clause that distributes a new table by its partition key, if there is a tier for it.
async fn placement(session: &mut Session, keyspace: &Keyspace, table: &Table) -> Result<String> {
    let tier = match options::tier(&keyspace.options) {
        Some(tier) => tier.to_owned(),
        None => query(session, DEFAULT_TIER, &[]).await?.first().map_or("", |row| text(&row[0])).to_owned(),
    };
    let key = field_list(&table.rows.key_fields()[..table.partition_len]);
    Ok(if tier.is_empty() { tier } else { format!("DISTRIBUTED BY ({key}) IN TIER {}", quote_identifier(&tier)) })
}

impl Script {
    pub(super) async fn create_table(
        &mut self,
        session: &mut Session,
        keyspace: &Keyspace,
        name: &str,
        declared: &TableDeclaration,
    ) -> Result<()> {
        if keyspace.tables.contains_key(name) {
            return Err(Error::AlreadyExists { keyspace: keyspace.name.clone(), table: name.to_owned() });
        }
        check_name(name)?;
        let mut definition = TableDefinition::declare(keyspace, declared)?;
        let has_counters = definition.columns.iter().any(|column| column.ty == Type::Counter.to_string());
        definition.has_timestamps =
            options::take_write_timestamps(&mut definition.options)?.unwrap_or(!has_counters && !self.omits_timestamps);
        self.ineffective_options = options::check_table(&definition.options)?;
        let table = Table::new(keyspace, name, Origin::Cql, definition, &[])?;
        let placement = placement(session, keyspace, &table).await?;
        table.stores().for_each(|store| self.create_store(store, &placement));
        if let Some(tombstones) = &table.tombstones {
            self.create_tombstones(&table, tombstones, &placement)?;
        }
        self.store_definition(&table, &table.definition)
    }

    /// Creates a table with expiring rows. Its first `required` fields are never null.
    fn create_sql_table(&mut self, name: &str, fields: &[Field], key: &[Field], required: usize, placement: &str) {
        let hash = if placement.is_empty() || self.uses_default_hash { "" } else { ", distribution_hash = cassandra" };
        let constraint = |at: usize| if at < required { " NOT NULL" } else { "" };
        let columns = comma_list(fields.iter().enumerate().map(|(at, field)| declaration(field) + constraint(at)));
        let key = field_list(key);
        self.add(format!(
            "CREATE TABLE {name} ({columns}, PRIMARY KEY ({key})) USING vinyl {placement} WITH (expires = '{EXPIRES}'{hash})"
        ));
    }

    fn index_deadline(&mut self, table: &str, column: &str) {
        self.add(format!("CREATE INDEX ON {table} ({column}) WHERE {column} IS NOT NULL"));
    }

    fn create_store(&mut self, store: &Store, placement: &str) {
        let name = &store.name;
        self.create_sql_table(name, &store.fields, store.key_fields(), store.identifying_fields().len(), placement);
        if let Some((token, partition_key)) = store.token_order().filter(|_| !self.omits_token_index) {
            self.add(format!("CREATE INDEX ON {name} ({token}, {partition_key})"));
        }
        self.index_deadline(name, EXPIRES);
        self.index_deadline(name, PURGE_AT);
    }

    fn create_tombstones(&mut self, table: &Table, tombstones: &TombstoneStore, placement: &str) -> Result<()> {
        if table.has_counters {
            return Err(Error::unsupported("write_timestamps on a counter table"));
        }
        let TombstoneStore { name, fields, .. } = tombstones;
        // SQL may have dropped an earlier table of this name, but not its tombstones.
        self.add(format!("DROP TABLE IF EXISTS {name}"));
        self.create_sql_table(name, fields, tombstones.key_fields(), fields.len(), placement);
        self.index_deadline(name, EXPIRES);
        self.add(REQUIRE_FORMAT_2.to_owned());
        Ok(())
    }

    fn store_definition(&mut self, table: &Table, definition: &TableDefinition) -> Result<()> {
        if table.origin != Origin::Cql {
            return Err(Error::unsupported("altering or indexing a table that SQL has created"));
        }
        self.add(format!("COMMENT ON TABLE {} IS {}", table.rows.name, literal(&to_comment(definition))));
        Ok(())
    }

    pub(super) async fn alter_table(
        &mut self,
        session: &mut Session,
        keyspace: &Keyspace,
        old: &Table,
        alteration: &Alteration,
    ) -> Result<()> {
        let new = Table::new(keyspace, &old.name, Origin::Cql, self.altered(keyspace, old, alteration)?, &[])?;
        self.store_definition(old, &new.definition)?;
        for (before, after) in old.stores().zip(new.stores()) {
            self.alter_store(before, after);
        }
        if let Some((before, after)) = old.tombstones.as_ref().zip(new.tombstones.as_ref()) {
            self.rename_fields(&before.name, &before.fields, &after.fields);
        }
        let only_in = |table: &Table, other: &Table| -> Vec<String> {
            table.sql_tables().filter(|name| other.sql_tables().all(|own| own != *name)).cloned().collect()
        };
        only_in(old, &new).iter().for_each(|name| self.add(format!("DROP TABLE {name}")));
        let added = only_in(&new, old);
        if added.is_empty() {
            return Ok(());
        }
        self.omits_token_index = !old.has_token_index;
        self.uses_default_hash = query(session, HAS_TOKEN_HASH, &[old.rows.name.as_str()]).await?.is_empty();
        let placement = placement(session, keyspace, &new).await?;
        if let (None, Some(store)) = (&old.statics, &new.statics) {
            self.create_store(store, &placement);
        }
        if let (None, Some(tombstones)) = (&old.tombstones, &new.tombstones) {
            self.create_tombstones(&new, tombstones, &placement)?;
        }
        let grants = query(session, GRANTS, &[old.rows.name.as_str()]).await?;
        for name in added {
            self.add(format!("ALTER TABLE {name} OWNER TO {}", quote_identifier(&old.owner)));
            for grant in grants.iter() {
                self.add(format!("GRANT {} ON {name} TO {}", text(&grant[0]), text(&grant[1])));
            }
        }
        Ok(())
    }

    fn altered(&mut self, keyspace: &Keyspace, table: &Table, alteration: &Alteration) -> Result<TableDefinition> {
        let mut definition = table.definition.clone();
        let is_key = |name: &String| -> Result<bool> {
            if let Some(index) = table.definition.indexes.iter().find(|index| index.column == *name) {
                invalid!("Cannot change column {name} because it has the dependent secondary index {}", index.name);
            }
            Ok(table.position(name)? < table.key_len)
        };
        match alteration {
            Alteration::Add(columns) => {
                for column in columns {
                    definition.columns.push(ColumnDefinition::declare(keyspace, column)?);
                }
            }
            Alteration::Drop(names) => {
                for name in names {
                    if is_key(name)? {
                        invalid!("Cannot drop PRIMARY KEY column {name}");
                    }
                    definition.columns.retain(|column| column.name != *name);
                }
            }
            Alteration::Rename(pairs) => {
                for (old, new) in pairs {
                    if !is_key(old)? {
                        invalid!("Cannot rename non PRIMARY KEY column {old}");
                    }
                    definition
                        .columns
                        .iter_mut()
                        .filter(|own| own.name == *old)
                        .for_each(|own| own.name.clone_from(new));
                }
            }
            Alteration::Options(changed) => {
                let mut changed = changed.clone();
                definition.has_timestamps =
                    options::take_write_timestamps(&mut changed)?.unwrap_or(definition.has_timestamps);
                self.ineffective_options = options::check_table(&changed)?;
                definition.options.extend(changed);
            }
        }
        Ok(definition)
    }

    fn rename_fields(&mut self, table: &str, old: &[Field], new: &[Field]) {
        for (old, new) in old.iter().zip(new).filter(|(old, new)| old.name != new.name) {
            self.add(format!("ALTER TABLE {table} RENAME COLUMN {} TO {}", old.name, new.name));
        }
    }

    fn alter_store(&mut self, old: &Store, new: &Store) {
        self.rename_fields(&old.name, old.identifying_fields(), &new.fields);
        let lacks = |store: &Store, field: &Field| store.value_fields().iter().all(|own| own.name != field.name);
        for field in old.value_fields().iter().filter(|field| lacks(new, field)) {
            self.add(format!("ALTER TABLE {} DROP COLUMN {}", old.name, field.name));
        }
        for field in new.value_fields().iter().filter(|field| lacks(old, field)) {
            self.add(format!("ALTER TABLE {} ADD COLUMN {}", old.name, declaration(field)));
        }
    }

    pub(super) fn create_index(&mut self, table: &Table, index: IndexDefinition) -> Result<()> {
        let (column, mut definition) = (&table.columns[table.position(&index.column)?], table.definition.clone());
        let (name, method) = (quote_identifier(&index.name), if column.is_multi_cell { "gin" } else { "btree" });
        self.add(format!(
            "CREATE INDEX {name} ON {} USING {method} ({})",
            table.store_of(column).name,
            Field::of(column).name
        ));
        definition.indexes.push(index);
        self.store_definition(table, &definition)
    }

    pub(super) fn drop_index(&mut self, keyspace: &Keyspace, name: &str) -> Result<SchemaChange> {
        let Some(table) = keyspace.indexed_table(name) else {
            invalid!("Index '{}.{name}' doesn't exist", keyspace.name)
        };
        let mut definition = table.definition.clone();
        definition.indexes.retain(|index| index.name != name);
        self.add(format!("DROP INDEX IF EXISTS {}", qualified(&keyspace.name, name)));
        self.store_definition(table, &definition)?;
        Ok(SchemaChange::new("UPDATED", "TABLE", &keyspace.name, &table.name))
    }
}

/// Validates and names an index. Returns `None` if its name or its target is taken.
pub(super) fn new_index(
    keyspace: &Keyspace,
    table: &Table,
    name: Option<&str>,
    column: &str,
    part: Option<&str>,
) -> Result<Option<IndexDefinition>> {
    let at = table.position(column)?;
    let target = &table.columns[at];
    let part = match (part, &target.ty, target.is_multi_cell) {
        _ if at == 0 && table.partition_len == 1 => {
            invalid!("Cannot create secondary index on the only partition key column {column}")
        }
        (None | Some("values"), ty, true) if ty.is_collection() => Some("values"),
        (Some("keys" | "entries"), Type::Map(..), true) => part,
        (None | Some("full"), ty, false) if ty.is_collection() == part.is_some() && !table.has_counters => part,
        _ => invalid!("Cannot create this kind of index on column {column} of type {}", target.type_name()),
    };
    let is_duplicate = table.definition.indexes.iter().any(|own| own.column == column && own.part.as_deref() == part);
    if is_duplicate || name.is_some_and(|name| keyspace.indexed_table(name).is_some()) {
        return Ok(None);
    }
    let base: String = format!("{}_{column}", table.name)
        .chars()
        .filter(|c| c.is_ascii_alphanumeric() || *c == '_')
        .take(40)
        .collect();
    let mut generated =
        std::iter::once(format!("{base}_idx")).chain((1..).map(|number| format!("{base}_idx_{number}")));
    let name = name
        .map(str::to_owned)
        .or_else(|| generated.find(|name| keyspace.indexed_table(name).is_none()))
        .unwrap_or_default();
    check_name(&name)?;
    Ok(Some(IndexDefinition { name, column: column.to_owned(), part: part.map(str::to_owned) }))
}
