//! Admission: decides which statements a coordinator runs, and which it hands over to the catalog shard.
//!
//! A coordinator has a copy of the catalog and no rows. It admits a statement whose tables are all on shards, and that
//! leaves no state which could not move with the session. The statements of triggers and routines are admitted one by
//! one as they run.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_binder::tree::{Expr, Statement};
use cairn_sql_binder::utility::{Copy, CopySource, Discard, Utility};
use cairn_sql_binder::{Flags, TableUse};
use cairn_sql_catalog::routine::Language;
use cairn_sql_catalog::schema::{Column, ForeignKey, Relation, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::auth::table_owner;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::modify;
use cairn_sql_exec::functions::placement::needs_catalog_shard;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_router::compiled::Target;
use cairn_sql_short::distributed::keys::operator_runs;
use cairn_sql_types::Datum;
use cairn_txn::TableLockMode;

use crate::constraints::cross_shard::checking_tables;
use crate::query::local_route::local_target;
use crate::query::{compiled, replicas};
use crate::state::RemoteStateExt;

/// Words with which a routine may run a statement that is handed over.
#[rustfmt::skip]
const CATALOG_WORDS: [&str; 20] = [
    "alter", "analyze", "comment", "copy", "create", "cursor", "deallocate", "drop", "execute", "explain", "grant",
    "information_schema", "listen", "lock", "notify", "open", "prepare", "refresh", "revoke", "truncate",
];

/// What a coordinator does with a statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// It runs the statement.
    Run,
    /// It runs the statement under a savepoint, because a part of it may turn out to need the catalog shard.
    Attempt,
    /// It runs the statement for a client, but not for a routine, because no savepoint undoes it.
    RunForClient,
    /// It hands the session over.
    HandOver,
}

/// Classifies a statement that is bound to the current catalog.
pub fn admission(backend: &mut Backend, prepared: &Prepared) -> Admission {
    if !backend.core.can_delegate_keys() && may_delegate_keys(&backend.catalog(), prepared) {
        return Admission::HandOver;
    }
    // A session cannot move while its role is switched.
    if table_owner::needs_scope(backend, prepared) {
        return Admission::HandOver;
    }
    *prepared.attachment(|| classify(backend, prepared))
}

/// Returns whether the Write operator may take a foreign key over from a shard. COPY cannot be handed over once its
/// triggers turn out to do so.
#[cold]
fn may_delegate_keys(catalog: &Catalog, prepared: &Prepared) -> bool {
    let is_copy = matches!(prepared.statement(), Some(Statement::Utility(own)) if matches!(**own, Utility::Copy(_)));
    let is_delegated = |child: &Table, key: &ForeignKey| {
        let by_operator = |event| operator_runs(catalog, child, key, event);
        !key.apart && (key.target == child.oid || by_operator(Event::Delete) || by_operator(Event::Update))
    };
    let mut written = prepared.tables().iter().filter(|used| used.write).filter_map(|used| catalog.table(used.table));
    written.any(|table| {
        let mut followers = catalog.followers(table, |_| true).into_iter().filter_map(|oid| catalog.table(oid));
        is_copy && !table.triggers.is_empty()
            || followers.any(|child| child.foreign_keys.iter().any(|key| is_delegated(child, key)))
    })
}

/// Returns the only shard that has the rows which a statement names.
pub fn shard_of<'p>(backend: &Backend, prepared: &'p Prepared, params: &[Datum]) -> Option<&'p Arc<str>> {
    match local_target(backend, compiled::route_of(prepared)?, params)? {
        Target::Shard(shard) => Some(shard),
        Target::Any => None,
    }
}

/// Returns how often the session has used a participant on this core.
pub fn count_requests(backend: &Backend) -> u64 {
    backend.remote_state.get().requests
}

#[cold]
fn classify(backend: &mut Backend, prepared: &Prepared) -> Admission {
    let Some(bound) = &prepared.bound else { return Admission::Run };
    if matches!(bound.statement, Statement::Ddl(_)) || reads_server_state(bound.flags) {
        return Admission::HandOver;
    }
    let (catalog, is_constrained) = (backend.catalog(), compiled::has_cross_shard_effects(backend, prepared));
    let is_on_shards = |used: &TableUse| {
        catalog.table(used.table).is_some_and(|table| match table.clusters.is_empty() {
            true => replicas::can_read_replica(table, used),
            false => !(used.write && is_constrained) || has_keys_on_shards(&catalog, table),
        })
    };
    // Snapshots and constraints can involve the shards of any table.
    let is_reached = || backend.core.sets_with_rows().iter().all(|shard| backend.core.coordinators_reach(shard));
    if !bound.tables.iter().all(is_on_shards) || !(bound.tables.is_empty() || is_reached()) {
        return Admission::HandOver;
    }
    // The parts of these statements may fire the triggers of any table that they write.
    let has_parts = bound.flags.staged || matches!(bound.statement, Statement::Merge(_));
    match &bound.statement {
        Statement::Utility(utility) => classify_utility(utility, bound.flags, &catalog),
        statement if statement.target().is_some_and(|table| table.clusters.is_empty()) => Admission::HandOver,
        statement if calls_catalog_shard(statement) => Admission::HandOver,
        _ if bound.flags.procedures || has_parts || is_constrained || modify::fires_triggers(backend, prepared) => {
            Admission::Attempt
        }
        _ => Admission::Run,
    }
}

fn reads_server_state(flags: Flags) -> bool {
    let Flags { system, sequences, sessions, sizes, relation_counts, large_objects, clusters, .. } = flags;
    system || sequences || sessions || sizes || relation_counts || large_objects || clusters
}

fn calls_catalog_shard(statement: &Statement) -> bool {
    let mut is_found = false;
    statement.for_each_expr(&mut |expr| {
        if let Expr::Call { function, .. } | Expr::SetCall { function, .. } = expr {
            is_found |= needs_catalog_shard(function.name);
        }
    });
    is_found
}

fn classify_utility(utility: &Utility, flags: Flags, catalog: &Catalog) -> Admission {
    match utility {
        Utility::Set { .. } | Utility::Reset(_) | Utility::Show(_) | Utility::SetConstraints { .. } => Admission::Run,
        Utility::Do(_) | Utility::Call(_) | Utility::Execute { .. } => Admission::Attempt,
        Utility::Begin { .. }
        | Utility::Commit { .. }
        | Utility::Rollback { .. }
        | Utility::Savepoint(_)
        | Utility::Release(_)
        | Utility::RollbackTo(_)
        | Utility::SetTransaction(_)
        | Utility::SetSessionCharacteristics(_)
        | Utility::Prepare { .. }
        | Utility::Deallocate(_)
        | Utility::Discard(Discard::All | Discard::Sequences) => Admission::RunForClient,
        Utility::Copy(copy) if !(flags.procedures || flags.staged) && can_copy(copy, catalog) => {
            Admission::RunForClient
        }
        _ => Admission::HandOver,
    }
}

/// Returns whether the foreign keys that the coordinator enforces for a table's rows reach only distributed tables.
fn has_keys_on_shards(catalog: &Catalog, table: &Table) -> bool {
    let is_distributed = |table: Oid| catalog.table(table).is_some_and(|table| !table.clusters.is_empty());
    let reached = catalog.followers(table, |_| true).into_iter().chain([table.oid]);
    reached.filter_map(|oid| catalog.table(oid)).all(|table| {
        is_distributed(table.oid) && table.foreign_keys.iter().all(|key| !key.apart || is_distributed(key.target))
    })
}

/// Returns whether a COPY will finish on a coordinator. It cannot be repeated once its data flows, and the
/// evaluation of a WHERE clause cannot wait for sequence values.
fn can_copy(copy: &Copy, catalog: &Catalog) -> bool {
    copy.file.is_none()
        && match &copy.source {
            CopySource::Query(query) => !calls_catalog_shard(&Statement::Query(query.clone())),
            CopySource::Table(table, _) if copy.from => {
                copy.filter.is_none() && reached_by_writes(catalog, table).is_some()
            }
            CopySource::Table(table, _) => !table.clusters.is_empty(),
        }
}

/// Returns the locks that a COPY takes in advance for its triggers and constraints. Once its data flows, any change of
/// the catalog would keep it from locking a new table.
#[doc(hidden)]
pub fn copy_locks(catalog: &Catalog, copy: &Copy) -> Vec<(Oid, TableLockMode)> {
    let reached = match &copy.source {
        CopySource::Table(table, _) if copy.from => reached_by_writes(catalog, table),
        _ => None,
    };
    let tables = reached.into_iter().flatten().filter_map(|oid| catalog.table(oid));
    let tables = tables.flat_map(|table| checking_tables(catalog, table).into_iter().chain([table.oid]));
    tables.map(|table| (table, TableLockMode::AccessShare)).collect()
}

/// Returns the objects that a write to a table may use, judging from the words of its triggers and of all that they
/// name. Returns `None` if it may need more than distributed tables.
fn reached_by_writes(catalog: &Catalog, table: &Table) -> Option<BTreeSet<Oid>> {
    let (mut open, mut seen) = (vec![table.oid], BTreeSet::new());
    while let Some(oid) = open.pop() {
        if !seen.insert(oid) {
            continue;
        }
        if let Some(table) = catalog.table(oid) {
            if !has_keys_on_shards(catalog, table)
                || table.columns.iter().any(Column::default_calls_routine)
                || table.triggers.iter().any(|trigger| trigger.constraint.is_some())
            {
                return None;
            }
            open.extend(table.triggers.iter().map(|trigger| Oid(trigger.routine)));
            open.extend(catalog.descendants(table).into_iter().map(|partition| partition.oid));
            open.extend(catalog.followers(table, |_| true));
        } else if let Some(routine) = catalog.routine(oid) {
            if routine.language == Language::Plugin {
                return None;
            }
            let tokens = tokenize(&routine.body).ok()?;
            for token in &tokens {
                let (TokenKind::Word(word) | TokenKind::Quoted(word)) = &token.kind else { continue };
                if CATALOG_WORDS.contains(&&**word) || needs_catalog_shard(word) {
                    return None;
                }
                open.extend(catalog.named(word));
                open.extend(catalog.routines().filter(|other| *other.name == **word).map(|other| other.oid()));
            }
        } else if matches!(catalog.relation_by_oid(oid), Some(Relation::View(_) | Relation::Sequence(_))) {
            return None;
        }
    }
    Some(seen)
}
