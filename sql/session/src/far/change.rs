//! DDL for remote tables.
//!
//! A statement first changes the coordinator's catalog, which has the complete definitions. Each replica set then
//! receives the commands for the differences in its own tables ([`Outline`]), in the same transaction.
//!
//! No such command commits on its own, even if it is idempotent. A command delayed in the network could otherwise
//! arrive after the coordinator has given up and retried, and replace a table that has rows by then.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::{AlterTable, Ddl, Indexes};
use cairn_sql_binder::elsewhere::Writer;
use cairn_sql_binder::tree::{Query, Statement};
use cairn_sql_catalog::outline::{FirstValue, Outline};
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::user::UserType;
use cairn_sql_types::{Datum, SqlError, SqlState};

use super::join::{Joined, quoted};
use super::seat::Seat;
use crate::ddl::drop::referring_to;
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::session::Session;
use crate::stages::part;

/// The initial values of added or retyped columns, by table and column.
pub(super) type FirstValues = BTreeMap<(Oid, usize), FirstValue>;

/// Returns the replica sets that store rows or replicas of any table.
fn clusters_of(catalog: &Catalog) -> BTreeSet<Arc<str>> {
    catalog.tables().flat_map(|table| table.clusters.iter().chain(&table.copies)).cloned().collect()
}

/// Returns the query that populates the table of a CREATE TABLE AS or REFRESH.
fn query_of(ddl: &Ddl) -> Option<&Query> {
    match ddl {
        Ddl::CreateTableAs { query, .. } | Ddl::Refresh { query, .. } => query.as_deref(),
        _ => None,
    }
}

impl Session {
    /// Prepares a DDL statement for local execution, by fetching the remote rows that its query reads.
    pub(super) async fn before_change(
        &mut self,
        prepared: Rc<Prepared>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Rc<Prepared>, Failure> {
        let Some(Statement::Ddl(ddl)) = prepared.statement() else { return Ok(prepared) };
        self.far.settled = true;
        if query_of(ddl).is_none() {
            return Ok(prepared);
        }
        // Lock the catalog first: once the rows are embedded, the statement cannot be bound again.
        let prepared = self.claim_catalog(prepared, deadline).await?.prepared;
        let Some(Statement::Ddl(ddl)) = prepared.statement() else { return Ok(prepared) };
        let Some(query) = query_of(ddl) else { return Ok(prepared) };
        let Some(brought) = self.brought_here(query, &prepared, params, deadline).await? else { return Ok(prepared) };
        let mut ddl = ddl.clone();
        if let Ddl::CreateTableAs { query, .. } | Ddl::Refresh { query, .. } = &mut *ddl {
            *query = brought.query().cloned().map(Box::new);
        }
        Ok(Rc::new(part(&brought, Statement::Ddl(ddl))?))
    }

    /// Applies a DDL statement to the other replica sets, after it has run on the coordinator and before it commits.
    pub(crate) async fn after_change(&mut self, ddl: &Ddl, deadline: Option<Instant>) -> Result<(), Failure> {
        let Some(before) = self.far.before.clone() else { return Ok(()) };
        match ddl {
            Ddl::CreateTable(new) | Ddl::CreateTableAs { table: new, query: None } if !new.exists => {
                self.keep_lists(false, deadline).await?;
                return self.make_new(new.schema, &new.name, deadline).await;
            }
            Ddl::CreateIndex { table, index, exists: false, .. } => {
                self.check_index_free(table, &index.name, deadline).await?
            }
            Ddl::Truncate { tables, .. } => return self.empty_there(tables, &before, deadline).await,
            Ddl::Reindex { tables, .. } => return self.reindex_there(tables, &before, deadline).await,
            // These statements have already updated the replica sets.
            Ddl::SetTier(_) | Ddl::CreateTableAs { .. } => return self.keep_lists(true, deadline).await,
            _ => {}
        }
        self.give_up_copies(deadline).await?;
        let values = self.first_values(ddl)?;
        let misplaced = self.loosen_misplaced(ddl, &before, deadline).await?;
        self.follow(&before, &values, None, deadline).await?;
        for table in misplaced {
            self.spread_anew(table, deadline).await?;
        }
        self.keep_lists(true, deadline).await?;
        self.check_new_references(ddl, deadline).await
    }

    /// Creates the named table on its replica sets, if it is a remote table.
    pub(crate) async fn make_new(&mut self, schema: Oid, name: &str, deadline: Option<Instant>) -> Result<(), Failure> {
        let catalog = self.catalog();
        let made = catalog.relation(schema, name).and_then(|made| catalog.table(made.identity().2));
        match made.and_then(|table| Some((table, Seat::of_table(table)?))) {
            Some((table, seat)) => self.make_there(std::slice::from_ref(table), &seat, deadline).await,
            None => Ok(()),
        }
    }

    /// Sends all replica sets the changes since the catalog `before`. Skips the table `remade`, which already has its
    /// new definition at its current location.
    pub(super) async fn follow(
        &mut self,
        before: &Catalog,
        values: &FirstValues,
        remade: Option<Oid>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let catalog = self.catalog();
        let fills: Vec<_> = values.iter().filter(|(_, value)| matches!(value, FirstValue::FromHere)).collect();
        let mut last = Vec::new();
        for cluster in clusters_of(before) {
            let (was, is) =
                (Outline { catalog: before, cluster: &cluster }, Outline { catalog: &catalog, cluster: &cluster });
            let mut changes = is.changes_since(was, values, remade)?;
            changes.columns.splice(0..0, self.free_new_names(was, is, remade, deadline).await?);
            changes.columns.extend(self.mark_types(is, &is.types_new_since(was, remade), deadline).await?);
            if fills.is_empty() {
                changes.columns.append(&mut changes.rules);
            }
            self.command_on(&cluster, &changes.columns, deadline).await?;
            last.push((cluster, changes.rules));
        }
        for ((table, column), _) in fills {
            let (Some(was), Some(is)) = (before.table(*table), catalog.table(*table)) else { continue };
            if is.clusters.is_empty() {
                self.rewrite_copies(is, deadline).await?;
                continue;
            }
            // If the primary key changes, the replica sets have dropped the old one by now and have not created the new
            // one yet.
            let key = if was.primary_key() == is.primary_key() { is.key.clone() } else { TableKey::RowId };
            self.fill_column(&Table { key, ..(**is).clone() }, *column, deadline).await?;
        }
        for (cluster, rules) in last {
            self.command_on(&cluster, &rules, deadline).await?;
        }
        Ok(())
    }

    /// Returns the commands that drop this database's leftover tables from a replica set, where renamed tables need
    /// their names.
    async fn free_new_names(
        &mut self,
        was: Outline<'_>,
        is: Outline<'_>,
        remade: Option<Oid>,
        deadline: Option<Instant>,
    ) -> Result<Vec<String>, Failure> {
        let old: BTreeSet<String> = was.tables().map(|table| was.name(table)).collect();
        let kept = was.tables().filter_map(|table| is.catalog.table(table.oid));
        let kept = kept.filter(|table| table.is_on(is.cluster) && Some(table.oid) != remade);
        let mut commands = Vec::new();
        for name in kept.map(|table| is.name(table)).filter(|name| !old.contains(name)) {
            commands.push(self.give_way(&is.cluster.into(), &name, deadline).await?);
        }
        Ok(commands)
    }

    /// Returns the command that frees a table name on a replica set. Fails with 42P07 if this database did not create
    /// the existing relation.
    async fn give_way(&mut self, cluster: &Arc<str>, name: &str, deadline: Option<Instant>) -> Result<String, Failure> {
        let mark = self.core.name_for_others().await?;
        self.check_free(cluster, name, &is_others("class", name, &mark), deadline).await?;
        Ok(format!("DROP TABLE IF EXISTS {name} CASCADE"))
    }

    /// Returns the column values that an ALTER TABLE assigns to existing remote rows.
    fn first_values(&self, ddl: &Ddl) -> Result<FirstValues, SqlError> {
        let (catalog, settings, mut values) = (self.catalog(), self.bind_settings(), FirstValues::new());
        let Ddl::AlterTable { table, actions, .. } = ddl else { return Ok(values) };
        let Some(now) = catalog.table(table.oid).filter(|now| Seat::of_definition(now).is_some()) else {
            return Ok(values);
        };
        for action in actions {
            match action {
                AlterTable::AddColumn { column: new, exists: false } => {
                    let Some((at, column)) = now.column(&new.name) else { continue };
                    if catalog.needs_relation(column.declared().id) {
                        return Err(super::refused("adding a column of a table's row type to a remote table"));
                    }
                    let is_of_here =
                        new.sequence.is_some() || new.default_expr.as_ref().is_some_and(|value| value.needs_here());
                    let value = match &new.default {
                        // The replicas' rows are found by their primary key.
                        _ if is_of_here && now.clusters.is_empty() && now.primary_key() != table.primary_key() => {
                            let what = "adding a column with a sequence while changing a global table's primary key";
                            return Err(super::refused(what));
                        }
                        _ if is_of_here => Some(FirstValue::FromHere),
                        default => default.clone().map(FirstValue::Text),
                    };
                    values.extend(value.map(|value| ((now.oid, at), value)));
                }
                AlterTable::SetTypes { columns, .. } => {
                    for new in columns {
                        let text = self.with_eval(|eval| {
                            Writer { catalog: &catalog, settings: &settings, eval, params: &[] }
                                .new_value(table, &new.value)
                        })?;
                        values.insert((now.oid, new.column), FirstValue::Text(text));
                    }
                }
                _ => {}
            }
        }
        Ok(values)
    }

    /// Truncates tables, and those that reference them, on their replica sets.
    async fn empty_there(
        &mut self,
        tables: &[Arc<Table>],
        before: &Catalog,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let mut tables: Vec<Arc<Table>> =
            tables.iter().cloned().chain(referring_to(before, tables).into_iter().map(|(other, _)| other)).collect();
        // TRUNCATE has allocated new spaces, so the tables need new global unique indexes.
        self.keep_lists(false, deadline).await?;
        tables.extend(self.lists_of(&tables));
        for cluster in clusters_of(before) {
            let names: Vec<String> =
                tables.iter().filter(|table| table.is_on(&cluster)).map(|table| self.full_name(table)).collect();
            if !names.is_empty() {
                // CASCADE adds no table: all referencing tables are already listed.
                self.command_on(&cluster, &[format!("TRUNCATE {} CASCADE", names.join(", "))], deadline).await?;
            }
        }
        Ok(())
    }

    /// Rebuilds indexes on their replica sets.
    async fn reindex_there(
        &mut self,
        tables: &[Indexes],
        before: &Catalog,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        for cluster in clusters_of(before) {
            let mut commands = Vec::new();
            for one in tables.iter().filter(|one| one.table.is_on(&cluster)) {
                let indexes = one.table.indexes.iter().filter(|index| one.has(index));
                commands.extend(
                    indexes.map(|index| format!("REINDEX INDEX {}", self.name_in(one.table.schema, &index.name))),
                );
            }
            self.command_on(&cluster, &commands, deadline).await?;
        }
        // REINDEX has allocated new spaces, so the tables need new global unique indexes.
        self.keep_lists(true, deadline).await
    }

    /// Enables row-change capture for a statement that is about to run, if its local writes need it.
    pub(crate) fn note_writes(&mut self, prepared: &Prepared) {
        if prepared.tables().iter().any(|used| used.write) {
            self.note_near(prepared);
        }
    }

    /// Creates empty tables on the replica sets of `seat`. Drops leftover tables of this database that have the same
    /// names.
    pub(super) async fn make_there(
        &mut self,
        tables: &[Arc<Table>],
        seat: &Seat,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let (catalog, mark) = (self.catalog(), self.core.name_for_others().await?);
        for cluster in &seat.sets {
            let outline = Outline { catalog: &catalog, cluster };
            let mut commands = outline.extensions_and_collations();
            for table in tables {
                let way = self.give_way(cluster, &outline.name(table), deadline).await?;
                commands.extend([outline.provide_schema(table.schema), way]);
            }
            let types = outline.types_lacking(tables);
            commands.extend(types.iter().flat_map(|ty| outline.make_type(ty)));
            commands.extend(self.mark_types(outline, &types, deadline).await?);
            // Add foreign keys after all tables exist.
            let mut last = Vec::new();
            for table in tables {
                let (own, references) =
                    outline.completion(table, &|other| tables.iter().any(|table| table.oid == other));
                commands
                    .extend([outline.create(table), format!("COMMENT ON TABLE {} IS '{mark}'", outline.name(table))]);
                commands.extend(own);
                last.extend(references);
            }
            self.command_on(cluster, &[commands, last].concat(), deadline).await?;
        }
        Ok(())
    }

    /// Returns the commands that mark new types as owned by this database. They must be sent together with the commands
    /// that create the types, because an unmarked type counts as foreign. Fails with 42P07 if a foreign type has one of
    /// the names.
    async fn mark_types(
        &mut self,
        outline: Outline<'_>,
        types: &[Arc<UserType>],
        deadline: Option<Instant>,
    ) -> Result<Vec<String>, Failure> {
        let mut commands = Vec::new();
        for name in types.iter().map(|ty| outline.type_name(ty)) {
            let mark = self.core.name_for_others().await?;
            self.check_free(&outline.cluster.into(), &name, &is_others("type", &name, &mark), deadline).await?;
            commands.push(format!("COMMENT ON TYPE {name} IS '{mark}'"));
        }
        Ok(commands)
    }

    /// Fails with 42P07 if a replica set uses the name of a new index for anything but an index of the same table.
    async fn check_index_free(&mut self, table: &Table, index: &str, deadline: Option<Instant>) -> Result<(), Failure> {
        let name = self.name_in(table.schema, index);
        let others = format!(
            "SELECT 1 FROM pg_class WHERE oid = to_regclass({0}) AND NOT EXISTS \
             (SELECT FROM pg_index WHERE indexrelid = to_regclass({0}) AND indrelid = to_regclass({1}))",
            quoted(&name),
            quoted(&self.full_name(table))
        );
        for cluster in table.clusters.iter().chain(&table.copies) {
            self.check_free(cluster, &name, &others, deadline).await?;
        }
        Ok(())
    }

    /// Fails with 42P07 if the query `others` returns a row on a replica set, meaning that the name is taken.
    async fn check_free(
        &mut self,
        cluster: &Arc<str>,
        name: &str,
        others: &str,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let ask = async |session: &mut Self, joined: &mut Joined| {
            Ok(session.interruptible(deadline, joined.branch.command(others)).await??)
        };
        if self.with_branch(cluster, true, deadline, ask).await?.is_empty() {
            return Ok(());
        }
        let message = format!("relation or type {name} already exists on replica set \"{cluster}\"");
        Err(SqlError::new(SqlState::DUPLICATE_TABLE, message)
            .detail("The existing object was not created by this database.")
            .hint("Choose another name, or drop the object on that replica set.")
            .into())
    }

    /// Runs commands on a replica set as part of the current transaction.
    pub(super) async fn command_on(
        &mut self,
        cluster: &Arc<str>,
        commands: &[String],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        if commands.is_empty() {
            return Ok(());
        }
        self.command_in(cluster, &commands.join(";\n"), deadline).await
    }
}

/// Builds the query that finds a relation or type of this name without the ownership mark. `kind` is `class` or `type`.
fn is_others(kind: &str, name: &str, mark: &str) -> String {
    let object = format!("to_reg{kind}({})", quoted(name));
    format!("SELECT 1 WHERE {object} IS NOT NULL AND obj_description({object}, 'pg_{kind}') IS DISTINCT FROM '{mark}'")
}
