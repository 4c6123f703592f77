//! DDL: transactional changes to the catalog and to the rows that it describes.
//!
//! A statement locks the tables and objects that it touches (`locking`), or in a few cases the whole catalog
//! (`lock_order`). It edits the stored catalog rows and a private in-memory catalog. The short executor then processes rows
//! in steps, to fill an index, rewrite a table or check a constraint. The private catalog is published at commit.

pub(crate) mod alter;
pub mod apply;
mod checks;
pub(crate) mod collation;
mod composite;
#[doc(hidden)]
pub mod concurrent_index;
pub(crate) mod create;
pub(crate) mod depend;
mod dependent_indexes;
pub mod drop;
pub(crate) mod engine;
mod engine_choice;
mod event_trigger;
mod expression_depend;
pub(crate) mod extension;
mod field_changes;
pub(crate) mod identity;
mod inherit;
mod inheritance;
pub(crate) mod keys;
mod lock_attempts;
mod lock_modes;
#[doc(hidden)]
pub mod lock_order;
pub(crate) mod locking;
pub(crate) mod materialized;
pub(crate) mod move_schema;
mod narrow_locks;
mod object;
pub mod online;
mod parallel;
mod partition;
mod policy;
pub(crate) mod privileges;
mod progress;
mod publication;
mod recurse;
pub(crate) mod reindex;
pub(crate) mod retype;
pub(crate) mod routine;
mod row_calls;
pub(crate) mod statistics;
pub(crate) mod trigger;
pub(crate) mod user_types;
mod value_space;
pub(crate) mod views;

#[doc(hidden)]
pub use self::depend::serial_default;
#[doc(hidden)]
pub use self::engine::MoveReport;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::BindSettings;
use cairn_sql_binder::ddl::{AlterTable, CollationDdl, Ddl, DropKind, RoutineDdl, SetTier};
use cairn_sql_binder::tree::Statement;
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::schema::{Relation, Table, TableKind};
use cairn_sql_catalog::{Catalog, CatalogError, Edit, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Severity};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::command_name::command_name;
use cairn_sql_exec::core::EngineEntry;
use cairn_sql_exec::execute::statements::Completed;
use cairn_sql_exec::failure::{Failure, catalog_error};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate;
use cairn_sql_exec::transaction::partition_locks::has_narrow_locks;
use cairn_sql_exec::transaction::{deferred, in_doubt, locks};
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::Task;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Isolation, Wait};

#[doc(hidden)]
pub use self::row_calls::validate_check;
use crate::capture::CapturedDdl;
use crate::large_object::privileges::{Need, change_acl, check_large_object};

/// The execution context of one DDL change, and the notices and tasks that it produces.
pub struct DdlContext<'a> {
    /// The edit of the catalog's rows and of the transaction's private catalog.
    pub edit: Edit<'a>,
    /// The context for evaluating defaults and constraints.
    pub(crate) eval: &'a EvalContext<'a>,
    pub(crate) engines: &'a [EngineEntry],
    pub(crate) row_ids: &'a mut cairn_sql_short::RowIds,
    /// The short executor's reusable buffers.
    pub(crate) scratch: &'a mut cairn_sql_short::Scratch,
    /// The catalog before this change.
    pub(crate) before: &'a Catalog,
    /// The relations and composite types whose name, schema or columns differ from those in `before`.
    pub(crate) changed_relations: Vec<Oid>,
    pub(crate) bind: &'a BindSettings,
    /// The newest key format that all instances read.
    pub(crate) key_format_max: u32,
    /// Whether all instances read long values that are stored outside their rows.
    pub(crate) allows_long_values: bool,
    /// Fails unless all instances have the engine with this name.
    pub(crate) admit_engine: &'a dyn Fn(&str) -> Result<(), SqlError>,
    /// Whether a coordinator sent the statement. It changes each table of a partition tree separately.
    pub(crate) is_participant: bool,
    pub(crate) notices: Vec<SqlError>,
    /// Altered, restarted or dropped sequences, each with the OID of its previous counter. They are finalized at
    /// commit.
    pub(crate) sequences: Vec<(Oid, Oid)>,
    /// The schema of the session's temporary objects.
    pub(crate) temporary_schema: Oid,
    /// New sequence counters with their start values. They are initialized before the statement's tasks run.
    pub(crate) new_counters: Vec<(Oid, i64)>,
    /// Existing counters, each with a new one that starts at its position.
    pub(crate) copied_counters: Vec<(Oid, Oid)>,
    /// The remaining work on rows, in execution order.
    pub(crate) tasks: Vec<Task>,
}

/// A DDL statement that was bound under the catalog lock. Earlier bindings of it must not be used.
pub struct LockedDdl {
    /// The statement as rebound under the lock.
    pub prepared: Rc<Prepared>,
    /// Whether it affects only the session's temporary objects, in which case the lock is not held.
    temporary: bool,
    /// Its own locks, if it shares the catalog lock.
    binding: Option<locking::Binding>,
}

/// The command tag of a catalog change, or the reason why it stopped.
pub type DdlResult = Result<String, Stop>;

/// Executes a client's DDL statement locally and on other replica sets. `alone` means that no other statement will
/// run in the implicit transaction.
pub async fn run_ddl_statement(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    params: &[Datum],
    alone: bool,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    ddl_future(backend, prepared, params, alone, deadline, &mut ClientRef::new(client)).await
}

/// Keeps the code in this crate, in one copy for all callers.
#[inline(never)]
fn ddl_future<'a>(
    backend: &'a mut Backend,
    prepared: Rc<Prepared>,
    params: &'a [Datum],
    alone: bool,
    deadline: Option<Instant>,
    client: &'a mut ClientRef<'_>,
) -> BoxFuture<'a, Result<Completed, Failure>> {
    Box::pin(async move {
        if let Some(command) = ddl_of(&prepared)?.runs_alone().filter(|_| !alone || backend.in_block()) {
            let message = format!("{command} cannot run inside a transaction block");
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message).into());
        }
        if let Ddl::Routine(RoutineDdl::Put { routine, .. }) = ddl_of(&prepared)?
            && routine.language.is_external()
        {
            backend.interruptible(deadline, backend.core.plugins()?.validate(backend, routine)).await??;
        }
        if ddl_of(&prepared)
            .is_ok_and(|ddl| ddl.runs_alone().is_some() && lock_modes::is_concurrent(ddl, &prepared.text))
        {
            // This is no longer possible once an event trigger has written rows.
            online::use_read_committed(backend);
        }
        if let Ddl::AlterTable { table, actions, .. } = ddl_of(&prepared)?
            && alone
            && table.is_distributed()
            && matches!(actions[..], [AlterTable::ValidateConstraint { .. }])
        {
            // The coordinator then reads a new snapshot, and admits writers.
            online::use_read_committed(backend);
        }
        let command = event_trigger::Command::begin(&backend.activity, &backend.catalog(), &prepared)
            .filter(|_| !backend.is_participant());
        if let Some(command) = &command {
            Box::pin(command.fire(backend, event_trigger::Command::start_events(), deadline)).await?;
        }
        let is_unvalidated_copy =
            alone && command.is_none() && online::use_repeatable_read_for_copy(backend, &prepared, ddl_of(&prepared)?);
        let mut locked = lock_catalog_and_rebind(backend, prepared, deadline).await?;
        if is_unvalidated_copy {
            backend.with_txn(|shard, txn| shard.see_newest(txn));
        }
        let ddl = ddl_of(&locked.prepared)?;
        Box::pin(trigger::fire_truncate_triggers(backend, ddl, true, deadline)).await?;
        let captured = if locked.temporary { None } else { CapturedDdl::begin(backend, ddl, &locked.prepared.text)? };
        let completed = run_local_ddl(backend, &mut locked, params, alone, deadline, client).await?;
        let ddl = ddl_of(&locked.prepared)?;
        if let Some(captured) = captured {
            Box::pin(captured.finish(backend, ddl, deadline)).await?;
        }
        backend.remote.propagate_ddl(backend, ddl, deadline).await?;
        if let Ddl::SetTier(new) = ddl {
            backend.remote.wait_for_table_move(backend, new, deadline, ClientRef::new(client)).await?;
        }
        // Reset row-change capture, because rewritten rows are not changes.
        backend.remote.begin_change_capture(backend);
        Box::pin(trigger::fire_truncate_triggers(backend, ddl, false, deadline)).await?;
        if let Some(command) = &command {
            let events = command.end_events(ddl, &backend.catalog());
            Box::pin(command.fire(backend, events, deadline)).await?;
        }
        Ok(completed)
    })
}

/// Takes the catalog lock and rebinds the statement if necessary.
pub async fn lock_catalog_and_rebind(
    backend: &mut Backend,
    mut prepared: Rc<Prepared>,
    deadline: Option<Instant>,
) -> Result<LockedDdl, Failure> {
    if let Some(statement) = prepared.statement() {
        backend.check_writable(command_name(statement))?;
    }
    if let Some(binding) = locking::lock_statement(backend, &mut prepared, deadline).await? {
        return Ok(LockedDdl { prepared, temporary: false, binding: Some(binding) });
    }
    // DDL on the session's temporary objects needs no catalog lock.
    let mut temporary = is_temporary_ddl(&backend.catalog(), &prepared)
        && !in_doubt::skips_object_while_ddl_in_doubt(backend, &prepared);
    if !temporary {
        locks::lock_catalog(backend, deadline).await?;
    }
    let mut prepared = locks::lock_local_tables(backend, prepared, deadline).await?;
    if temporary && !is_temporary_ddl(&backend.catalog(), &prepared) {
        locks::lock_catalog(backend, deadline).await?;
        prepared = locks::lock_local_tables(backend, prepared, deadline).await?;
        temporary = false;
    }
    if matches!(prepared.statement(), Some(Statement::Ddl(ddl)) if backend.core.targets_removed_set(ddl)) {
        // The catalog version is unchanged, so the plan cache would return the stale binding.
        backend.core.plans.borrow_mut().clear();
        prepared = Box::pin(revalidate::rebind(backend, &prepared)).await?;
    }
    Ok(LockedDdl { prepared, temporary, binding: None })
}

/// Executes the local part of a DDL statement, and binds it again whenever concurrent DDL has outdated it.
pub(crate) async fn run_local_ddl(
    backend: &mut Backend,
    locked: &mut LockedDdl,
    params: &[Datum],
    alone: bool,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    loop {
        match try_local_ddl(backend, locked, params, alone, deadline, client).await {
            // Neither the writes of WITH items nor the fetching of remote rows can be repeated.
            Err(failure) if locked.prepared.is_staged() || locked.prepared.is_fragment => {
                return Err(locking::without_retry(failure));
            }
            Err(Failure::Sql(error)) if locking::is_stale_binding(&error) => {
                *locked = lock_catalog_and_rebind(backend, locked.prepared.clone(), deadline).await?;
            }
            done => return done,
        }
    }
}

async fn try_local_ddl(
    backend: &mut Backend,
    locked: &LockedDdl,
    params: &[Datum],
    alone: bool,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let (prepared, temporary) = (&locked.prepared, locked.temporary);
    let ddl = ddl_of(prepared)?;
    match ddl {
        Ddl::Comment { subject, .. } if subject.class == class::LARGE_OBJECT => {
            Box::pin(check_large_object(backend, subject.object.0, Need::Ownership, deadline)).await?;
        }
        Ddl::LargeObjects { objects, change, .. } => {
            let who = backend.session_identity().identity;
            for object in objects {
                Box::pin(change_acl(backend, object.0, deadline, &mut |acl| {
                    if let Some(warning) = crate::large_object::privileges::apply(acl, change, &who)? {
                        client.notice(Severity::Warning, &warning);
                    }
                    Ok(())
                }))
                .await?;
            }
        }
        _ => {}
    }
    let (mut tables, is_online) =
        (tables_to_lock(backend, ddl), alone && !temporary && online::begin_online_move(backend, ddl));
    if let Some(moved) = lock_modes::moved_table(ddl).filter(|own| own.partition_of().is_some())
        && has_narrow_locks(&backend.core, &backend.activity)
    {
        tables = vec![moved.clone()];
    }
    let concurrent = locked.binding.as_ref().filter(|binding| binding.plan.is_concurrent);
    let index_build = concurrent.filter(|_| ddl.runs_alone().is_some());
    let online_build = index_build.filter(|_| {
        backend.call_depth() == 0 && backend.with_txn(|_, txn| txn.isolation()) == Isolation::ReadCommitted
    });
    if locked.binding.is_none() && !temporary && lock_modes::is_concurrent(ddl, &prepared.text) {
        client.notice(Severity::Notice, &concurrent_index::upgrade_notice());
    }
    let has_locks = locked.binding.is_some() && lock_modes::moved_table(ddl).is_none() && index_build.is_none();
    let _progress = progress::Report::begin(&backend.activity, ddl, concurrent.is_some());
    for table in &tables {
        if table.schema == Oid::PG_CATALOG {
            let message = format!("permission denied: \"{}\" is a system catalog", table.name);
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).into());
        }
        if !(is_online || has_locks || online_build.is_some()) {
            locks::lock_table_exclusive(backend, table, Wait::Wait, deadline).await?;
        }
    }
    check_ddl_pending_constraints(backend, ddl)?;
    if let Ddl::AlterTable { table, actions, tag } = ddl
        && let ([AlterTable::SetEngine(engine)], true) = (&actions[..], is_online)
    {
        Box::pin(engine::change_engine(backend, (table, &tables), engine, deadline, client)).await?;
        // The table's replica sets have changed engines. `propagate_ddl` must still move its global unique indexes,
        // which follow its spaces.
        backend.remote.record_catalog_before_ddl(backend, true);
        return Ok(Completed::tag(tag));
    }
    backend.remote.record_catalog_before_ddl(backend, false);
    if let Some(binding) = online_build {
        return Ok(Completed::Tag(
            Box::pin(concurrent_index::run(backend, ddl, binding, deadline, client)).await?.into(),
        ));
    }
    match ddl {
        Ddl::CreateTableAs { table, query: Some(query) } => {
            return create::create_table_as(backend, locked, table, query, params, deadline, client).await;
        }
        Ddl::SetTier(new) => {
            backend.remote.set_tier(backend, new, &tables, deadline, ClientRef::new(client)).await?;
            return Ok(Completed::Tag("ALTER TABLE".to_owned().into()));
        }
        Ddl::Reindex { tables, .. } => {
            Box::pin(reindex::run_reindex(backend, tables, locked, deadline, client)).await?;
            return Ok(Completed::tag("REINDEX"));
        }
        Ddl::Refresh { table, query } => {
            return materialized::refresh_materialized_view(
                backend,
                prepared,
                table,
                query.as_deref(),
                concurrent.is_some(),
                deadline,
                client,
            )
            .await;
        }
        _ => {}
    }
    let tag = match ddl {
        // Each action may depend on the rows that the previous one produced.
        Ddl::AlterTable { table, actions, tag } => {
            let written = backend.with_txn(|_, txn| txn.write_bytes());
            let actions = Box::pin(row_calls::evaluate_defaults(backend, prepared, table, actions, deadline)).await?;
            let has_effects = written != backend.with_txn(|_, txn| txn.write_bytes());
            let actions = &actions;
            let change = |action| {
                move |context: &mut DdlContext<'_>| {
                    let tag = context.alter_table(table.oid, action, actions)?;
                    checks::without_recursive_type(tag, context.catalog(), ddl)
                }
            };
            let changes: Vec<_> = actions.iter().map(change).collect();
            let deferred = locked.binding.as_ref().map_or(&[][..], |binding| &binding.plan.deferred);
            let attached = lock_modes::online_attachment(&backend.catalog(), ddl).filter(|_| !deferred.is_empty());
            if attached.is_none() {
                Box::pin(lock_attempts::lock_exclusively(backend, deferred, deadline)).await?;
            }
            Box::pin(lock_order::change_with_dependent_tables(backend, deadline, client, locked, &changes))
                .await
                .map_err(|failure| if has_effects { locking::without_retry(failure) } else { failure })?;
            if let Some((_, partition)) = attached {
                if alone && !backend.in_block() {
                    Box::pin(lock_attempts::lock_exclusively(backend, deferred, deadline)).await?;
                }
                // Storing the partition again makes the change of its ancestors an exclusive one.
                let store = |context: &mut DdlContext<'_>| -> DdlResult {
                    let partition = Table::clone(&*context.table(partition)?);
                    context.edit.put_table(partition).map(|_| String::new()).map_err(stop_from_catalog_error)
                };
                apply::change_catalog(backend, deadline, client, false, &[store]).await?;
            }
            (*tag).to_owned()
        }
        _ => {
            let change = |context: &mut DdlContext<'_>| -> DdlResult {
                checks::without_recursive_type(context.run(ddl)?, context.catalog(), ddl)
            };
            Box::pin(lock_order::change_with_dependent_tables(backend, deadline, client, locked, &[change])).await?
        }
    };
    if let Ddl::Grant(change) = ddl {
        Box::pin(privileges::grant_on_other_databases(backend, change, deadline, client)).await?;
    }
    Ok(Completed::Tag(tag.into()))
}

/// Fails with 55006 if the table has pending deferred constraint checks.
fn check_ddl_pending_constraints(backend: &Backend, ddl: &Ddl) -> Result<(), SqlError> {
    let catalog = backend.catalog();
    let check = |command: &str, table: &Arc<Table>| {
        let children = cairn_sql_catalog::inheritance::descendants(&catalog, table.oid);
        let mut tables = std::iter::once(table).chain(catalog.descendants(table)).chain(children);
        tables.try_for_each(|table| deferred::check_no_pending_constraints(backend, command, table))
    };
    match ddl {
        Ddl::AlterTable { table, .. } | Ddl::SetTier(SetTier { table, .. }) => check("ALTER TABLE", table),
        Ddl::CreateIndex { table, .. } => check("CREATE INDEX", table),
        Ddl::Truncate { tables, .. } => {
            tables.iter().try_for_each(|table| deferred::check_no_pending_constraints(backend, "TRUNCATE", table))
        }
        Ddl::Drop { kind: DropKind::Table, relations, .. } => {
            relations.iter().filter_map(|oid| catalog.table(*oid)).try_for_each(|table| check("DROP TABLE", table))
        }
        _ => Ok(()),
    }
}

/// Returns whether a statement changes only the session's temporary objects.
fn is_temporary_ddl(catalog: &Catalog, prepared: &Prepared) -> bool {
    let Some(Statement::Ddl(ddl)) = prepared.statement() else { return false };
    let is_temporary =
        |oid: &Oid| catalog.relation_by_oid(*oid).is_some_and(|relation| relation.identity().0.is_temporary_schema());
    match &**ddl {
        Ddl::CreateTable(table) | Ddl::CreateTableAs { table, .. } => table.schema.is_temporary_schema(),
        Ddl::CreateIndex { table, .. } | Ddl::AlterTable { table, .. } => table.is_temporary(),
        Ddl::CreateSequence { sequence, .. } | Ddl::AlterSequence { sequence, .. } => {
            sequence.schema.is_temporary_schema()
        }
        Ddl::CreateView { view, .. } => view.schema.is_temporary_schema(),
        Ddl::AlterView { view, .. } => view.schema.is_temporary_schema(),
        Ddl::Routine(RoutineDdl::Put { routine, .. }) => routine.is_temporary(),
        Ddl::Routine(RoutineDdl::Drop { routines, .. }) => {
            routines.iter().all(|oid| catalog.routine(*oid).is_some_and(|routine| routine.is_temporary()))
        }
        Ddl::Rename { relation, .. } => is_temporary(relation),
        Ddl::HandOver { class: class::RELATION, object, .. } => is_temporary(object),
        Ddl::Drop { relations, .. } => relations.iter().all(is_temporary),
        Ddl::Truncate { tables, .. } => tables.iter().all(|table| table.is_temporary()),
        Ddl::Reindex { tables, .. } => tables.iter().all(|one| one.table.is_temporary()),
        Ddl::Nothing { .. } | Ddl::LargeObjects { .. } => true,
        _ => false,
    }
}

/// Returns the tables that the statement must lock exclusively.
pub fn tables_to_lock(backend: &Backend, ddl: &Ddl) -> Vec<Arc<Table>> {
    let catalog = backend.catalog();
    partition::tables_to_lock(&catalog, ddl, || changed_tables(&catalog, ddl))
}

/// Returns the tables whose definitions or rows the statement may change, without regard to partitions.
fn changed_tables(catalog: &Arc<Catalog>, ddl: &Ddl) -> Vec<Arc<Table>> {
    let catalog = catalog.clone();
    let of = |oid: &Oid| table_of(&catalog, *oid);
    match ddl {
        // Foreign keys of other tables may be affected by a type change or a dropped key.
        Ddl::AlterTable { table, .. } => {
            let others = table.referenced_by.iter().filter_map(|(other, _)| of(other));
            std::iter::once(table.clone())
                .chain(others.filter(|other| other.oid != table.oid))
                .chain(inheritance::tables_to_lock(&catalog, table.oid))
                .collect()
        }
        Ddl::CreateIndex { table, .. }
        | Ddl::Refresh { table, .. }
        | Ddl::SetIndexOptions { table, .. }
        | Ddl::Cluster { table, .. } => vec![table.clone()],
        Ddl::Rename { relation, .. } | Ddl::SetSchema { relation, .. } => of(relation).into_iter().collect(),
        Ddl::Drop { relations, cascade, .. } => drop::tables_touched(&catalog, relations, *cascade),
        Ddl::DropSchema { schemas, .. } => {
            catalog.tables().filter(|table| schemas.contains(&table.schema)).cloned().collect()
        }
        Ddl::Truncate { tables, cascade: true, .. } => {
            let referencing = drop::referencing_tables(&catalog, tables).into_iter().map(|(table, _)| table);
            tables.iter().cloned().chain(referencing).collect()
        }
        Ddl::Truncate { tables, .. } => tables.clone(),
        Ddl::Policy(change) => vec![change.table.clone()],
        Ddl::Publication { put, dropped, .. } => publication::tables_to_lock(&catalog, put.as_deref(), dropped),
        Ddl::Reindex { tables, .. } => tables.iter().map(|one| one.table.clone()).collect(),
        Ddl::SetTier(new) => {
            let targets = new.table.foreign_keys.iter().map(|key| &key.target);
            let others = new.table.referenced_by.iter().map(|(other, _)| other).chain(targets).filter_map(of);
            let mut tables: Vec<Arc<Table>> = others.chain([new.table.clone()]).collect();
            tables.sort_by_key(|table| table.oid);
            tables.dedup_by_key(|table| table.oid);
            tables
        }
        Ddl::Statistics { changes, .. } => changes.iter().map(|change| change.table.clone()).collect(),
        Ddl::Triggers { changes, .. } => changes.iter().filter_map(|change| of(&change.table.oid)).collect(),
        Ddl::Type(ddl) => user_types::tables_touched(&catalog, ddl),
        Ddl::Routine(RoutineDdl::Put { routine, .. }) => {
            dependent_indexes::tables(dependent_indexes::of_routine(&catalog, routine))
        }
        Ddl::Object(cairn_sql_binder::object::ObjectDdl::Put { object, .. }) => {
            dependent_indexes::tables(dependent_indexes::of_object(&catalog, object))
        }
        Ddl::Collation(CollationDdl::Drop { collations, cascade: true }) => {
            collation::tables_with(&catalog, collations)
        }
        Ddl::DropExtensions { extensions, cascade: true } => {
            user_types::tables_with(&catalog, &extension::types_of(&catalog, extensions))
        }
        _ => Vec::new(),
    }
}

impl DdlContext<'_> {
    fn run(&mut self, ddl: &Ddl) -> DdlResult {
        match ddl {
            Ddl::CreateTable(table) => self.create_table(table),
            Ddl::CreateTableAs { table, .. } => {
                let materialized = matches!(table.kind, TableKind::Materialized(_));
                self.create_table(table)?;
                Ok(if materialized { "CREATE MATERIALIZED VIEW" } else { "CREATE TABLE AS" }.to_owned())
            }
            Ddl::Refresh { .. } => Err(SqlError::internal("unexpected REFRESH in a single catalog change").into()),
            Ddl::SetTier(_) => Err(SqlError::internal("unexpected SET TIER in a single catalog change").into()),
            Ddl::Reindex { .. } => Err(SqlError::internal("unexpected REINDEX in a single catalog change").into()),
            Ddl::CreateSchema { name, if_not_exists, owner } => self.create_schema(name, *if_not_exists, *owner),
            Ddl::CreateExtension { name, schema } => self.create_extension(name, *schema),
            Ddl::SetExtensionSchema(extension) => self.set_extension_schema(extension),
            Ddl::DropExtensions { extensions, cascade } => self.drop_extensions(extensions, *cascade),
            Ddl::CreateIndex { table, index, exists, .. } => self.create_index(table, index, *exists),
            Ddl::SetIndexOptions { table, index, options } => self.set_index_options(table, *index, options),
            Ddl::Cluster { table, index } => self.cluster(table, Some(*index)),
            Ddl::Maintained { tag, .. } => Ok((*tag).to_owned()),
            Ddl::CreateSequence { sequence, exists } => self.create_sequence(sequence, *exists),
            Ddl::AlterSequence { sequence, restart } => self.alter_sequence(sequence, *restart),
            Ddl::CreateView { view, replaces } => self.create_view(view, *replaces),
            Ddl::AlterTable { .. } => {
                Err(SqlError::internal("unexpected ALTER TABLE in a single catalog change").into())
            }
            Ddl::AlterView { view, tag } => self.alter_view(view).map(|()| (*tag).to_owned()),
            Ddl::Rename { relation, name, tag } => self.rename(*relation, name, tag),
            Ddl::SetSchema { relation, schema, tag } => self.set_schema(*relation, *schema).map(|()| (*tag).to_owned()),
            Ddl::RenameSchema { schema, name } => self.rename_schema(*schema, name),
            Ddl::HandOver { class, object, owner, tag } => {
                self.change_owner(*class, *object, *owner)?;
                Ok((*tag).to_owned())
            }
            Ddl::Grant(change) => self.grant(change, &[]),
            Ddl::GrantOnColumns(change, columns) => self.grant(change, columns),
            Ddl::Policy(change) => self.change_policy(change),
            Ddl::Publication { put, dropped, tag } => {
                publication::change(self, put.as_deref(), dropped).map(|()| (*tag).to_owned())
            }
            Ddl::Routine(ddl) => self.run_routine(ddl),
            // The binder has already issued the IF EXISTS notices.
            Ddl::Drop { kind, relations, cascade, .. } => self.drop_relations(*kind, relations, *cascade),
            Ddl::DropSchema { schemas, cascade, .. } => self.drop_schemas(schemas, *cascade),
            Ddl::Truncate { tables, restart_identity, cascade } => self.truncate(tables, *restart_identity, *cascade),
            Ddl::Comment { subject, text } => {
                self.edit.comment(*subject, text.as_deref()).map_err(stop_from_catalog_error)?;
                Ok("COMMENT".to_owned())
            }
            Ddl::Statistics { changes, tag } => {
                changes.iter().try_for_each(|change| self.change_statistics(change)).map(|()| (*tag).to_owned())
            }
            Ddl::Triggers { changes, tag } => {
                changes.iter().try_for_each(|change| self.change_trigger(change)).map(|()| (*tag).to_owned())
            }
            Ddl::Accepted { tag } | Ddl::LargeObjects { tag, .. } => Ok((*tag).to_owned()),
            Ddl::Object(change) => object::run(self, change),
            Ddl::Type(ddl) => self.run_type(ddl),
            Ddl::Collation(ddl) => self.run_collation(ddl),
            Ddl::Nothing { notice, tag } => {
                self.notices.push(SqlError::new(notice.state, notice.message.clone()));
                Ok((*tag).to_owned())
            }
        }
    }

    /// Returns the private catalog, including the edits so far.
    pub fn catalog(&self) -> &Catalog {
        &self.edit.catalog
    }

    fn notice(&mut self, message: impl Into<String>) {
        self.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
    }

    /// Returns a table of the private catalog, or fails with 42P01.
    pub fn table(&self, oid: Oid) -> Result<Arc<Table>, Stop> {
        self.edit.catalog.table(oid).cloned().ok_or_else(|| {
            Stop::Error(SqlError::new(SqlState::UNDEFINED_TABLE, format!("table with OID {} does not exist", oid.0)))
        })
    }

    /// Finds an engine by name, or fails with 42704.
    pub(crate) fn engine(&self, name: &str) -> Result<EngineEntry, Stop> {
        Ok(engine_named(self.engines, name)?.clone())
    }

    /// Fails with 42P07 if the schema already has a relation with this name.
    pub(crate) fn check_name_free(&self, schema: Oid, name: &str) -> Result<(), Stop> {
        match self.edit.catalog.relation(schema, name) {
            None => Ok(()),
            Some(_) => {
                let message = format!("relation \"{name}\" already exists");
                Err(Stop::Error(SqlError::new(SqlState::DUPLICATE_TABLE, message)))
            }
        }
    }
}

fn ddl_of(prepared: &Prepared) -> Result<&Ddl, SqlError> {
    match prepared.statement() {
        Some(Statement::Ddl(ddl)) => Ok(ddl),
        _ => Err(SqlError::internal("not a data definition statement")),
    }
}

/// Finds an engine by name, or fails with 42704.
pub(crate) fn engine_named<'e>(engines: &'e [EngineEntry], name: &str) -> Result<&'e EngineEntry, SqlError> {
    let missing = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("access method \"{name}\" does not exist"));
    engines.iter().find(|engine| &*engine.name == name).ok_or_else(missing)
}

/// Converts a catalog error into a [`Stop`].
pub fn stop_from_catalog_error(error: CatalogError) -> Stop {
    match error {
        CatalogError::Queued(ticket) => Stop::Wait(ticket),
        CatalogError::Txn(error) => Stop::from(error),
        other => Stop::Error(catalog_error(other)),
    }
}

/// Returns the table with this OID, or the table of the index with this OID.
pub(crate) fn table_of(catalog: &Catalog, oid: Oid) -> Option<Arc<Table>> {
    match catalog.relation_by_oid(oid)? {
        Relation::Table(table) | Relation::Index(table, _) | Relation::PrimaryKey(table) => Some(table.clone()),
        Relation::View(_) | Relation::Sequence(_) | Relation::System(_) => None,
    }
}
