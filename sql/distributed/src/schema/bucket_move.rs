//! The bucket move of one group of co-located tables.
//!
//! ```text
//!   begin   DDL: store the target map, and create a cursor for each source
//!   round   for several sources at once, each in its own transaction with its destinations:
//!             lock the cursor, move and verify the next key range, advance the cursor
//!   end     DDL: check that all cursors are at their end, move the keys with NULL, delete the cursors
//!   retreat DDL, if the move is cancelled: return the last key range, and lower the cursors or delete them
//! ```
//!
//! A round excludes DDL, so the group's tables stay the same, but it changes no catalog row and revokes no lease. A
//! move that begins while an instance runs an earlier release has no cursors, and each of its steps is DDL.
//!
//! A transaction that has found a key on its destination holds no lock there that would stop the key's return. Only the
//! table lock does, so every step of a retreat is DDL.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::sharding::{BucketMap, BucketMove, BucketPlacement};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::wait_graph::LockWait;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::lease::allows_placement_format_2;
use cairn_sql_exec::transaction::locks;
use cairn_sql_router::moving::{CursorId, Position};
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{TableLockMode, Wait};
use futures::future::join_all;
use tokio::sync::Mutex;

use crate::commit::messages::{self, Request};
use crate::dml::relocate;
use crate::participant::cursor_rows::{CursorRequest, CursorRow, POLL};
use crate::participant::pool::quote_string;
use crate::query::results;
use crate::schema::partitions::with_rows;
use crate::schema::progress::{self, Scan};
use crate::schema::range_move::{move_next_range, passed_rows_filter, placement_at, return_last_range};
use crate::schema::rebalancer::{
    APPLICATION_NAME, in_own_transaction, is_conflict, lock_tables_for_rebalance, open_internal_session,
    ping_replica_sets, sum_over_sets, update_placement,
};
use crate::schema::row_transfer::insert_and_verify;
use crate::state::CoreStateExt;
use crate::transaction::{coordinator, move_cursors};

/// The maximum number of sources in a round.
const PARALLEL_STEPS: usize = 16;

/// The attempts to lock a cursor, during which new clients wait. The first is short, because such a client may have
/// locked a row that a holder of the cursor needs.
const LOCK_ATTEMPTS: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(250)];

/// How long a retreat waits for a destination that has received no row.
const UNUSED_DESTINATION_WAIT: Duration = Duration::from_secs(1);

/// The reply to [`CursorRequest::Exclude`].
type LockReply = Result<CursorRow, Vec<LockWait>>;

/// A replica set that loses buckets.
struct Source {
    /// Its position in the tables' list.
    at: usize,
    /// Its name, followed by those of its destinations.
    sets: Vec<Arc<str>>,
}

fn sources_of(spread: &BucketPlacement, names: &[Arc<str>]) -> Vec<Source> {
    let source = |(at, destinations): (usize, BTreeSet<usize>)| Source {
        at,
        sets: std::iter::once(at).chain(destinations).map(|at| names[at].clone()).collect(),
    };
    spread.destinations().into_iter().map(source).collect()
}

/// Returns the replica sets that lose or gain buckets. A move uses no others.
fn moving_sets(sources: &[Source]) -> Vec<Arc<str>> {
    BTreeSet::from_iter(sources.iter().flat_map(|source| &source.sets)).into_iter().cloned().collect()
}

/// Returns a copy of a table that lists only these replica sets, for locks and counts. It cannot route rows.
fn on_sets(table: &Table, sets: &[Arc<str>]) -> Arc<Table> {
    Arc::new(Table { clusters: sets.to_vec(), ..table.clone() })
}

/// Locks the tables on all coordinators and on these replica sets, which then reject requests with an older catalog.
async fn lock_tables(backend: &mut Backend, tables: &[Arc<Table>], sets: &[Arc<str>]) -> Result<(), Failure> {
    ping_replica_sets(backend, sets).await?;
    lock_tables_for_rebalance(backend, tables).await?;
    let parts = Vec::from_iter(tables.iter().map(|table| on_sets(table, sets)));
    coordinator::lock_remote_exclusive(backend, &parts, None).await
}

/// Returns whether the tables have one placement. Otherwise a step would route some of them by the wrong cursors.
fn move_together(tables: &[Arc<Table>]) -> bool {
    tables.iter().all(|table| (&table.clusters, &table.spread) == (&tables[0].clusters, &tables[0].spread))
}

async fn peek(core: &Rc<Core>, set: &str, cursor: CursorId) -> Result<CursorRow, SqlError> {
    messages::ask(core, set, &Request::PeekCursor(cursor)).await
}

async fn write_cursor(backend: &mut Backend, id: u64, source: &Source, row: CursorRow) -> Result<(), SqlError> {
    for set in &source.sets {
        move_cursors::send::<()>(backend, set, (id, source.at), CursorRequest::Write(row.clone()), None).await?;
    }
    Ok(())
}

/// Returns whether the coordinators and these replica sets know cursors. External replica sets hold no lease, so they
/// are asked.
async fn supports_cursors(core: &Rc<Core>, sets: &[Arc<str>]) -> Result<bool, SqlError> {
    for set in sets.iter().filter(|set| !core.coordinators_reach(set)) {
        match peek(core, set, (0, 0)).await {
            Err(error) if error.state() == SqlState::PROTOCOL_VIOLATION => return Ok(false),
            other => drop(other?),
        }
    }
    Ok(allows_placement_format_2(core))
}

/// Begins a move to `target`, whose replica sets are `names`. The tables must exist on all of them.
pub(super) async fn begin(
    backend: &mut Backend,
    tables: &[Arc<Table>],
    names: &[Arc<str>],
    target: &BucketMap,
) -> Result<(), Failure> {
    let Some(old) = &tables[0].spread else { return Ok(()) };
    assert!(old.moving.is_none(), "a new target would misplace the rows that have moved");
    assert!(names.starts_with(&tables[0].clusters), "the old shares refer to positions in the list");
    debug_assert!(move_together(tables));
    let moving = |id: Option<u64>| BucketPlacement { moving: Some(BucketMove::begin(target, id)), ..old.clone() };
    let (core, sources) = (backend.core.clone(), sources_of(&moving(None), names));
    let sets = moving_sets(&sources);
    // A transaction that routes by the old catalog locks no cursor, so it must end before the first round. The cursors
    // commit with the catalog row: one that is missing fails every statement on a moving bucket.
    lock_tables(backend, tables, &sets).await?;
    let id = supports_cursors(&core, &sets).await?.then(|| core.next_random());
    if let Some(id) = id {
        for source in &sources {
            write_cursor(backend, id, source, CursorRow::of(&Position::START)).await?;
        }
    }
    update_placement(backend, tables, |_| moving(id), names).await
}

/// Runs the next round of a move, or ends it. The transaction must exclude DDL on the group, including new tables.
pub(super) async fn advance(backend: &mut Backend, tables: &[Arc<Table>]) -> Result<(), Failure> {
    let Some(spread @ BucketPlacement { moving: Some(moving), .. }) = &tables[0].spread else { return Ok(()) };
    debug_assert!(move_together(tables));
    let (core, database) = (backend.core.clone(), backend.database.oid);
    let (rebalancer, mut sources) = (&core.remote_state.get().rebalancer, sources_of(spread, &tables[0].clusters));
    let sets = moving_sets(&sources);
    for table in with_rows(tables).filter(|table| rebalancer.scan(database, table.oid, moving, false).is_none()) {
        let scan = estimate(backend, table, moving, &sources).await?;
        rebalancer.record_scan(database, table.oid, Some(scan));
    }
    let position = if let Some(id) = moving.id() {
        let is_finished = |source: &Source| rebalancer.finished_cursors.borrow().contains(&(id, source.at));
        if !sources.iter().all(is_finished) {
            sources.retain(|source| !is_finished(source));
            for table in tables {
                locks::lock_table_explicitly(backend, table.oid, TableLockMode::RowExclusive, Wait::Wait, None).await?;
            }
            let round = Round {
                core: &core,
                database: &backend.activity.database_name,
                tables,
                id,
                blockers: Mutex::default(),
            };
            return run_round(round, database, sources).await;
        }
        // The stored cursors are checked under the lock, because the new shares would hide any row that has not moved.
        lock_tables(backend, tables, &sets).await?;
        rebalancer.finished_cursors.borrow_mut().retain(|(own, _)| *own != id);
        for source in &sources {
            if peek(&core, &source.sets[0], (id, source.at)).await?.position()? != Position::End {
                return Err(SqlError::internal(format!("the move from \"{}\" is incomplete", source.sets[0])).into());
            }
            write_cursor(backend, id, source, CursorRow::default()).await?;
        }
        Position::End
    } else {
        lock_tables(backend, tables, &sets).await?;
        let from = Vec::from_iter(sources.iter().map(|source| source.sets[0].clone()));
        let (position, counts) = move_next_range(backend, tables, &from, &moving.upto).await?;
        rebalancer.add_scanned(database, tables, &counts, placement_at(spread, &position).moving.as_ref());
        position
    };
    for table in with_rows(tables).filter(|_| position == Position::End) {
        // Keys with NULL belong to bucket 0.
        let moved = Table { spread: Some(placement_at(spread, &position)), ..(**table).clone() };
        for set in sets.iter().filter(|set| **set != table.clusters[moving.shares.cluster(0)]) {
            let rows = relocate::extract_rows(backend, &moved, set, &[vec![Datum::Null]], None).await?;
            insert_and_verify(backend, &moved, rows).await?;
        }
        rebalancer.record_scan(database, table.oid, None);
    }
    update_placement(backend, tables, |old| placement_at(old, &position), &tables[0].clusters).await
}

/// Returns the last key range of a cancelled move to its sources, and ends the move once no row is left to return. The
/// transaction must exclude DDL on the group.
pub(super) async fn retreat(backend: &mut Backend, tables: &[Arc<Table>]) -> Result<(), Failure> {
    let Some(spread @ BucketPlacement { moving: Some(moving), .. }) = &tables[0].spread else { return Ok(()) };
    debug_assert!(move_together(tables));
    let (core, database) = (backend.core.clone(), backend.database.oid);
    let (rebalancer, mut sources) = (&core.remote_state.get().rebalancer, sources_of(spread, &tables[0].clusters));
    // The move may resume, and must then repeat what this step undoes.
    rebalancer.finished_cursors.borrow_mut().retain(|(own, _)| Some(*own) != moving.id());
    let mut positions = vec![Position::Upto(moving.upto.clone()); sources.len()];
    for (source, position) in sources.iter_mut().zip(&mut positions) {
        if let Some(id) = moving.id() {
            *position = peek(&core, &source.sets[0], (id, source.at)).await?.position()?;
        }
        if *position == Position::START {
            omit_silent_destinations(&core, source).await;
        }
    }
    let started = || sources.iter().zip(&positions).filter(|(_, position)| **position != Position::START);
    let destinations = BTreeSet::from_iter(started().flat_map(|(source, _)| source.sets[1..].iter().cloned()));
    let (destinations, furthest) = (Vec::from_iter(destinations), started().map(|(_, position)| position).max());
    // Counting comes before the lock, so that clients do not wait for it.
    for table in with_rows(tables).filter(|table| rebalancer.scan(database, table.oid, moving, true).is_none()) {
        let rows_expected = match furthest {
            Some(furthest) => count_passed_rows(backend, &on_sets(table, &destinations), furthest).await?,
            None => 0,
        };
        let scan = Scan { position: moving.clone(), is_return: true, rows_scanned: 0, rows_expected };
        rebalancer.record_scan(database, table.oid, Some(scan));
    }
    lock_tables(backend, tables, &moving_sets(&sources)).await?;
    if let Some(id) = moving.id() {
        // A step of an earlier leader may have been in doubt, and only the cursor's lock waits for its outcome.
        for (source, position) in sources.iter().zip(&positions) {
            let request = CursorRequest::Exclude(LOCK_ATTEMPTS[1]);
            let row: LockReply = move_cursors::send(backend, &source.sets[0], (id, source.at), request, None).await?;
            if row.ok().map(|row| row.position()).transpose()?.as_ref() != Some(position) {
                return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "another step uses the rows").into());
            }
        }
    }
    let (position, counts) = match furthest {
        Some(furthest) => return_last_range(backend, tables, &destinations, furthest).await?,
        None => (Position::START, Vec::new()),
    };
    let has_ended = position == Position::START;
    if let Some(id) = moving.id() {
        for (source, _) in sources.iter().zip(&positions).filter(|(_, old)| has_ended || **old > position) {
            let row = if has_ended { CursorRow::default() } else { CursorRow::of(&position) };
            write_cursor(backend, id, source, row).await?;
        }
    }
    // Storing even an unchanged placement fails the writers whose snapshots show the rows on the destination.
    let placement = |old: &BucketPlacement| match moving.id() {
        _ if has_ended => BucketPlacement::at_rest(old.shares.clone()),
        Some(_) => old.clone(),
        None => placement_at(old, &position),
    };
    match placement(spread).moving {
        Some(next) => rebalancer.add_scanned(database, tables, &counts, Some(&next)),
        None => tables.iter().for_each(|table| rebalancer.record_scan(database, table.oid, None)),
    }
    update_placement(backend, tables, placement, &tables[0].clusters).await
}

/// Removes the destinations that do not respond from a source that has sent no row. They keep an unused cursor.
async fn omit_silent_destinations(core: &Rc<Core>, source: &mut Source) {
    for set in source.sets.split_off(1) {
        let answer = core.timeout(UNUSED_DESTINATION_WAIT, peek(core, &set, (0, 0))).await;
        if answer.is_ok_and(|row| row.is_ok()) {
            source.sets.push(set);
        }
    }
}

/// Counts a table's rows on the sources: at the start of a move, and after a restart.
async fn estimate(
    backend: &mut Backend,
    table: &Table,
    moving: &BucketMove,
    sources: &[Source],
) -> Result<Scan, Failure> {
    let name = quote_string(&backend.qualified_table_name(table));
    let all = format!("SELECT pg_stat_get_live_tuples({name}::regclass::oid)");
    let mut scan = Scan { position: moving.clone(), is_return: false, rows_scanned: 0, rows_expected: 0 };
    for source in sources {
        let part = on_sets(table, &source.sets[..1]);
        scan.rows_expected += sum_over_sets(backend, &part, (&all, &[])).await?;
        let position = match moving.id() {
            Some(id) => peek(&backend.core, &source.sets[0], (id, source.at)).await?.position()?,
            None => Position::Upto(moving.upto.clone()),
        };
        if position != Position::START {
            scan.rows_scanned += count_passed_rows(backend, &part, &position).await?;
        }
    }
    Ok(scan)
}

/// Counts the rows on a table's replica sets that a position has passed. The position must not be the start.
async fn count_passed_rows(backend: &mut Backend, table: &Table, position: &Position) -> Result<u64, Failure> {
    let (filter, values) = passed_rows_filter(&backend.catalog(), table, position)?;
    let values = results::encode_values(backend, values.iter().map(|(ty, value)| (*ty, value)))?;
    let passed = format!("SELECT count(*) FROM {}{filter}", backend.qualified_table_name(table));
    sum_over_sets(backend, table, (&passed, &values)).await
}

/// Runs one step on several unfinished sources. A conflict fails the round only if no step succeeds.
async fn run_round(round: Round<'_>, database: Oid, mut sources: Vec<Source>) -> Result<(), Failure> {
    // A source that is blocked must not always come first.
    let first = round.core.next_random() as usize % sources.len();
    sources.rotate_left(first);
    let outcomes = join_all(sources.iter().take(PARALLEL_STEPS).map(|source| Box::pin(round.run_step(source)))).await;
    let blockers = round.blockers.into_inner();
    progress::record_blockers(round.core, database, round.tables, &blockers);
    let has_progress = outcomes.iter().any(Result::is_ok);
    let worst = outcomes.into_iter().filter_map(Result::err).min_by_key(is_conflict);
    worst.filter(|error| !(has_progress && is_conflict(error))).map_or(Ok(()), |error| Err(error.into()))
}

/// What the steps of a round share.
struct Round<'a> {
    core: &'a Rc<Core>,
    database: &'a str,
    tables: &'a [Arc<Table>],
    id: u64,
    /// The clients that have kept a step from its cursor. A step holds the mutex while it waits for a cursor, because
    /// two waiting steps would block each other through clients that need both cursors.
    blockers: Mutex<Vec<i32>>,
}

impl Round<'_> {
    async fn run_step(&self, source: &Source) -> Result<(), SqlError> {
        let mut session = open_internal_session(self.core, APPLICATION_NAME, self.database)?;
        let step = async |backend: &mut Backend| -> Result<(Position, Vec<u64>), Failure> {
            ping_replica_sets(backend, &source.sets).await?;
            let process = backend.process;
            let exclude = async |set: &Arc<str>, wait: Duration| {
                move_cursors::send::<LockReply>(backend, set, (self.id, source.at), CursorRequest::Exclude(wait), None)
                    .await
            };
            let Position::Upto(from) = self.lock_cursor(source, process, exclude).await? else {
                return Ok((Position::End, Vec::new()));
            };
            // The scan starts after the lock, or it would miss a row that a holder of the cursor has just inserted. The
            // cursor commits with the rows, so that no snapshot and no crash separates them.
            let (position, counts) = move_next_range(backend, self.tables, &source.sets[..1], &from).await?;
            write_cursor(backend, self.id, source, CursorRow::of(&position)).await?;
            Ok((position, counts))
        };
        let (outcome, database) = (in_own_transaction(&mut session, step).await, session.database.oid);
        session.close();
        let (position, counts) = outcome.map_err(|failure| {
            let (mut error, destinations) = (SqlError::from(failure), source.sets[1..].join(", "));
            error
                .fields_mut()
                .message
                .insert_str(0, &format!("cannot move rows from {} to {destinations}: ", source.sets[0]));
            error
        })?;
        let rebalancer = &self.core.remote_state.get().rebalancer;
        rebalancer.add_scanned(database, self.tables, &counts, None);
        if position == Position::End {
            rebalancer.finished_cursors.borrow_mut().insert((self.id, source.at));
        }
        Ok(())
    }

    /// Locks a cursor exclusively on its source and then on the destinations, and returns its position.
    async fn lock_cursor(
        &self,
        source: &Source,
        process: i32,
        mut exclude: impl AsyncFnMut(&Arc<str>, Duration) -> Result<LockReply, SqlError>,
    ) -> Result<Position, SqlError> {
        let (mut blockers, mut rows) = (self.blockers.lock().await, Vec::new());
        'sets: for set in &source.sets {
            let mut waits = Vec::new();
            for wait in &LOCK_ATTEMPTS[..if blockers.is_empty() { 2 } else { 1 }] {
                match exclude(set, *wait).await? {
                    Ok(row) => {
                        rows.push(row.position().ok());
                        continue 'sets;
                    }
                    Err(found) => waits = found,
                }
                self.core.sleep(4 * POLL).await;
            }
            blockers.extend(waits.into_iter().filter(|own| own.process == process).flat_map(|own| own.blockers));
            return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "open transactions use the rows"));
        }
        assert_eq!(rows.len(), source.sets.len(), "a client may hold the cursor on any of these replica sets");
        rows[0].clone().filter(|_| rows.iter().all(|row| *row == rows[0])).ok_or_else(|| {
            SqlError::new(SqlState::DATA_CORRUPTED, "their cursors differ; restore all replica sets from one backup")
        })
    }
}
