//! SQL cursors: DECLARE, FETCH, MOVE, CLOSE.
//!
//! A cursor reads the snapshot of its DECLARE, so it does not see later changes. A forward-only cursor pulls rows from
//! the suspended query on demand. `SCROLL` and `WITH HOLD` cursors are materialized at once, and spill to a file if
//! they are large.
//!
//! If neither SCROLL nor NO SCROLL is given and PostgreSQL could scan its plan backward, the fetched rows are buffered
//! up to a limit. A cursor for a table's changes never ends: a later FETCH may return more rows.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_analytics::Spool;
use cairn_sql_binder::tree::{Body, Distinct, FromItem, OutputColumn, Query, Statement, Target};
use cairn_sql_binder::utility::{FetchDirection, Utility};
use cairn_sql_catalog::Oid;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{LockMode, Wait};

use crate::changes::Changes;
use crate::client::{Client, Format, Formats};
use crate::command::locking_name;
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::query::Running;
use crate::rest::Held;
use crate::run::{Completed, Wish};
use crate::session::Session;

/// The maximum number of rows that FETCH collects before it sends them.
const ROWS_GATHERED: usize = 1024;

/// The maximum number of values that a cursor without SCROLL buffers for backward scans.
const REMEMBERED_MAX: usize = 20_000;

/// A declared cursor.
#[derive(Debug)]
pub(crate) struct Cursor {
    pub(crate) columns: Arc<[OutputColumn]>,
    /// The table that the cursor scans, for WHERE CURRENT OF. If set, each row has its `ctid` as an extra last column.
    rows_of: Option<Oid>,
    rows: Rows,
    /// The position: 0 before the first row, n on row n, and the row count plus 1 after the last row.
    at: usize,
    pub(crate) scroll: bool,
    pub(crate) hold: bool,
    /// Whether the running transaction declared it.
    pub(crate) fresh: bool,
    /// The number of savepoints at DECLARE. A rollback to one of them closes the cursor.
    pub(crate) depth: usize,
    pub(crate) binary: bool,
    /// Whether a FETCH has failed, which makes the cursor unusable.
    failed: bool,
    /// The statement that declared it.
    pub(crate) text: Rc<str>,
    pub(crate) declared: i64,
}

/// The source of a cursor's rows.
#[derive(Debug)]
enum Rows {
    /// Streamed from the query. `current` is the row that the cursor is on, if any.
    Coming {
        held: Held,
        current: Option<Vec<Datum>>,
    },
    /// Streamed from the query, with all earlier rows buffered.
    Remembered {
        held: Held,
        rows: Vec<Vec<Datum>>,
        ended: bool,
    },
    Kept(Spool),
    Changes(Changes),
}

/// The movement of a FETCH or MOVE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    /// Forward by this many rows.
    Forward(usize),
    /// Backward by this many rows.
    Backward(usize),
    /// To this row.
    To(usize),
}

/// The arguments of a DECLARE.
struct Declared<'a> {
    name: &'a str,
    query: &'a Query,
    rows_of: Option<Oid>,
    hold: bool,
    scroll: Option<bool>,
    binary: bool,
}

/// Returns whether PostgreSQL could scan the query's plan backward, as for a single table with or without a sort.
fn goes_back(query: &Query) -> bool {
    let Body::Select(select) = &query.body else { return matches!(query.body, Body::Values(_)) };
    let sets = |target: &Target| target.expr.returns_set();
    let from = match select.from.as_slice() {
        [] => true,
        [FromItem::Join { .. }] => false,
        [FromItem::Subquery { subquery, .. }] => goes_back(&subquery.query),
        [_] => true,
        _ => false,
    };
    from && query.locking.is_empty()
        && select.grouping.is_none()
        && select.windows.is_empty()
        && select.distinct == Distinct::No
        && !select.targets.iter().any(sets)
}

fn declared(prepared: &Prepared) -> Declared<'_> {
    let Some(Statement::Utility(utility)) = prepared.statement() else { unreachable!("called for DECLARE") };
    let Utility::Declare { name, query, rows_of, hold, scroll, binary } = &**utility else {
        unreachable!("called for DECLARE")
    };
    Declared { name, query, rows_of: *rows_of, hold: *hold, scroll: *scroll, binary: *binary }
}

impl Session {
    pub(crate) async fn declare(
        &mut self,
        prepared: &Rc<Prepared>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let Declared { name, hold, .. } = declared(prepared);
        self.check_new_cursor(name, hold)?;
        self.ensure_transaction(None)?;
        self.begin_statement()?;
        // Use the query as rebound after locking, because the catalog may have changed during the wait.
        let prepared = self.claim_wherever(prepared.clone(), deadline).await?;
        Box::pin(self.begin_to_look(&prepared, false, deadline)).await?;
        let Declared { name, query, rows_of, hold, scroll, binary } = declared(&prepared);
        if !query.locking.is_empty() {
            self.check_writes(locking_name(query), prepared.tables())?;
        }
        let running = self.start_inner_query(query, &prepared, params, deadline).await?;
        let rows = if hold || scroll == Some(true) {
            Rows::Kept(self.keep_all(running, deadline).await?)
        } else {
            let more = Some(self.keep_running(running));
            let held = Held { more, ..Held::default() };
            match scroll.is_none() && goes_back(query) {
                true => Rows::Remembered { held, rows: Vec::new(), ended: false },
                false => Rows::Coming { held, current: None },
            }
        };
        let scroll = scroll.unwrap_or_else(|| goes_back(query));
        let columns = query.columns[..query.columns.len() - usize::from(rows_of.is_some())].into();
        let cursor = Cursor { rows_of, scroll, hold, binary, ..self.new_cursor(&prepared, columns, rows) };
        self.cursors.insert(name.to_owned(), cursor);
        Ok(())
    }

    /// Executes DECLARE ... FOR CHANGES OF.
    pub(crate) async fn declare_changes(
        &mut self,
        name: &str,
        mut prepared: Rc<Prepared>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        self.check_new_cursor(name, false)?;
        self.begin_statement()?;
        // The lock keeps the table in its spaces. Rebind after a wait, because the name may then mean another table.
        let table = loop {
            prepared = self.current(prepared).await?;
            let Some(Statement::Utility(utility)) = prepared.statement() else { unreachable!("called for DECLARE") };
            let Utility::DeclareChanges { table, .. } = **utility else { unreachable!("called for DECLARE") };
            self.lock_table_as(table, LockMode::KeyShare, Wait::Wait, deadline, Self::restart_statement).await?;
            if self.is_current(&prepared) {
                break self.catalog().table(table).cloned();
            }
        };
        let table =
            table.ok_or_else(|| SqlError::internal("table of a bound statement is missing from the catalog"))?;
        if !table.clusters.is_empty() {
            return Err(SqlError::unsupported("CURSOR FOR CHANGES OF a table in another tier").into());
        }
        let changes = self.changes_of(&table);
        let cursor = self.new_cursor(&prepared, changes.columns(), Rows::Changes(changes));
        self.cursors.insert(name.to_owned(), cursor);
        Ok(())
    }

    /// Fails with 25P01 outside a transaction block unless `hold` is set, and with 42P03 for a duplicate name.
    fn check_new_cursor(&self, name: &str, hold: bool) -> Result<(), SqlError> {
        if !hold && !self.in_block() {
            let message = "DECLARE CURSOR can only be used in transaction blocks";
            return Err(SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
        }
        if self.cursors.contains_key(name) || self.portals.has(name) {
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists")));
        }
        Ok(())
    }

    /// Creates a forward-only cursor that ends with the running transaction.
    fn new_cursor(&self, prepared: &Prepared, columns: Arc<[OutputColumn]>, rows: Rows) -> Cursor {
        Cursor {
            columns,
            rows_of: None,
            rows,
            at: 0,
            failed: false,
            scroll: false,
            hold: false,
            fresh: true,
            depth: self.state.active_ref().map_or(0, |active| active.savepoints.len()),
            binary: false,
            text: self.source_of(prepared),
            declared: self.settings.decoded().eval.statement_start,
        }
    }

    /// Materializes all rows of a query, spilling to a file if necessary.
    async fn keep_all(&mut self, mut running: Running, deadline: Option<Instant>) -> Result<Spool, Failure> {
        let mut spool = self.core.analytics.spool();
        while let Some(rows) = self.interruptible(deadline, running.rows.next()).await? {
            let rows = rows?;
            let push = self.core.analytics.compute(move || {
                spool.push(rows)?;
                Ok::<_, SqlError>(spool)
            });
            spool = self.interruptible(deadline, push).await???;
        }
        self.absorb(&running.reads);
        Ok(spool)
    }

    pub(crate) async fn fetch(
        &mut self,
        name: &str,
        direction: FetchDirection,
        is_move: bool,
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        // Remove the cursor from the map, so that the session can be borrowed during the fetch.
        let mut cursor = self.cursors.remove(name).ok_or_else(|| no_cursor(name))?;
        let fetched = match cursor.failed {
            true => {
                let message = format!("portal \"{name}\" cannot be run");
                Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).into())
            }
            false => self.fetch_from(&mut cursor, direction, is_move, wish, client).await,
        };
        cursor.failed |= fetched.is_err();
        self.cursors.insert(name.to_owned(), cursor);
        let words = if is_move { "MOVE" } else { "FETCH" };
        Ok(Completed::rows(words, fetched?))
    }

    async fn fetch_from(
        &mut self,
        cursor: &mut Cursor,
        direction: FetchDirection,
        is_move: bool,
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Result<u64, Failure> {
        let deadline = self.deadline();
        if matches!(direction, FetchDirection::Absolute(row) if row < 0) {
            self.remember_all(cursor, deadline).await?;
        }
        let step = cursor.step(direction)?;
        let columns = cursor.columns.clone();
        // With the extended protocol, the formats of Bind override BINARY.
        let binary = Formats::All(Format::Binary);
        let wish = if cursor.binary && wish.describe { Wish { formats: &binary, ..wish } } else { wish };
        if wish.describe && !is_move {
            client.row_description(&columns, wish.formats);
        }
        let wish = Wish { describe: false, ..wish };
        let (mut count, mut gathered) = (0, Vec::new());
        let mut walk = cursor.walk(step);
        while let Some(mut row) = self.next_of(cursor, &mut walk, deadline).await? {
            count += 1;
            if is_move {
                continue;
            }
            row.truncate(columns.len());
            gathered.push(row);
            if gathered.len() >= ROWS_GATHERED {
                self.answer(&columns, &gathered, wish, client)?;
                gathered.clear();
                self.relieve(deadline, client).await?;
                self.breathe(deadline).await?;
            }
        }
        self.answer(&columns, &gathered, wish, client)?;
        self.relieve(deadline, client).await?;
        Ok(count)
    }

    /// Returns the next row of a FETCH.
    async fn next_of(
        &mut self,
        cursor: &mut Cursor,
        walk: &mut Walk,
        deadline: Option<Instant>,
    ) -> Result<Option<Vec<Datum>>, Failure> {
        match &mut cursor.rows {
            Rows::Kept(spool) => {
                let Some(row) = walk.next_kept(&mut cursor.at, spool.len()) else { return Ok(None) };
                if let Some(mut rows) = spool.recent(row - 1, 1) {
                    return Ok(rows.pop());
                }
                let mut spool_away = std::mem::replace(spool, self.core.analytics.spool());
                let read = self.core.analytics.compute(move || (spool_away.get(row - 1, 1), spool_away));
                // This wait is not interruptible, because the task owns the spool.
                let (found, back) = read.await?;
                *spool = back;
                Ok(found?.and_then(|mut rows| rows.pop()))
            }
            Rows::Remembered { held, rows, ended } => {
                let wanted = walk.wants(cursor.at);
                while rows.len() < wanted && !*ended {
                    match self.next_row(held, deadline).await? {
                        Some(row) => rows.push(row),
                        None => *ended = true,
                    }
                }
                let found = walk.next_kept(&mut cursor.at, rows.len());
                let row = found.and_then(|row| rows.get(row - 1).cloned());
                if rows.len() * cursor.columns.len().max(1) > REMEMBERED_MAX && found == Some(rows.len()) && !*ended {
                    cursor.rows = Rows::Coming { held: std::mem::take(held), current: row.clone() };
                    cursor.scroll = false;
                }
                Ok(row)
            }
            Rows::Changes(changes) => {
                while let Coming::Next { wanted } = walk.next_coming(cursor.at) {
                    let Some(key) = self.next_change(changes, deadline).await? else { break };
                    cursor.at += 1;
                    if wanted {
                        return Ok(Some(key));
                    }
                }
                Ok(None)
            }
            Rows::Coming { held, current } => loop {
                match walk.next_coming(cursor.at) {
                    Coming::Nothing => return Ok(None),
                    Coming::Current => return Ok(current.clone()),
                    Coming::Next { wanted } => match self.next_row(held, deadline).await? {
                        Some(row) => {
                            cursor.at += 1;
                            *current = Some(row.clone());
                            if wanted {
                                return Ok(Some(row));
                            }
                        }
                        None => {
                            // Move past the last row, but only once.
                            cursor.at += usize::from(current.take().is_some() || cursor.at == 0);
                            walk.end();
                            return Ok(None);
                        }
                    },
                }
            },
        }
    }

    /// Buffers all remaining rows, so that a position can be counted from the end.
    async fn remember_all(&mut self, cursor: &mut Cursor, deadline: Option<Instant>) -> Result<(), Failure> {
        let Rows::Remembered { held, rows, ended } = &mut cursor.rows else { return Ok(()) };
        while !*ended {
            match self.next_row(held, deadline).await? {
                Some(row) => rows.push(row),
                None => *ended = true,
            }
            if rows.len() * cursor.columns.len().max(1) > REMEMBERED_MAX {
                return Err(forward_only().into());
            }
        }
        Ok(())
    }

    pub(crate) fn close_cursor(&mut self, name: Option<&str>) -> Result<Completed, Failure> {
        match name {
            Some(name) => {
                self.cursors.remove(name).ok_or_else(|| no_cursor(name))?;
                Ok(Completed::tag("CLOSE CURSOR"))
            }
            None => {
                self.cursors.clear();
                Ok(Completed::tag("CLOSE CURSOR ALL"))
            }
        }
    }
}

/// A FETCH in progress.
#[derive(Debug)]
struct Walk {
    step: Step,
    /// The number of rows left to move.
    left: usize,
}

/// The next action of a FETCH on a streamed result.
#[derive(PartialEq, Eq, Debug)]
enum Coming {
    Nothing,
    /// Return the current row.
    Current,
    /// Read the next row, and return it if `wanted`.
    Next {
        wanted: bool,
    },
}

impl Walk {
    /// Advances over `len` materialized rows. Returns the 1-based number of the next row to return.
    fn next_kept(&mut self, at: &mut usize, len: usize) -> Option<usize> {
        if self.left == 0 {
            return None;
        }
        match self.step {
            Step::Forward(_) => {
                *at = (*at + 1).min(len + 1);
                self.left = if *at > len { 0 } else { self.left - 1 };
            }
            Step::Backward(_) => {
                *at = at.saturating_sub(1);
                self.left = if *at == 0 { 0 } else { self.left - 1 };
            }
            Step::To(row) => {
                *at = row.min(len + 1);
                self.left = 0;
            }
        }
        (1..=len).contains(at).then_some(*at)
    }

    /// Returns how many rows must be buffered for the next move from row `at`.
    fn wants(&self, at: usize) -> usize {
        match self.step {
            _ if self.left == 0 => 0,
            Step::Forward(_) => at + 1,
            Step::Backward(_) => 0,
            Step::To(row) => row,
        }
    }

    /// Returns the next action for a streaming cursor on row `at`.
    fn next_coming(&mut self, at: usize) -> Coming {
        if self.left == 0 {
            return Coming::Nothing;
        }
        match self.step {
            Step::Forward(_) | Step::Backward(_) => {
                self.left -= 1;
                Coming::Next { wanted: true }
            }
            Step::To(row) if row <= at => {
                self.left = 0;
                Coming::Current
            }
            Step::To(row) => {
                let wanted = row == at + 1;
                self.left = usize::from(!wanted);
                Coming::Next { wanted }
            }
        }
    }

    fn end(&mut self) {
        self.left = 0;
    }
}

impl Cursor {
    /// Returns the cursor's name, table and current `ctid`, for `WHERE CURRENT OF`.
    pub(crate) fn place(&self, name: &str) -> Vec<Datum> {
        let row = match (&self.rows, self.at.checked_sub(1)) {
            (_, None) | (Rows::Changes(_), _) => None,
            (Rows::Coming { current, .. }, _) => current.clone(),
            (Rows::Remembered { rows, .. }, Some(at)) => rows.get(at).cloned(),
            (Rows::Kept(spool), Some(at)) => spool.recent(at, 1).and_then(|mut rows| rows.pop()),
        };
        let address = row.filter(|_| self.rows_of.is_some()).and_then(|mut row| row.pop()).unwrap_or(Datum::Null);
        vec![Datum::text(name), self.rows_of.map_or(Datum::Null, |table| Datum::Oid(table.0)), address]
    }

    fn walk(&self, step: Step) -> Walk {
        let left = match step {
            Step::Forward(count) | Step::Backward(count) => count,
            Step::To(_) => 1,
        };
        Walk { step, left }
    }

    /// Translates a FETCH direction into a movement. Fails for a backward scan of a forward-only cursor.
    fn step(&self, direction: FetchDirection) -> Result<Step, SqlError> {
        let backward = match direction {
            FetchDirection::Forward(count) | FetchDirection::Relative(count) => count < 0,
            FetchDirection::Absolute(row) => row < 0 || (row as usize) < self.at,
            FetchDirection::All => false,
            FetchDirection::BackwardAll => true,
        };
        if backward && !self.scroll {
            return Err(forward_only());
        }
        let count = |count: i64| usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
        let to = |row: i64| Step::To(usize::try_from(row.max(0)).unwrap_or(usize::MAX));
        let len = match &self.rows {
            Rows::Kept(spool) => spool.len(),
            Rows::Remembered { rows, .. } => rows.len(),
            Rows::Coming { .. } | Rows::Changes(_) => 0,
        };
        Ok(match direction {
            FetchDirection::All => Step::Forward(usize::MAX),
            FetchDirection::BackwardAll => Step::Backward(usize::MAX),
            FetchDirection::Forward(0) => to(self.at as i64),
            FetchDirection::Forward(rows) if rows > 0 => Step::Forward(count(rows)),
            FetchDirection::Forward(rows) => Step::Backward(count(rows)),
            FetchDirection::Relative(offset) => to((self.at as i64).saturating_add(offset)),
            FetchDirection::Absolute(row) if row >= 0 => to(row),
            FetchDirection::Absolute(row) => to((len as i64 + 1).saturating_add(row)),
        })
    }
}

fn forward_only() -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward")
        .hint("Declare it with SCROLL option to enable backward scan.")
}

fn no_cursor(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}

impl Session {
    /// Closes the cursors that end with the transaction. Those WITH HOLD survive unless their own transaction aborted.
    pub(crate) fn close_transaction_cursors(&mut self, committed: bool) {
        self.cursors.retain(|_, cursor| cursor.hold && (committed || !cursor.fresh));
        self.cursors.values_mut().for_each(|cursor| cursor.fresh = false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the row numbers that a cursor over `len` materialized rows yields, and its final position.
    fn fetched(at: usize, len: usize, step: Step) -> (Vec<usize>, usize) {
        let left = if let Step::Forward(count) | Step::Backward(count) = step { count } else { 1 };
        let (mut walk, mut at) = (Walk { step, left }, at);
        let rows = std::iter::from_fn(|| walk.next_kept(&mut at, len)).collect();
        (rows, at)
    }

    #[test]
    fn walks_both_ways_like_postgresql() {
        assert_eq!(fetched(0, 3, Step::Forward(2)), (vec![1, 2], 2));
        assert_eq!(fetched(2, 3, Step::Backward(1)), (vec![1], 1));
        assert_eq!(fetched(1, 3, Step::Forward(usize::MAX)), (vec![2, 3], 4));
        assert_eq!(fetched(4, 3, Step::Forward(1)), (vec![], 4));
        assert_eq!(fetched(4, 3, Step::Backward(1)), (vec![3], 3));
        assert_eq!(fetched(2, 3, Step::Backward(5)), (vec![1], 0));
        assert_eq!(fetched(2, 3, Step::To(3)), (vec![3], 3));
        assert_eq!(fetched(2, 3, Step::To(0)), (vec![], 0));
        assert_eq!(fetched(2, 3, Step::To(9)), (vec![], 4));
    }

    #[test]
    fn rows_to_come_are_passed_or_returned() {
        let mut walk = Walk { step: Step::To(3), left: 1 };
        assert_eq!(walk.next_coming(1), Coming::Next { wanted: false });
        assert_eq!(walk.next_coming(2), Coming::Next { wanted: true });
        assert_eq!(walk.next_coming(3), Coming::Nothing);
        assert_eq!(Walk { step: Step::To(2), left: 1 }.next_coming(2), Coming::Current);
        assert_eq!(Walk { step: Step::Forward(1), left: 1 }.next_coming(2), Coming::Next { wanted: true });
    }
}
