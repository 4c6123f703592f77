//! The *sources* of a change log: the shards that store rows of published tables. Each captures their changes in a log
//! of its own, which the collector of `cairn-publisher` copies to the catalog shard.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use cairn_sql_binder::tree::Expr;
use cairn_sql_catalog::capture_rules::{CAPTURE_OPTION, is_captured_on_shards, receives_rules};
use cairn_sql_catalog::replication_slot::{PartialCopy, Point, Source};
use cairn_sql_catalog::{Catalog, CatalogError, edit};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::change_log::{CaptureScope, PartKey, Summary};
use cairn_txn::{Access, Isolation, Lock, Parts, Shard};

use crate::backend::Backend;
use crate::core::Core;
use crate::failure::catalog_error;
use crate::layers::BoxFuture;
use crate::plan::prepared::Prepared;

/// The sources of a catalog shard, or the state of one source.
#[derive(Default)]
pub struct Sources {
    /// The sources by name.
    pub all: RefCell<BTreeMap<String, Source>>,
    /// The sources that will capture no more changes, each with the last round that began before that.
    pub leaving: RefCell<BTreeMap<String, u64>>,
    /// Whether this shard is a source.
    pub is_source: Cell<bool>,
    /// The number of rounds that the collector has begun.
    pub rounds: Cell<u64>,
    /// The size of the changes that cannot be copied, because their sources have a transaction in doubt.
    pub held_bytes: Cell<u64>,
    /// On such a source, the points between which it has measured its changes. The second has their size as position.
    pub measured: Cell<(Point, Point)>,
    /// The error of the last round. It is locked during a round, and while a source trims its log.
    pub round: tokio::sync::Mutex<Option<SqlError>>,
}

impl Sources {
    /// Returns whether there are any.
    #[inline]
    pub fn exist(&self) -> bool {
        !self.all.borrow().is_empty()
    }
}

/// Returns the shards that capture tables of a catalog.
fn needed_by(catalog: &Catalog) -> BTreeSet<&str> {
    let tables = catalog.tables().filter(|table| is_captured_on_shards(catalog, table));
    tables.flat_map(|table| &table.clusters).map(|name| &**name).collect()
}

/// Prepares for the catalog that a DDL statement has produced. Its shards become sources before it can commit.
pub fn follow_ddl(backend: &Backend, before: &Catalog, catalog: &Catalog) -> Result<(), SqlError> {
    let (core, sources) = (&backend.core, &backend.core.slots.sources);
    if receives_rules(before, catalog) {
        if !backend.is_participant() {
            let message = format!("parameter \"{CAPTURE_OPTION}\" is reserved for coordinators");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        } else if !core.slots.all.borrow().is_empty() {
            return Err(slot_on_source_error());
        }
        sources.is_source.set(true);
        super::save(core)?;
    }
    if !core.has_remote_tiers() {
        return Ok(());
    }
    check_scope(catalog, core.slots.scope_of(catalog.home.database))?;
    let copied = Point::after(core.with_shard(|shard| Parts::clock(shard).now()), 0);
    for name in needed_by(catalog) {
        let mut all = sources.all.borrow_mut();
        let number = all.values().map(|source| source.number).max().unwrap_or(0) + 1;
        all.entry(name.to_owned()).or_insert(Source { number, copied, partial: PartialCopy::default() });
        sources.leaving.borrow_mut().remove(name);
    }
    if sources.exist() { super::save(core).map(drop) } else { Ok(()) }
}

pub(super) fn slot_on_source_error() -> SqlError {
    SqlError::unsupported("a replication slot on a shard that stores published tables")
        .hint("Create slots on the primary replica set.")
}

/// Fails with 0A000 if a slot with this scope would miss the changes of a distributed table.
pub fn check_scope(catalog: &Catalog, scope: Option<CaptureScope>) -> Result<(), SqlError> {
    let mut wanted = catalog.tables().filter(|table| scope == Some(CaptureScope::All) && table.is_publishable(catalog));
    match wanted.find(|table| !table.clusters.is_empty() && !is_captured_on_shards(catalog, table)) {
        Some(table) => {
            Err(SqlError::unsupported(format!("test_decoding with unpublished distributed table \"{}\"", table.name))
                .hint("Shards capture only published tables. Create a publication FOR ALL TABLES first."))
        }
        None => Ok(()),
    }
}

/// Marks the sources that store no published table, unless DDL is in progress.
pub fn find_leaving(core: &Core) -> Result<(), SqlError> {
    let mut unneeded: BTreeSet<String> = core.slots.sources.all.borrow().keys().cloned().collect();
    for catalog in core.databases.borrow().values().map(|database| database.catalog()) {
        let needed = needed_by(&catalog);
        unneeded.retain(|name| !needed.contains(name.as_str()));
    }
    if !unneeded.is_empty() && core.with_shard(is_catalog_unlocked).map_err(catalog_error)? {
        let sources = &core.slots.sources;
        for name in unneeded {
            sources.leaving.borrow_mut().entry(name).or_insert(sources.rounds.get());
        }
    }
    Ok(())
}

fn is_catalog_unlocked(shard: &mut Shard) -> Result<bool, CatalogError> {
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
    shard.begin_statement(&mut txn)?;
    let is_free = !matches!(edit::lock(shard, &mut txn)?, Lock::Queued(_));
    shard.abort(txn);
    Ok(is_free)
}

/// Commits rows that were copied from a source, together with its new state.
pub fn store(core: &Core, name: &str, state: Source, rows: &[(PartKey, Vec<u8>)]) -> Result<(), CatalogError> {
    let set = |state: Source| core.slots.sources.all.borrow_mut().insert(name.to_owned(), state);
    let before = set(state);
    if !rows.is_empty()
        && let Err(error) = super::save_with(core, rows)
    {
        set(before.unwrap_or(state));
        return Err(error);
    }
    let summaries = rows.iter().filter(|(key, _)| key.part == 0).filter_map(|(_, row)| Summary::parse(row));
    let span: u64 = summaries.map(|(summary, _)| summary.span()).sum();
    core.slots.base.update(|base| base.wrapping_add(span));
    Ok(())
}

/// Returns whether a statement asks for the current position, which must include the commits of all sources.
pub fn reads_current_lsn(prepared: &Prepared) -> bool {
    let mut is_found = false;
    if let Some(statement) = prepared.statement() {
        statement.for_each_expr(&mut |expr| {
            is_found |= matches!(expr, Expr::Call { function, .. } if function.name.starts_with("pg_current_wal_"));
        });
    }
    is_found
}

/// Sends a request of the collector to a source, and returns the reply.
pub fn ask<'a>(core: &'a Rc<Core>, name: &'a str, request: String) -> BoxFuture<'a, Result<String, SqlError>> {
    core.layers.remote.ask_for_changes(core, name, request)
}

/// Answers such a request.
pub fn answer<'a>(core: &'a Core, request: &'a str) -> BoxFuture<'a, Result<String, SqlError>> {
    core.layers.dispatcher.serve_changes(core, request)
}
