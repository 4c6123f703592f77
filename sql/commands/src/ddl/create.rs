//! CREATE TABLE, SCHEMA, SEQUENCE and VIEW, and the renaming of relations.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Instant;

use cairn_base::Timestamp;
use cairn_sql_binder::ddl::{CreateTable, NewColumn, NewForeignKey, TablePart};
use cairn_sql_binder::tree::Query;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::comment::{Subject, class};
use cairn_sql_catalog::functions::constraint_by_name;
use cairn_sql_catalog::notes::{ReplicaIdentity, Statistics};
use cairn_sql_catalog::partition::Partitioning;
use cairn_sql_catalog::schema::{
    Check, Column, ForeignKey, Index, Materialized, Relation, Schema, Sequence, Table, TableKey, TableKind, View,
};
use cairn_sql_catalog::sharding::is_cross_shard;
use cairn_sql_catalog::spaces::engine_options;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::execute::statements::Completed;
use cairn_sql_exec::execute::{select, stages};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_short::{Stop, ddl as data};
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::ddl::depend::serial_default;
use crate::ddl::{DdlContext, DdlResult, apply, stop_from_catalog_error};

impl DdlContext<'_> {
    pub(crate) fn create_table(&mut self, new: &CreateTable) -> DdlResult {
        // The binder has already issued the IF NOT EXISTS notice.
        if new.exists {
            return Ok("CREATE TABLE".to_owned());
        }
        let table = self.new_table(new)?;
        match &new.partitioning.parent {
            Some((parent, bound)) => self.attach(parent, table.oid, bound, true)?,
            None => self.propagate(&table)?,
        }
        Ok("CREATE TABLE".to_owned())
    }

    pub(crate) fn new_table(&mut self, new: &CreateTable) -> Result<Arc<Table>, Stop> {
        self.check_name_free(new.schema, &new.name)?;
        self.check_type_name_free(new.schema, &new.name)?;
        let engine = self.engine(&new.engine)?;
        let options = engine_options(&engine.name, &new.options);
        self.ensure_temporary_schema(new.schema);
        let oid = self.edit.new_oid().map_err(stop_from_catalog_error)?;
        let mut columns = Vec::with_capacity(new.columns.len());
        for (position, column) in new.columns.iter().enumerate() {
            columns.push(self.new_column(oid, position, column, new.schema)?);
        }
        let key = match &new.primary_key {
            None => TableKey::RowId,
            Some((name, key_columns)) => {
                self.check_name_free(new.schema, name)?;
                for column in key_columns {
                    columns[*column].not_null = true;
                }
                let oid = self.edit.new_oid().map_err(stop_from_catalog_error)?;
                TableKey::Primary { oid, name: name.as_str().into(), columns: key_columns.clone() }
            }
        };
        let space = self.edit.new_space(engine.code, &options).map_err(stop_from_catalog_error)?;
        let mut table = Table {
            oid,
            schema: new.schema,
            name: new.name.as_str().into(),
            layout: Table::layout_of(&columns),
            columns,
            space,
            key,
            indexes: Vec::new(),
            checks: Vec::new(),
            foreign_keys: Vec::new(),
            referenced_by: Vec::new(),
            partitioning: Partitioning {
                key: new.partitioning.key.clone(),
                of_type: new.partitioning.of_type,
                ..Partitioning::default()
            },
            engine: engine.name,
            distribution: new.distribution.clone(),
            tier: new.tier.as_deref().map(Arc::from),
            clusters: new.clusters.clone(),
            spread: new.spread.clone(),
            copies: Vec::new(),
            options: new.options.clone(),
            clustered_on: None,
            replica_identity: ReplicaIdentity::default(),
            statistics: Vec::new(),
            triggers: Vec::new(),
            references_off: false,
            rewritten_at: Timestamp::ZERO,
            kind: new.kind.clone(),
        };
        super::engine_choice::enter_engine(self, &table)?;
        super::value_space::renew_value_space(self, &mut table)?;
        if let TableKind::Materialized(query) = &new.kind {
            let view = View { oid, ..(*query.view).clone() };
            let populated = query.populated;
            table.kind = TableKind::Materialized(Arc::new(Materialized { view: Arc::new(view), populated }));
        }
        for (name, like) in &new.indexes {
            let like = Index { name: name.as_str().into(), ..(**like).clone() };
            let index = self.new_index(&table, &like, like.constraint.is_some())?;
            table.indexes.push(Arc::new(index));
        }
        for index in &new.uniques {
            let index = self.new_index(&table, index, true)?;
            table.indexes.push(Arc::new(index));
        }
        for check in &new.checks {
            let oid = self.edit.new_oid().map_err(stop_from_catalog_error)?;
            table.checks.push(Check { oid, ..check.clone() });
        }
        if !new.partitioning.inherits.is_empty() {
            super::inheritance::link_new_table(self, &mut table, &new.partitioning)?;
        }
        for key in &new.foreign_keys {
            let key = self.new_foreign_key(key, &table)?;
            table.foreign_keys.push(key);
        }
        for statistics in &new.statistics {
            let oid = self.edit.new_oid().map_err(stop_from_catalog_error)?.0;
            table.statistics.push(Arc::new(Statistics { oid, ..statistics.clone() }));
            let subject = |oid| Subject { class: class::STATISTICS, object: Oid(oid), part: 0 };
            if let Some(text) =
                self.catalog().comment(subject(statistics.oid)).filter(|_| !table.is_temporary()).map(str::to_owned)
            {
                self.edit.comment(subject(oid), Some(&text)).map_err(stop_from_catalog_error)?;
            }
        }
        let table = self.edit.put_table(table).map_err(stop_from_catalog_error)?;
        for (part, text) in &new.comments {
            let object = match part {
                TablePart::Column(_) => Some(table.oid),
                TablePart::Constraint(name) => constraint_by_name(&table, name),
                TablePart::Index(name) => self.catalog().relation(table.schema, name).map(|index| index.identity().2),
            };
            let class = if matches!(part, TablePart::Constraint(_)) { class::CONSTRAINT } else { class::RELATION };
            let part = if let TablePart::Column(at) = part { *at as i32 + 1 } else { 0 };
            if let Some(object) = object {
                self.edit.comment(Subject { class, object, part }, Some(text)).map_err(stop_from_catalog_error)?;
            }
        }
        Ok(table)
    }

    /// Builds a column, and creates the sequence of a serial or identity column.
    pub(crate) fn new_column(
        &mut self,
        table: Oid,
        position: usize,
        new: &NewColumn,
        schema: Oid,
    ) -> Result<Column, Stop> {
        let mut default = new.default.as_deref().map(Arc::from);
        if let Some(sequence) = &new.sequence {
            // The sequence is in the table's schema, unless SEQUENCE NAME specifies another.
            let _ = schema;
            self.check_name_free(sequence.schema, &sequence.name)?;
            let owned = Sequence { owned_by: Some((table, position)), ..sequence.clone() };
            let oid = self.new_sequence(owned)?;
            if new.identity.is_none() {
                default = Some(serial_default(oid));
            }
        }
        Ok(Column {
            name: new.name.as_str().into(),
            ty: new.ty,
            not_null: new.not_null,
            default,
            missing: None,
            domain: new.domain,
            identity: new.identity,
            generated: new.generated,
            dropped: false,
            notes: new.notes.clone(),
        })
    }

    pub(crate) fn new_foreign_key(&mut self, new: &NewForeignKey, table: &Table) -> Result<ForeignKey, Stop> {
        let target = new.target.as_deref().unwrap_or(table);
        let key = ForeignKey {
            oid: self.edit.new_oid().map_err(stop_from_catalog_error)?,
            name: new.name.as_str().into(),
            columns: new.columns.clone(),
            target: target.oid,
            target_columns: new.target_columns.clone(),
            on_delete: new.on_delete,
            on_update: new.on_update,
            set_on_delete: new.set_on_delete.clone(),
            match_full: new.match_full,
            deferral: new.deferral,
            not_valid: new.not_valid,
            apart: false,
        };
        Ok(ForeignKey { apart: is_cross_shard(table, &key, target), ..key })
    }

    pub(crate) fn create_schema(&mut self, name: &str, if_not_exists: bool, owner: Option<Oid>) -> DdlResult {
        if self.catalog().schema(name).is_some() {
            if if_not_exists {
                let notice = format!("schema \"{name}\" already exists, skipping");
                self.notices.push(SqlError::new(SqlState::DUPLICATE_SCHEMA, notice));
                return Ok("CREATE SCHEMA".to_owned());
            }
            let message = format!("schema \"{name}\" already exists");
            return Err(Stop::Error(SqlError::new(SqlState::DUPLICATE_SCHEMA, message)));
        }
        let oid = self.edit.new_oid().map_err(stop_from_catalog_error)?;
        self.edit.put_schema(Schema { oid, name: name.into() }).map_err(stop_from_catalog_error)?;
        if let Some(owner) = owner {
            self.change_owner(class::SCHEMA, oid, owner)?;
        }
        Ok("CREATE SCHEMA".to_owned())
    }

    /// Returns the context for DDL work on rows.
    pub(crate) fn data(&mut self) -> data::DataContext<'_> {
        data::DataContext {
            shard: self.edit.shard,
            txn: self.edit.txn,
            catalog: &self.edit.catalog,
            eval: self.eval,
            row_ids: self.row_ids,
            scratch: self.scratch,
        }
    }

    pub(crate) fn create_sequence(&mut self, sequence: &Sequence, exists: bool) -> DdlResult {
        if exists {
            return Ok("CREATE SEQUENCE".to_owned());
        }
        self.check_name_free(sequence.schema, &sequence.name)?;
        self.new_sequence(sequence.clone())?;
        Ok("CREATE SEQUENCE".to_owned())
    }

    /// Creates a sequence at its start value, overriding any counter that an aborted transaction left under the same
    /// OID.
    pub(crate) fn new_sequence(&mut self, sequence: Sequence) -> Result<Oid, Stop> {
        self.ensure_temporary_schema(sequence.schema);
        let oid = self.edit.new_oid().map_err(stop_from_catalog_error)?;
        self.new_counters.push((oid, sequence.start));
        self.edit.put_sequence(Sequence { oid, place: oid, ..sequence }).map_err(stop_from_catalog_error)?;
        Ok(oid)
    }

    /// Creates the session's temporary schema with its first object.
    pub(crate) fn ensure_temporary_schema(&mut self, schema: Oid) {
        if schema == self.temporary_schema {
            self.edit.catalog.add_temporary_schema(schema);
        }
    }

    pub(crate) fn create_view(&mut self, view: &View, replaces: Option<Oid>) -> DdlResult {
        self.ensure_temporary_schema(view.schema);
        let oid = match replaces {
            Some(oid) => oid,
            None => {
                self.check_name_free(view.schema, &view.name)?;
                self.check_type_name_free(view.schema, &view.name)?;
                self.edit.new_oid().map_err(stop_from_catalog_error)?
            }
        };
        // CREATE OR REPLACE VIEW preserves the triggers, and the column defaults set by ALTER VIEW.
        let (defaults, triggers) = match self.catalog().relation_by_oid(oid) {
            Some(Relation::View(old)) => (old.defaults.clone(), old.triggers.clone()),
            _ => (Vec::new(), Vec::new()),
        };
        self.edit.put_view(View { oid, defaults, triggers, ..view.clone() }).map_err(stop_from_catalog_error)?;
        self.changed_relations.extend(replaces);
        Ok("CREATE VIEW".to_owned())
    }

    /// RENAME TO of any relation.
    pub(crate) fn rename(&mut self, oid: Oid, name: &str, tag: &str) -> DdlResult {
        let relation = self.catalog().relation_by_oid(oid).cloned();
        let relation =
            relation.ok_or_else(|| Stop::Error(SqlError::internal("relation is missing from the catalog")))?;
        let (schema, old, _) = relation.identity();
        if *old != *name {
            self.check_name_free(schema, name)?;
        }
        let name: Arc<str> = name.into();
        // A routine that writes the table may name the index's constraint.
        if let Relation::Index(table, _) | Relation::PrimaryKey(table) = &relation {
            self.changed_relations.push(table.oid);
        }
        match relation {
            Relation::Table(table) => {
                let mut table = (*table).clone();
                table.name = name;
                self.edit.put_table(table).map_err(stop_from_catalog_error)?;
            }
            Relation::Index(table, index) => {
                let mut table = (*table).clone();
                let place =
                    table.indexes.iter_mut().find(|other| other.oid == index.oid).expect("the table's own index");
                Arc::make_mut(place).name = name;
                self.edit.put_table(table).map_err(stop_from_catalog_error)?;
            }
            Relation::PrimaryKey(table) => {
                let mut table = (*table).clone();
                if let TableKey::Primary { name: other, .. } = &mut table.key {
                    *other = name;
                }
                self.edit.put_table(table).map_err(stop_from_catalog_error)?;
            }
            Relation::Sequence(sequence) => {
                self.edit.put_sequence(Sequence { name, ..(*sequence).clone() }).map_err(stop_from_catalog_error)?;
            }
            Relation::View(view) => {
                self.edit.put_view(View { name, ..(*view).clone() }).map_err(stop_from_catalog_error)?;
            }
            Relation::System(relation) => {
                let message = format!("permission denied: \"{}\" is a system catalog", relation.name);
                return Err(Stop::Error(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)));
            }
        }
        self.changed_relations.push(oid);
        Ok(tag.to_owned())
    }
}

/// Executes CREATE TABLE AS: creates the table, then inserts the query's rows.
pub(crate) async fn create_table_as(
    backend: &mut Backend,
    locked: &super::LockedDdl,
    new: &CreateTable,
    query: &Query,
    params: &[Datum],
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let (prepared, temporary) = (&locked.prepared, locked.temporary);
    if new.exists {
        apply::change_catalog(
            backend,
            deadline,
            client,
            temporary,
            &[|ddl: &mut DdlContext<'_>| ddl.create_table(new)],
        )
        .await?;
        let materialized = matches!(new.kind, TableKind::Materialized(_));
        return Ok(Completed::tag(if materialized { "CREATE MATERIALIZED VIEW" } else { "CREATE TABLE AS" }));
    }
    let staged = stages::materialize_staged_query(backend, query, prepared, params, deadline).await?;
    let (query, prepared) =
        (staged.as_ref().and_then(Prepared::query).unwrap_or(query), staged.as_ref().unwrap_or(prepared));
    // A query of the system catalogs must not find the new table.
    let earlier = match locked.prepared.bound.as_ref().is_some_and(|bound| bound.flags.system) {
        true => Some(select::QueryOverCatalog::plan(backend, (query, prepared), params, deadline).await?),
        false => None,
    };
    let created = Cell::new(None);
    let change = |ddl: &mut DdlContext<'_>| {
        created.set(Some(ddl.new_table(new)?.oid));
        Ok(String::new())
    };
    apply::change_bound_catalog(backend, deadline, client, temporary, locked.binding.as_ref(), &[change]).await?;
    let table = created.get().and_then(|oid| backend.catalog().table(oid).cloned());
    let table = table.ok_or_else(|| SqlError::internal("new table is missing from the catalog"))?;
    crate::capture::capture_new_table(backend, new)?;
    backend.remote.create_new_remote_table(backend, new.schema, &new.name, deadline).await?;
    let running = match earlier {
        Some(earlier) => earlier.start(backend, prepared, params, deadline).await?,
        None => select::start_query(backend, query, prepared, params, deadline).await?,
    };
    let count = apply::fill_table_from_query(backend, &table, running, deadline).await?;
    Ok(Completed::rows("SELECT", count))
}
