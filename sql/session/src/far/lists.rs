//! DDL for global unique indexes: creates, fills and drops them as the definitions of their tables change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_catalog::spread::holds_apart;
use cairn_sql_short::apart::UniqueKey;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::keys::{LISTS, list_name, place_of};
use super::refused;
use super::seat::Seat;
use super::spread::{columns, names, whole_row};
use crate::failure::Failure;
use crate::session::Session;

/// Returns the unique keys of a table that need a global index, because duplicates could be on different replica sets.
fn keys_to_list(table: &Arc<Table>, session: &Session) -> Result<Vec<UniqueKey>, SqlError> {
    if table.spread.is_none() {
        return Ok(Vec::new());
    }
    let by = columns(table);
    if let Some(index) = table.indexes.iter().find(|index| !holds_apart(index, by)) {
        let what = if index.is_exclusion() { "an EXCLUDE constraint" } else { "a deferrable unique constraint" };
        return Err(refused(&format!("{what} without the columns of DISTRIBUTED BY ({})", names(table, by))));
    }
    let mut keys = UniqueKey::all(table, &session.catalog());
    keys.retain(|key| !key.decides(by));
    Ok(keys)
}

impl Session {
    /// Creates the missing global indexes and drops the unused ones after DDL. With `fills`, new indexes are built from
    /// existing rows.
    pub(super) async fn keep_lists(&mut self, fills: bool, deadline: Option<Instant>) -> Result<(), Failure> {
        let tables: Vec<Arc<Table>> = self.catalog().tables().filter(|table| table.spread.is_some()).cloned().collect();
        let mut wanted = BTreeSet::new();
        for table in &tables {
            let made = self.make_lists(table, deadline).await?;
            wanted.extend(keys_to_list(table, self)?.iter().map(|key| list_name(table, key)));
            if fills {
                self.fill_lists(table, &made, deadline).await?;
            }
        }
        let lists = self.catalog().schema(LISTS).map(|schema| schema.oid);
        let extra = tables.iter().filter(|table| Some(table.schema) == lists && !wanted.contains(&*table.name));
        for list in extra {
            self.drop_list(list, deadline).await?;
        }
        Ok(())
    }

    /// Returns the global index tables of these tables.
    pub(super) fn lists_of(&mut self, tables: &[Arc<Table>]) -> Vec<Arc<Table>> {
        let (concerns, catalog) = (self.concerns(), self.catalog());
        let lists = tables.iter().filter_map(|table| concerns.tables.get(&table.oid)).flat_map(|concern| &concern.keys);
        lists.filter_map(|(_, list)| catalog.table(*list).cloned()).collect()
    }

    /// Creates the missing global indexes of a table, and returns their names.
    pub(super) async fn make_lists(
        &mut self,
        table: &Arc<Table>,
        deadline: Option<Instant>,
    ) -> Result<BTreeSet<String>, Failure> {
        let mut made = BTreeSet::new();
        for key in keys_to_list(table, self)? {
            let name = list_name(table, &key);
            if let Some(known) = self.list(&name) {
                if known.tier != table.tier {
                    // The index follows its table to the new tier. The rebalancer moves its rows.
                    self.put_apart(&Table { tier: table.tier.clone(), ..(*known).clone() }, deadline).await?;
                }
                continue;
            }
            if self.catalog().schema(LISTS).is_none() {
                self.run_as_owner(&format!("CREATE SCHEMA {LISTS}"), deadline).await?;
            }
            let tier = quote_ident(table.tier.as_deref().unwrap_or_default());
            let text = format!(
                "CREATE TABLE {LISTS}.{} (key bytea PRIMARY KEY, place bytea NOT NULL) USING {} DISTRIBUTED BY (key) IN TIER {tier}",
                quote_ident(&name),
                quote_ident(&table.engine)
            );
            self.run_as_owner(&text, deadline).await?;
            let list = self.list(&name).ok_or_else(|| SqlError::internal("global unique index was not created"))?;
            if let Some(seat) = Seat::of_table(&list) {
                self.make_there(&[list], &seat, deadline).await?;
            }
            made.insert(name);
        }
        Ok(made)
    }

    /// Looks up a global index table by name.
    fn list(&self, name: &str) -> Option<Arc<Table>> {
        let catalog = self.catalog();
        match catalog.relation(catalog.schema(LISTS)?.oid, name) {
            Some(Relation::Table(list)) => Some(list.clone()),
            _ => None,
        }
    }

    async fn drop_list(&mut self, list: &Arc<Table>, deadline: Option<Instant>) -> Result<(), Failure> {
        let name = self.full_name(list);
        self.run_as_owner(&format!("DROP TABLE {name}"), deadline).await?;
        for cluster in &list.clusters {
            self.command_on(cluster, &[format!("DROP TABLE IF EXISTS {name} CASCADE")], deadline).await?;
        }
        Ok(())
    }

    /// Runs internal DDL with the privileges of the bootstrap superuser, whichever role the session has.
    async fn run_as_owner(&mut self, text: &str, deadline: Option<Instant>) -> Result<(), Failure> {
        (self.far.as_owner, self.far.settled) = (true, true);
        let done = Box::pin(self.run_own(text, &[], &[], deadline)).await;
        self.far.as_owner = false;
        done.map(drop)
    }

    /// Builds new global indexes from all rows of a table. Fails with 23505 on a duplicate.
    pub(super) async fn fill_lists(
        &mut self,
        table: &Arc<Table>,
        lists: &BTreeSet<String>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let mut keys = keys_to_list(table, self)?;
        keys.retain(|key| lists.contains(&list_name(table, key)));
        if keys.is_empty() {
            return Ok(());
        }
        self.outlast_commits(std::slice::from_ref(table), deadline).await?;
        let matters =
            |column: &usize| columns(table).contains(column) || keys.iter().any(|key| key.depends_on(*column));
        let read: Vec<usize> = table.live_columns().map(|(at, _)| at).filter(matters).collect();
        let types: Vec<TypeId> = read.iter().map(|column| table.columns[*column].ty.id).collect();
        let query = format!("SELECT {} FROM {}", names(table, &read), self.full_name(table));
        for set in &table.clusters {
            let list = async |session: &mut Self, rows| session.list_rows(table, &keys, &read, rows, deadline).await;
            self.in_batches(set, &query, &types, deadline, list).await?;
        }
        Ok(())
    }

    async fn list_rows(
        &mut self,
        table: &Arc<Table>,
        keys: &[UniqueKey],
        read: &[usize],
        rows: Vec<Vec<Datum>>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let rows: Vec<Vec<Datum>> = rows.into_iter().map(|row| whole_row(table, read, row)).collect();
        let catalog = self.catalog();
        for key in keys {
            let mut found: BTreeMap<Vec<u8>, &Vec<Datum>> = BTreeMap::new();
            let mut listed = Vec::new();
            for row in &rows {
                let Some(own) = self.with_eval(|context| key.of_row(row, context))? else { continue };
                listed.push((own.clone(), place_of(table, row)?));
                if found.insert(own, row).is_some() {
                    return Err(self.with_eval(|context| Err(key.not_unique(row, &catalog, context)))?);
                }
            }
            let list = self.list(&list_name(table, key)).map_or(Oid::default(), |list| list.oid);
            let taken = self.enlist(list, listed, deadline).await?;
            if let Some(row) = taken.iter().next().and_then(|taken| found.get(taken)) {
                return Err(self.with_eval(|context| Err(key.not_unique(row, &catalog, context)))?);
            }
        }
        Ok(())
    }
}
