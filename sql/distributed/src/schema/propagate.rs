//! DDL for remote tables.
//!
//! A statement first changes the coordinator's catalog, which has the complete definitions. Each replica set then
//! receives the commands for the differences in its own tables (`RemoteSchema`), in the same transaction.
//! Other DDL can commit during any wait, so the earlier catalog is rebased before each comparison.
//!
//! No such command commits on its own, even if it is idempotent. A command delayed in the network could otherwise
//! arrive after the coordinator has given up and retried, and replace a table that has rows by then.
//! Only `provision` and `unused_copies` use separate transactions, for objects that hold no rows.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::{AlterTable, Ddl, Indexes};
use cairn_sql_binder::tree::{Query, Statement};
use cairn_sql_catalog::changes::rebase;
use cairn_sql_catalog::remote_ddl::copies::{self, RemoteLock, has_type, needed_objects};
use cairn_sql_catalog::remote_ddl::{Changes, RemoteSchema};
use cairn_sql_catalog::routine::Routine;
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_catalog::{Catalog, Oid, check_text};
use cairn_sql_commands::ddl;
use cairn_sql_commands::ddl::drop::referencing_tables;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::stages::statement_fragment;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::locks::table_tag;
use cairn_sql_router::placement::TableLocation;
use cairn_sql_types::user::UserType;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{LockMode, Shard, TableLockMode};

use crate::constraints::{cross_shard, foreign_keys, global_indexes, validation};
use crate::dml::{batches, global_tables, keyed};
use crate::participant::pool::{self, Participant, quote_string};
use crate::query::gather;
use crate::schema::initial_values::InitialValues;
use crate::schema::provision::{self, Requirements};
use crate::schema::{offline_move, partitions, redistribute, unused_copies};
use crate::state::RemoteStateExt;
use crate::transaction::{coordinator, query_snapshot, recovery};

/// Returns the replica sets that store rows or replicas of any table.
fn sets_with_tables(catalog: &Catalog) -> BTreeSet<Arc<str>> {
    catalog.tables().flat_map(|table| table.clusters.iter().chain(&table.copies)).cloned().collect()
}

/// Returns the query that populates the table of a CREATE TABLE AS or REFRESH.
fn source_query(ddl: &Ddl) -> Option<&Query> {
    match ddl {
        Ddl::CreateTableAs { query, .. } | Ddl::Refresh { query, .. } => query.as_deref(),
        _ => None,
    }
}

/// Prepares a DDL statement for local execution, by fetching the remote rows that its query reads, or by
/// moving the table that it attaches.
pub(crate) async fn fetch_rows_for_ddl(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    params: &[Datum],
    alone: bool,
    deadline: Option<Instant>,
) -> Result<Rc<Prepared>, Failure> {
    let Some(Statement::Ddl(ddl)) = prepared.statement() else { return Ok(prepared) };
    backend.remote_state.get_mut().remote_work_done = true;
    if source_query(ddl).is_none() {
        return Box::pin(partitions::align_for_attach(backend, prepared, deadline)).await;
    }
    let is_unvalidated = alone && ddl::online::use_statement_snapshot_for_copy(backend, &prepared, ddl);
    // Lock the catalog first: once the rows are embedded, the statement cannot be bound again.
    let prepared = ddl::lock_catalog_and_rebind(backend, prepared, deadline).await?.prepared;
    if is_unvalidated {
        backend.with_txn(|shard, txn| shard.see_newest(txn));
    }
    let Some(Statement::Ddl(ddl)) = prepared.statement() else { return Ok(prepared) };
    let Some(query) = source_query(ddl) else { return Ok(prepared) };
    let is_source = query_snapshot::begin_source_query(backend, &prepared);
    let gathered = gather::gather_for_nested_query(backend, query, &prepared, params, deadline).await;
    if is_source {
        query_snapshot::end_source_query(backend);
    }
    let Some(brought) = gathered? else { return Ok(prepared) };
    let mut ddl = ddl.clone();
    if let Ddl::CreateTableAs { query, .. } | Ddl::Refresh { query, .. } = &mut *ddl {
        *query = brought.query().cloned().map(Box::new);
    }
    Ok(Rc::new(statement_fragment(&brought, Statement::Ddl(ddl))?))
}

/// Applies a DDL statement to the other replica sets, after it has run on the coordinator and before it commits.
pub(crate) async fn propagate_ddl(backend: &mut Backend, ddl: &Ddl, deadline: Option<Instant>) -> Result<(), Failure> {
    let Some(before) = backend.remote_state.get().catalog_before_ddl.clone() else { return Ok(()) };
    let before = Arc::new(rebase(&before, &backend.database.catalog()).into_owned());
    backend.remote_state.get_mut().catalog_before_ddl = Some(before.clone());
    match ddl {
        Ddl::CreateTable(new) | Ddl::CreateTableAs { table: new, query: None } if !new.exists => {
            global_indexes::sync_global_indexes(backend, false, deadline).await?;
            create_new_remote_table(backend, new.schema, &new.name, deadline).await?;
            if new.partitioning.parent.is_none() {
                return Ok(());
            }
        }
        Ddl::CreateIndex { table, index, exists: false, .. } => {
            check_remote_index_name(backend, table, &index.name, deadline).await?
        }
        Ddl::Truncate { tables, .. } => return truncate_remote(backend, tables, &before, deadline).await,
        Ddl::Reindex { tables, .. } => return reindex_remote(backend, tables, &before, deadline).await,
        // These statements have already updated the replica sets.
        Ddl::SetTier(_) | Ddl::CreateTableAs { .. } => {
            return global_indexes::sync_global_indexes(backend, true, deadline).await;
        }
        _ => {}
    }
    global_tables::drop_unusable_replicas(backend, deadline).await?;
    let values = InitialValues::of(backend, ddl)?;
    for (table, _) in values.filled_here.keys() {
        // A replica's rows are filled by their primary key. If that changes too, the rebalancer copies the table again.
        let is_rekeyed =
            |is: &Arc<Table>| before.table(*table).is_some_and(|was| was.primary_key() != is.primary_key());
        let is = backend.catalog().table(*table).cloned().filter(|is| !is.copies.is_empty() && is_rekeyed(is));
        if let Some(is) = is {
            redistribute::store_placement(backend, &Table { copies: Vec::new(), ..(*is).clone() }, deadline).await?;
        }
    }
    let misplaced = redistribute::detach_misplaced_tables(backend, ddl, &before, deadline).await?;
    propagate_catalog_changes(backend, &before, &values, None, deadline).await?;
    for table in misplaced {
        redistribute::redistribute_table(backend, table, deadline).await?;
    }
    global_indexes::sync_global_indexes(backend, true, deadline).await?;
    fence_locked_tables(backend, ddl, &before, deadline).await?;
    let checks = checks_to_validate(&rebase(&before, &backend.database.catalog()), &backend.catalog(), &values);
    for (table, check) in checks {
        if !backend.settings.is_restoring() {
            validation::validate_check(backend, &table, check, deadline).await?;
        }
    }
    foreign_keys::validate_new_foreign_keys(backend, ddl, deadline).await?;
    if let Some(keyed) = partitions::newly_keyed(&backend.catalog(), ddl)
        && let Some(placed) =
            redistribute::first_placement(&backend.core, &backend.catalog(), backend.remote_state.get(), &keyed)
    {
        offline_move::move_tree(backend, &Arc::new(keyed), &placed, deadline).await?;
    }
    Ok(())
}

/// Returns the CHECK constraints that replica sets lack, and that a statement has added or validated, or whose columns
/// it has rewritten.
fn checks_to_validate(before: &Catalog, catalog: &Catalog, values: &InitialValues) -> Vec<(Arc<Table>, Oid)> {
    let mut found = Vec::new();
    for table in catalog.tables().filter(|table| !table.clusters.is_empty() && !table.is_partitioned()) {
        let Some(was) = before.table(table.oid).filter(|was| !Arc::ptr_eq(was, table)) else { continue };
        for check in table.checks.iter().filter(|check| !check.not_valid && table.is_coordinator_check(check)) {
            let mut rewritten = table.live_columns().filter(|(at, _)| values.by_column.contains_key(&(table.oid, *at)));
            if was.checks.iter().all(|old| old.oid != check.oid || old.not_valid)
                || rewritten.any(|(_, column)| check_text::uses(&check.expression, &column.name))
            {
                found.push((table.clone(), check.oid));
            }
        }
    }
    found
}

/// Locks the statement's tables on their shards, even if it changes nothing there, as for a trigger. This waits for the
/// transactions of coordinators whose leases have expired, and raises the fences against their later requests.
async fn fence_locked_tables(
    backend: &mut Backend,
    ddl: &Ddl,
    before: &Catalog,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    // VALIDATE CONSTRAINT does not wait for the writers that began before the constraint existed.
    let adds = |action: &AlterTable| {
        matches!(partitions::without_only(action), AlterTable::AddCheck(_) | AlterTable::AddForeignKey(_))
    };
    if !(backend.core.grants_leases() || matches!(ddl, Ddl::AlterTable { actions, .. } if actions.iter().any(adds))) {
        return Ok(());
    }
    let (catalog, objects) = (backend.catalog(), backend.database.catalog_spaces.objects);
    let mut locked: BTreeSet<Oid> = ddl::tables_to_lock(backend, ddl).iter().map(|table| table.oid).collect();
    // The statement has also locked the dependent tables whose definitions it has rewritten.
    let changed = before.tables().filter(|old| catalog.table(old.oid).is_some_and(|new| !Arc::ptr_eq(old, new)));
    locked.extend(changed.map(|table| table.oid));
    let (mut exclusive, mut shared) = (Vec::new(), Vec::new());
    for table in locked.into_iter().filter_map(|table| catalog.table(table)) {
        match backend.with_txn(|shard, txn| table_tag(objects, table.oid).held_mode(shard, txn.id())) {
            Some(TableLockMode::AccessExclusive) => exclusive.push(table.clone()),
            Some(mode) if mode.is_strong() => shared.push(table.clone()),
            _ => {}
        }
    }
    coordinator::wait_for_one_phase_commits(backend, &exclusive, deadline).await?;
    coordinator::wait_for_one_phase_commits(backend, &shared, deadline).await
}

/// Creates the named table on its replica sets, if it is a remote table.
pub(crate) async fn create_new_remote_table(
    backend: &mut Backend,
    schema: Oid,
    name: &str,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let catalog = backend.catalog();
    let made = catalog.relation(schema, name).and_then(|made| catalog.table(made.identity().2));
    match made.and_then(|table| Some((table, TableLocation::of_table(table)?))) {
        Some((table, location)) => {
            create_remote_tables(backend, std::slice::from_ref(table), &location, deadline).await
        }
        None => Ok(()),
    }
}

/// Sends all replica sets the changes since the catalog `before`. Skips the table `remade`, which already has its
/// new definition at its current location.
pub(crate) async fn propagate_catalog_changes(
    backend: &mut Backend,
    before: &Catalog,
    values: &InitialValues,
    remade: Option<Oid>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let (catalog, rebased) = (backend.catalog(), rebase(before, &backend.database.catalog()));
    let before = &*rebased;
    Box::pin(unused_copies::drop_outdated(backend, before, &catalog, deadline)).await?;
    let mut last = Vec::new();
    for replica_set in sets_with_tables(before) {
        let mut changes = commands_for(backend, &replica_set, (before, &*catalog), values, remade, deadline).await?;
        if values.filled_here.is_empty() {
            changes.columns.append(&mut changes.rules);
        }
        run_participant_commands(backend, &replica_set, &changes.columns, deadline).await?;
        last.push((replica_set, changes.rules));
    }
    for ((table, column), default) in &values.filled_here {
        let (Some(was), Some(is)) = (before.table(*table), catalog.table(*table)) else { continue };
        if is.is_partitioned() {
            continue;
        }
        if is.clusters.is_empty() {
            global_tables::rewrite_replicas(backend, is, deadline).await?;
            continue;
        }
        // If the primary key changes, the replica sets have dropped the old one by now and have not created the new
        // one yet.
        let key = if was.primary_key() == is.primary_key() { is.key.clone() } else { TableKey::RowId };
        keyed::fill_remote_column(backend, &Table { key, ..(**is).clone() }, (*column, default), deadline).await?;
    }
    for (replica_set, rules) in last {
        run_participant_commands(backend, &replica_set, &rules, deadline).await?;
    }
    Ok(())
}

/// Returns the commands that take a replica set from one catalog to another.
pub(super) async fn commands_for(
    backend: &mut Backend,
    replica_set: &str,
    (before, catalog): (&Catalog, &Catalog),
    values: &InitialValues,
    remade: Option<Oid>,
    deadline: Option<Instant>,
) -> Result<Changes, Failure> {
    let (was, is) =
        (RemoteSchema { catalog: before, cluster: replica_set }, RemoteSchema { catalog, cluster: replica_set });
    let mut changes = is.changes_since(was, &values.by_column, remade)?;
    let mut shared = BTreeSet::new();
    if !(changes.columns.is_empty() && changes.rules.is_empty()) {
        let kept = was.tables().filter_map(|table| catalog.table(table.oid));
        let kept = Vec::from_iter(kept.filter(|table| table.is_on(replica_set) && Some(table.oid) != remade));
        let (present, needed) = (was.needed_objects(), needed_objects(catalog, kept.iter().copied()));
        let schemas = &used_schemas(catalog, kept, &needed) - &used_schemas(before, was.tables(), &present);
        let required = Requirements { present, needed, schemas, is_first: false };
        shared = Box::pin(provision::provide(backend, &replica_set.into(), &required, deadline)).await?;
    }
    if !shared.is_empty() {
        changes = is.changes_except(was, &values.by_column, remade, &shared)?;
    }
    if !changes.columns.is_empty() {
        let mark = recovery::cluster_id(&backend.core).await?;
        changes.columns.splice(0..0, is.extension_moves(&mark));
    }
    if before.extensions().any(|own| catalog.extension(&own.name).is_none()) {
        changes.rules.extend(is.dropped_extensions(was, &recovery::cluster_id(&backend.core).await?));
    }
    changes.columns.splice(0..0, free_renamed_table_names(backend, was, is, remade, deadline).await?);
    let (mut types, mut routines) = (is.types_new_since(was, remade), is.routines_new_since(was, remade));
    types.retain(|ty| !has_type(&shared, ty));
    routines.retain(|own| !shared.contains(&own.oid()));
    changes.columns.extend(mark_dependencies(backend, is, (&types, &routines), deadline).await?);
    Ok(changes)
}

/// Returns the schemas of these tables, of these types and routines, and of all extensions.
fn used_schemas<'a>(
    catalog: &Catalog,
    tables: impl IntoIterator<Item = &'a Arc<Table>>,
    objects: &BTreeSet<Oid>,
) -> BTreeSet<Oid> {
    let (types, routines) = copies::definitions(catalog, objects);
    let of_objects = types.iter().map(|ty| ty.schema).chain(routines.iter().map(|own| own.schema)).map(Oid);
    let of_tables = tables.into_iter().map(|table| table.schema);
    of_tables.chain(of_objects).chain(catalog.extensions().map(|own| own.schema)).collect()
}

/// Returns the commands that drop this database's leftover tables from a replica set, where renamed tables need
/// their names.
async fn free_renamed_table_names(
    backend: &mut Backend,
    was: RemoteSchema<'_>,
    is: RemoteSchema<'_>,
    remade: Option<Oid>,
    deadline: Option<Instant>,
) -> Result<Vec<String>, Failure> {
    let old: BTreeSet<String> = was.tables().map(|table| was.name(table)).collect();
    let kept = was.tables().filter_map(|table| is.catalog.table(table.oid));
    let kept = kept.filter(|table| table.is_on(is.cluster) && Some(table.oid) != remade);
    let mut commands = Vec::new();
    for name in kept.map(|table| is.name(table)).filter(|name| !old.contains(name)) {
        commands.push(free_remote_table_name(backend, &is.cluster.into(), &name, deadline).await?);
    }
    Ok(commands)
}

/// Returns the command that frees a table name on a replica set. Fails with 42P07 if this database did not create
/// the existing relation.
///
/// A type with the ownership mark is a leftover too, because the table has its name in the catalog. A replica set keeps
/// such copies if it was unreachable when its last table left.
async fn free_remote_table_name(
    backend: &mut Backend,
    replica_set: &Arc<str>,
    name: &str,
    deadline: Option<Instant>,
) -> Result<String, Failure> {
    let mark = recovery::cluster_id(&backend.core).await?;
    let foreign = foreign_object_query("class", name, &mark);
    let own_type = format!("SELECT 1 WHERE obj_description(to_regtype({}), 'pg_type') = '{mark}'", quote_string(name));
    if has_remote_row(backend, replica_set, &format!("{foreign} UNION ALL {own_type}"), deadline).await? {
        if has_remote_row(backend, replica_set, &own_type, deadline).await? {
            return Ok(format!("DROP TYPE {name} CASCADE"));
        }
        return Err(name_taken_error(replica_set, name));
    }
    Ok(format!("DROP TABLE IF EXISTS {name} CASCADE"))
}

/// Truncates tables, and those that reference them, on their replica sets.
async fn truncate_remote(
    backend: &mut Backend,
    tables: &[Arc<Table>],
    before: &Catalog,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let mut tables: Vec<Arc<Table>> =
        tables.iter().cloned().chain(referencing_tables(before, tables).into_iter().map(|(other, _)| other)).collect();
    // TRUNCATE has allocated new spaces, so the tables need new global unique indexes.
    global_indexes::sync_global_indexes(backend, false, deadline).await?;
    tables.extend(global_indexes::global_indexes_of(backend, &tables));
    for replica_set in sets_with_tables(before) {
        let names: Vec<String> = tables
            .iter()
            .filter(|table| table.is_on(&replica_set))
            .map(|table| backend.qualified_table_name(table))
            .collect();
        if !names.is_empty() {
            // CASCADE adds no table: all referencing tables are already listed.
            run_participant_commands(
                backend,
                &replica_set,
                &[format!("TRUNCATE {} CASCADE", names.join(", "))],
                deadline,
            )
            .await?;
        }
    }
    Ok(())
}

/// Rebuilds indexes on their replica sets.
async fn reindex_remote(
    backend: &mut Backend,
    tables: &[Indexes],
    before: &Catalog,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    for replica_set in sets_with_tables(before) {
        let mut commands = Vec::new();
        for one in tables.iter().filter(|one| one.table.is_on(&replica_set) && !one.table.is_partitioned()) {
            let indexes = one.table.indexes.iter().filter(|index| one.has(index));
            commands.extend(
                indexes.map(|index| format!("REINDEX INDEX {}", backend.qualified_name(one.table.schema, &index.name))),
            );
        }
        run_participant_commands(backend, &replica_set, &commands, deadline).await?;
    }
    // REINDEX has allocated new spaces, so the tables need new global unique indexes.
    global_indexes::sync_global_indexes(backend, true, deadline).await
}

/// Enables row-change capture for a statement that is about to run, if its local writes need it.
pub fn prepare_write_capture(backend: &mut Backend, prepared: &Prepared) {
    if prepared.tables().iter().any(|used| used.write) {
        cross_shard::enable_local_capture(backend, prepared);
    }
}

/// Creates empty tables on the replica sets of `location`. Drops leftover tables of this database that have the same
/// names.
pub(crate) async fn create_remote_tables(
    backend: &mut Backend,
    tables: &[Arc<Table>],
    location: &TableLocation,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    // The catalog below has each extension whose commit does not see the new tables.
    let held = backend.with_txn(Shard::lock_mark);
    provision::lock(backend, RemoteLock::ExtensionCommit, LockMode::Share, deadline).await?;
    backend.with_txn(|shard, txn| shard.release_locks_since(txn, held));
    for replica_set in &location.sets {
        provision::lock(backend, RemoteLock::NewTables(replica_set), LockMode::KeyShare, deadline).await?;
    }
    let (catalog, mark) = (backend.catalog(), recovery::cluster_id(&backend.core).await?);
    for replica_set in &location.sets {
        let outline = RemoteSchema { catalog: &catalog, cluster: replica_set };
        let others = || outline.tables().filter(|other| tables.iter().all(|table| table.oid != other.oid));
        let (present, needed) = (needed_objects(&catalog, others()), needed_objects(&catalog, tables));
        let schemas =
            &used_schemas(&catalog, tables, &needed) - &others().map(|table| table.schema).collect::<BTreeSet<_>>();
        let is_first = backend.database.catalog().tables().all(|table| !table.is_on(replica_set));
        let required = Requirements { present, needed, schemas, is_first };
        let shared = Box::pin(provision::provide(backend, replica_set, &required, deadline)).await?;
        let mut commands = [outline.extension_moves(&mark), outline.extensions_and_collations()].concat();
        commands.extend(outline.drop_leftover_operators(&mark));
        commands.extend(outline.require_byte_order().filter(|_| is_first));
        for table in tables {
            let way = free_remote_table_name(backend, replica_set, &outline.name(table), deadline).await?;
            commands.extend([outline.provide_schema(table.schema), way]);
        }
        let (mut types, mut routines) = (outline.types_lacking(tables), outline.routines_lacking(tables));
        types.retain(|ty| !has_type(&shared, ty));
        routines.retain(|own| !shared.contains(&own.oid()));
        commands.extend(outline.make_dependencies(&types, &routines));
        commands.extend(mark_dependencies(backend, outline, (&types, &routines), deadline).await?);
        // Attach partitions and add foreign keys after all tables exist.
        let mut last = outline.attachments(tables);
        for table in tables {
            let (own, references) = outline.completion(table, &|other| tables.iter().any(|table| table.oid == other));
            commands.extend([outline.create(table), format!("COMMENT ON TABLE {} IS '{mark}'", outline.name(table))]);
            commands.extend(own);
            last.extend(references);
        }
        run_participant_commands(backend, replica_set, &[commands, last].concat(), deadline).await?;
    }
    Ok(())
}

/// Returns the commands that mark new types and routines as owned by this database. They must be sent together with the
/// commands that create them, because an unmarked object counts as foreign. Fails with 42P07 if a foreign object has one
/// of the names.
pub(super) async fn mark_dependencies(
    backend: &mut Backend,
    outline: RemoteSchema<'_>,
    (types, routines): (&[Arc<UserType>], &[Arc<Routine>]),
    deadline: Option<Instant>,
) -> Result<Vec<String>, Failure> {
    let (set, mut commands) = (Arc::from(outline.cluster), Vec::new());
    for name in types.iter().map(|ty| outline.type_name(ty)) {
        let mark = recovery::cluster_id(&backend.core).await?;
        check_remote_name(backend, &set, &name, &foreign_object_query("type", &name, &mark), deadline).await?;
        commands.push(format!("COMMENT ON TYPE {name} IS '{mark}'"));
    }
    for routine in routines {
        let (mark, name) = (recovery::cluster_id(&backend.core).await?, outline.signature(routine));
        let schema = outline.catalog.schema_by_oid(Oid(routine.schema)).map_or("", |schema| &schema.name);
        // Any overload counts, because the types of the signature may not exist there yet.
        let others = format!(
            "SELECT 1 FROM pg_proc WHERE proname = {} AND pronamespace = to_regnamespace(quote_ident({})) \
             AND obj_description(oid, 'pg_proc') IS DISTINCT FROM '{mark}'",
            quote_string(&routine.name),
            quote_string(schema)
        );
        check_remote_name(backend, &set, &name, &others, deadline).await?;
        commands.push(format!("COMMENT ON {} {name} IS '{mark}'", routine.kind.name()));
    }
    Ok(commands)
}

/// Fails with 42P07 if a replica set uses the name of a new index for anything but an index of the same table.
pub(super) async fn check_remote_index_name(
    backend: &mut Backend,
    table: &Table,
    index: &str,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let name = backend.qualified_name(table.schema, index);
    let others = format!(
        "SELECT 1 FROM pg_class WHERE oid = to_regclass({0}) AND NOT EXISTS \
             (SELECT FROM pg_index WHERE indexrelid = to_regclass({0}) AND indrelid = to_regclass({1}))",
        quote_string(&name),
        quote_string(&backend.qualified_table_name(table))
    );
    for replica_set in table.clusters.iter().chain(&table.copies) {
        check_remote_name(backend, replica_set, &name, &others, deadline).await?;
    }
    Ok(())
}

/// Fails with 42P07 if the query `others` returns a row on a replica set, meaning that the name is taken.
async fn check_remote_name(
    backend: &mut Backend,
    replica_set: &Arc<str>,
    name: &str,
    others: &str,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    match has_remote_row(backend, replica_set, others, deadline).await? {
        true => Err(name_taken_error(replica_set, name)),
        false => Ok(()),
    }
}

fn name_taken_error(replica_set: &str, name: &str) -> Failure {
    let message = format!("relation, type or function {name} already exists on replica set \"{replica_set}\"");
    SqlError::new(SqlState::DUPLICATE_TABLE, message)
        .detail("The existing object was not created by this database.")
        .hint("Choose another name, or drop the object on that replica set.")
        .into()
}

/// Returns whether a query of a replica set's catalog returns a row. It sees the current transaction's changes.
pub(super) async fn has_remote_row(
    backend: &mut Backend,
    replica_set: &Arc<str>,
    query: &str,
    deadline: Option<Instant>,
) -> Result<bool, Failure> {
    let ask = async |backend: &mut Backend, participant: &mut Participant| {
        Ok(backend.interruptible(deadline, participant.remote.command(query)).await??)
    };
    Ok(!pool::with_participant(backend, replica_set, true, deadline, ask).await?.is_empty())
}

/// Runs commands on a replica set as part of the current transaction.
pub(crate) async fn run_participant_commands(
    backend: &mut Backend,
    replica_set: &Arc<str>,
    commands: &[String],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    if commands.is_empty() {
        return Ok(());
    }
    batches::run_participant_command(backend, replica_set, &commands.join(";\n"), deadline).await
}

/// Builds the query that finds a relation or type of this name without the ownership mark. `kind` is `class` or `type`.
fn foreign_object_query(kind: &str, name: &str, mark: &str) -> String {
    let object = format!("to_reg{kind}({})", quote_string(name));
    format!("SELECT 1 WHERE {object} IS NOT NULL AND obj_description({object}, 'pg_{kind}') IS DISTINCT FROM '{mark}'")
}
