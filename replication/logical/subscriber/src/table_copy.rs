//! The first copy of tables, in parallel, at the snapshot of a temporary slot.
//!
//! A table's state is `i` before its copy, `d` once pieces are committed, `e` while its rows are discarded, and `r`
//! when it is ready. An interrupted table starts again from empty. Only copied rows may be discarded, so a table that
//! already has rows is copied in one transaction.
//!
//! Two local sessions take turns: one commits a piece while the other loads the next. Pieces commit in order.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::{Buf, Bytes};
use cairn_client::{Connection, Error, Event, Response, Result, quote_identifier, quote_literal};

use crate::apply::Goal;
use crate::dead_letter::{self, DeadLetters, is_about_row};
use crate::logical::connect_as_replica;
use crate::options::Options;
use crate::slot::connect_replication;
use crate::source::{self, Published};
use crate::{Lsn, Progress, Worker, sql};

const PARALLEL_TABLES: usize = 4;
/// Pieces double in size between these bounds, so that progress shows early.
const PIECE_BYTES_MIN: usize = 64 << 10;
const PIECE_BYTES_MAX: usize = 8 << 20;
const DISCARDED_ROWS_MAX: u64 = 200_000;

/// A table that is not ready.
struct PendingTable {
    subscription: String,
    oid: String,
    name: String,
    /// The name, with ONLY unless the table is partitioned.
    target: String,
    state: String,
    copied: String,
}

fn pending_tables(worker: &Worker, local: &mut Connection) -> Result<Vec<PendingTable>> {
    let query = "SELECT r.id, c.oid, n.nspname, c.relname, c.relkind, r.state, r.copied FROM pg_subscriber.relation r
        JOIN pg_class c ON c.oid = r.relid JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE r.id = $1 AND r.state <> 'r' ORDER BY c.oid";
    let table = |[subscription, oid, schema, name, kind, state, copied]: [String; 7]| {
        let name = sql::qualified(&schema, &name);
        let target = if kind == "p" { name.clone() } else { format!("ONLY {name}") };
        PendingTable { subscription, oid, name, target, state, copied }
    };
    Ok(sql::rows(local, query, &[&worker.definition().oid.to_string()])?.into_iter().map(table).collect())
}

/// Sessions on the source that share one snapshot, and have locked the tables against DDL.
pub(crate) struct Snapshot {
    pub(crate) goal: Goal,
    sessions: Vec<Connection>,
    tables: BTreeMap<String, Published>,
    /// Ends the requests of all sessions.
    has_failed: Arc<AtomicBool>,
}

impl Snapshot {
    /// Empties the interrupted tables, and takes a snapshot if any table needs one.
    pub(crate) fn for_pending_tables(
        worker: &Worker,
        options: &Options,
        progress: &Progress,
        local: &mut Connection,
    ) -> Result<Option<Self>> {
        let pending = pending_tables(worker, local)?;
        if pending.is_empty() {
            return Ok(None);
        }
        worker.report(|status| status.is_copying = true);
        pending.iter().filter(|table| table.state != "i").try_for_each(|table| table.discard_rows(local, progress))?;
        let (mut sessions, has_failed) = (Vec::new(), Arc::new(AtomicBool::new(false)));
        for _ in 0..pending.len().min(PARALLEL_TABLES) {
            let mut session = source::connect(&options.source)?;
            let (is_stopped, has_failed) = (worker.stop_signal(), has_failed.clone());
            session.set_interrupt(move |silence| {
                is_stopped() || has_failed.load(Ordering::Relaxed) || silence > source::SILENCE_MAX
            })?;
            sessions.push(session);
        }
        let mut exporter = source::watched(connect_replication(&options.source)?, worker)?;
        let slot = format!("cairn_sync_{:016x}", rand::random::<u64>());
        let create = format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT");
        let [_, lsn, name] = sql::rows::<3>(&mut exporter, &create, &[])?.pop().unwrap_or_default();
        for session in &mut sessions {
            // DDL that waits for one session's lock would otherwise block the next session forever.
            session.execute("SET lock_timeout = '5s'")?;
            session.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")?;
            session.execute(&format!("SET TRANSACTION SNAPSHOT {}", quote_literal(&name)))?;
        }
        let tables = source::published_tables(&mut sessions[0], &worker.definition().publications)?;
        // Replayed DDL may yet rename a pending table.
        let names: Vec<String> = match options.replays_ddl {
            true => tables.keys().cloned().collect(),
            false => pending.into_iter().map(|table| table.name).filter(|name| tables.contains_key(name)).collect(),
        };
        if !names.is_empty() {
            let lock = format!("LOCK TABLE {} IN ACCESS SHARE MODE", sql::list(&names));
            sessions.iter_mut().try_for_each(|session| session.execute(&lock).map(drop))?;
            check_not_rewritten(&mut sessions[0])?;
        }
        let snapshot: Lsn = lsn.parse()?;
        let locked = if options.replays_ddl { source::current_lsn(&mut exporter)? } else { snapshot };
        Ok(Some(Self { goal: Goal { snapshot, locked }, sessions, tables, has_failed }))
    }
}

/// PostgreSQL shows a table as empty if it was rewritten after the snapshot. Cairn fails the read instead.
fn check_not_rewritten(session: &mut Connection) -> Result<()> {
    let query = "SELECT l.relation::regclass FROM pg_locks l LEFT JOIN pg_class c ON c.oid = l.relation
        WHERE l.pid = pg_backend_pid() AND l.relation >= 16384 AND (c.oid IS NULL
            OR c.relfilenode <> pg_relation_filenode(c.oid)
            OR c.oid IS DISTINCT FROM to_regclass(format('%s.%I', c.relnamespace::regnamespace, c.relname)))";
    if !sql::is_cairn(session)?
        && let Some(name) = sql::column(session, query, &[])?.pop()
    {
        return Err(Error::new(
            "40001",
            format!("table {name} was altered on the publisher while a snapshot was taken"),
        ));
    }
    Ok(())
}

/// Copies all tables that are not ready. The subscription's position must be that of the snapshot.
pub(crate) fn copy_pending_tables(
    worker: &Worker,
    snapshot: Snapshot,
    progress: &Progress,
    local: &mut Connection,
    dead_letters: Option<DeadLetters<'_>>,
) -> Result<()> {
    let Snapshot { sessions, tables, has_failed, .. } = snapshot;
    let (pending, next, failure) = (pending_tables(worker, local)?, AtomicUsize::new(0), OnceLock::new());
    let fail = |error: Error| {
        failure.get_or_init(|| error);
        has_failed.store(true, Ordering::Relaxed);
    };
    let copy_tables = |mut source: Connection| -> Result<()> {
        let mut local = connect_as_replica(worker)?;
        while let Some(table) = pending.get(next.fetch_add(1, Ordering::Relaxed)) {
            let published = tables.get(&table.name).ok_or_else(|| {
                Error::new("42704", format!("table {} is no longer published", table.name))
                    .with_hint("Run ALTER SUBSCRIPTION ... REFRESH PUBLICATION.")
            })?;
            let published = &without_generated(&mut local, &table.name, published)?;
            let mut rows = source.simple_query(&copy_out_statement(&table.name, published))?;
            if let Err(error) = table.load(worker, &mut rows, published, &mut local, progress, dead_letters) {
                let has_remedy = dead_letters.is_none() && is_about_row(&error) && error.diagnostic().hint.is_none();
                // Otherwise dropping `rows` would read the rest of the table.
                fail(if has_remedy { error.with_hint(dead_letter::advice(worker.definition())) } else { error });
                break;
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let (copy_tables, fail) = (&copy_tables, &fail);
        for session in sessions {
            scope.spawn(move || copy_tables(session).unwrap_or_else(fail));
        }
    });
    failure.into_inner().map_or(Ok(()), Err)?;
    worker.report(|status| (status.is_copying, status.error) = (false, None));
    Ok(())
}

/// Omits the published columns that the local table generates itself.
fn without_generated(local: &mut Connection, name: &str, published: &Published) -> Result<Published> {
    let query = "SELECT attname FROM pg_attribute WHERE attrelid = $1::text::regclass AND attgenerated <> ''";
    let generated: Vec<String> = sql::column(local, query, &[name])?.iter().map(|it| quote_identifier(it)).collect();
    let columns = published.columns.iter().filter(|column| !generated.contains(column)).cloned().collect();
    Ok(Published { columns, filter: published.filter.clone(), generated: published.generated.clone(), ..*published })
}

fn copy_out_statement(name: &str, published: &Published) -> String {
    let (columns, only) = (sql::list(&published.columns), if published.is_partitioned { "" } else { "ONLY " });
    // Without a query, the source needs less CPU, and its planner calls none of the table's functions as our user.
    let has_generated = published.columns.iter().any(|column| published.generated.contains(column));
    if published.filter.is_none() && !published.is_partitioned && !has_generated {
        if !columns.is_empty() {
            return format!("COPY {name} ({columns}) TO STDOUT");
        } else if !published.stores_columns {
            return format!("COPY {name} TO STDOUT");
        }
    }
    let filter = published.filter.as_ref().map(|filter| format!(" WHERE {filter}")).unwrap_or_default();
    format!("COPY (SELECT {columns} FROM {only}{name}{filter}) TO STDOUT")
}

impl PendingTable {
    /// Stores the table's state in the open transaction, and commits it.
    fn commit(&self, local: &mut Connection, progress: &Progress, state: &str, copied: u64) -> Result<()> {
        self.store_state(local, progress, state, copied)?;
        local.execute("COMMIT").map(drop)
    }

    fn store_state(&self, local: &mut Connection, progress: &Progress, state: &str, copied: u64) -> Result<()> {
        let update = "UPDATE pg_subscriber.relation SET state = $1, copied = $2,
            lsn = CASE WHEN $1 = 'r' THEN $3::text END WHERE id = $4 AND relid = $5";
        sql::column(local, update, &[state, &copied.to_string(), progress.position(), &self.subscription, &self.oid])?;
        progress.lock(local)
    }

    fn discard_rows(&self, local: &mut Connection, progress: &Progress) -> Result<()> {
        let Self { name, target, copied, .. } = self;
        local.execute(&format!("BEGIN; LOCK TABLE {target}"))?;
        let count = sql::value(local, &format!("SELECT count(*) FROM {target}"), &[])?;
        if self.state == "d" && count != "0" && count != *copied {
            return Err(Error::new("55000", format!("cannot restart the interrupted copy of table {name}"))
                .with_detail(format!("It has {count} rows, but the subscription has copied {copied}."))
                .with_hint("Save the rows that other sessions have written, and empty the table."));
        }
        match local.execute(&format!("SAVEPOINT s; TRUNCATE {target}")) {
            // A foreign key refers to the table.
            Err(error) if error.code() == "0A000" => {
                local.execute("ROLLBACK TO s")?;
                let some = format!("SELECT ctid FROM {target} LIMIT {DISCARDED_ROWS_MAX}");
                while local.execute(&format!("DELETE FROM {target} WHERE ctid IN ({some})"))? >= DISCARDED_ROWS_MAX {
                    self.commit(local, progress, "e", 0)?;
                    local.execute("BEGIN")?;
                }
            }
            truncated => truncated.map(drop)?,
        }
        self.commit(local, progress, "i", 0)
    }

    fn load(
        &self,
        worker: &Worker,
        rows: &mut Response<'_>,
        published: &Published,
        local: &mut Connection,
        progress: &Progress,
        dead_letters: Option<DeadLetters<'_>>,
    ) -> Result<()> {
        let statement = match published.columns.as_slice() {
            [] => format!("COPY {} FROM STDIN", self.name),
            columns => format!("COPY {} ({}) FROM STDIN", self.name, sql::list(columns)),
        };
        let is_empty = local.execute(&format!("SELECT FROM {} LIMIT 1", self.target))? == 0;
        let mut size = if is_empty { PIECE_BYTES_MIN } else { usize::MAX };
        let mut piece = Piece { rows, row: Bytes::new(), room: 0, end: None };
        let destination = Destination { statement: &statement, table: &self.name, dead_letters };
        if let Some(dead_letters) = dead_letters {
            dead_letters.forget_copy(local, &self.name)?;
        }
        let mut copied = piece.load(local, &destination, size)?;
        if piece.end.is_none() {
            let mut other = connect_as_replica(worker)?;
            while piece.end.is_none() {
                // At COMMIT, a deferred trigger could wait for the next piece, which waits for that COMMIT.
                local.execute("SET CONSTRAINTS ALL IMMEDIATE")?;
                self.store_state(local, progress, "d", copied)?;
                let commit = local.simple_query("COMMIT")?;
                size = size.saturating_mul(2).min(PIECE_BYTES_MAX);
                let loaded = piece.load(&mut other, &destination, size);
                copied += commit.count().and(loaded)?;
                std::mem::swap(local, &mut other);
                // A table that does not fit makes progress in each attempt, and would never be seen to fail.
                worker.report(|status| status.error.take_if(|error| !error.starts_with("out of memory")));
            }
        }
        piece.end.transpose()?;
        self.commit(local, progress, "r", copied)
    }
}

/// Where the rows of a table go.
struct Destination<'a> {
    statement: &'a str,
    table: &'a str,
    dead_letters: Option<DeadLetters<'a>>,
}

/// Reads whole rows of `COPY TO` until its room is used up.
struct Piece<'a, 'b> {
    rows: &'a mut Response<'b>,
    /// The unread part of the current row.
    row: Bytes,
    room: usize,
    /// How the source's COPY has ended.
    end: Option<Result<()>>,
}

impl Piece<'_, '_> {
    /// Begins a transaction and copies about `size` bytes in it. Returns the number of rows.
    fn load(&mut self, local: &mut Connection, destination: &Destination<'_>, size: usize) -> Result<u64> {
        local.execute("BEGIN")?;
        let Some(dead_letters) = destination.dead_letters else {
            self.room = size;
            return local.copy_in(destination.statement, self);
        };
        // Rows may have to be sent again, so they are buffered.
        let (mut left, mut copied) = (size, 0);
        while left > 0 && self.end.is_none() {
            let mut text = Vec::new();
            self.room = left.min(PIECE_BYTES_MAX);
            self.read_to_end(&mut text).map_err(|error| Error::new("58030", error.to_string()))?;
            left = left.saturating_sub(text.len());
            copied += dead_letters.copy(local, destination.statement, destination.table, &text)?;
        }
        Ok(copied)
    }
}

impl Read for Piece<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        loop {
            let length = self.row.len().min(buffer.len() - filled);
            self.row.copy_to_slice(&mut buffer[filled..filled + length]);
            filled += length;
            if filled == buffer.len() || self.room == 0 || self.end.is_some() {
                return Ok(filled);
            }
            let taken = self.rows.take_copy_data(&mut buffer[filled..]);
            (filled, self.room) = (filled + taken, self.room.saturating_sub(taken));
            match self.rows.next_event() {
                Ok(Some(Event::CopyData(row))) => (self.room, self.row) = (self.room.saturating_sub(row.len()), row),
                Ok(Some(_)) => {}
                end => self.end = Some(end.map(drop)),
            }
        }
    }
}
