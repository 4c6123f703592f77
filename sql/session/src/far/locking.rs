//! FOR UPDATE and its kin in a query that no cluster can run as it is: the rows are found here, and locked where they are.
//!
//! Under READ COMMITTED a row may change between the two. So the query is asked again, until all rows of its answer were locked before.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use cairn_sql_binder::tree::{Query, Statement};
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_binder::{LockQuery, NamedLock};
use cairn_sql_short::lock_named;
use cairn_sql_types::{Datum, SqlError};

use super::keyed::Key;
use crate::failure::{Failure, try_again};
use crate::prepared::Prepared;
use crate::session::Session;
use crate::stages::part;

/// How often rows are found anew while others change them.
pub(super) const TRIES: usize = 20;

/// 40001
pub(super) fn changed_each_time() -> SqlError {
    try_again("rows changed each time that they were found")
}

/// For each lock of a query, the keys that were tried: has it got the row?
struct Tried(Vec<BTreeMap<Vec<u8>, bool>>);

/// The key of the row that a lock is about. `None`: an outer join has found none.
fn key_in<'r>(lock: &NamedLock, row: &'r [Datum]) -> Option<&'r [Datum]> {
    Some(&row[lock.at..]).filter(|key| !key[0].is_null())
}

impl Tried {
    /// Are all rows locked that a row of the answer is made of? `None`: that is not known yet.
    fn has(&self, locks: &[NamedLock], row: &[Datum]) -> Result<Option<bool>, SqlError> {
        let mut all = Some(true);
        for (lock, tried) in locks.iter().zip(&self.0) {
            let Some(key) = key_in(lock, row) else { continue };
            match tried.get(&Key(&lock.table).bytes(key)?) {
                Some(true) => {}
                Some(false) => return Ok(Some(false)),
                None => all = None,
            }
        }
        Ok(all)
    }
}

impl Session {
    /// Does each statement of the running transaction see what others have committed?
    pub(super) fn sees_each_commit(&self) -> bool {
        let level = self.state.active_ref().map(|active| active.isolation);
        matches!(level, Some(IsolationLevel::ReadCommitted | IsolationLevel::ReadUncommitted))
    }

    /// A query that needs no other cluster any more: it has their rows, and has locked those that it has to.
    pub(crate) async fn with_far_rows(
        &mut self,
        prepared: Rc<Prepared>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Rc<Prepared>, Failure> {
        let Some(query) = prepared.query() else { return Ok(prepared) };
        let is_far = |lock: &NamedLock| !lock.table.clusters.is_empty();
        let Some(wanted) = query.lock_query().filter(|wanted| wanted.locks.iter().any(is_far)) else {
            return self.gather(prepared, params, deadline).await;
        };
        let rows = self.lock_wherever(query, &wanted, &prepared, params, deadline).await?;
        let query = Query::of_rows(query.columns.clone(), rows);
        Ok(self.left_here(part(&prepared, Statement::Query(Box::new(query)))?))
    }

    async fn lock_wherever(
        &mut self,
        query: &Query,
        wanted: &LockQuery,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let (skip, most) = self.window_of(query, wanted, params)?;
        let most = most.map_or(usize::MAX, |most| most.saturating_add(skip));
        let mut tried = Tried(vec![BTreeMap::new(); wanted.locks.len()]);
        for _ in 0..TRIES {
            let rows = self.rows_wherever(wanted.query.clone(), prepared, params, deadline).await?;
            let (mut answer, mut rest, mut is_sure) = (Vec::new(), &rows[..], true);
            // Where some may be skipped, no more are locked than are wanted.
            while answer.len() < most && !rest.is_empty() {
                let next;
                (next, rest) = rest.split_at(rest.len().min(most - answer.len()));
                let locks_now = self.try_locks(&wanted.locks, next, &mut tried, params, deadline).await?;
                is_sure &= !(locks_now && self.sees_each_commit());
                for row in next {
                    if tried.has(&wanted.locks, row)? == Some(true) {
                        answer.push(row[..wanted.visible].to_vec());
                    }
                }
            }
            if is_sure {
                return Ok(answer.split_off(skip.min(answer.len())));
            }
        }
        Err(changed_each_time().into())
    }

    /// Tries those locks for some rows of the answer that were not tried before. Answers whether there were any.
    async fn try_locks(
        &mut self,
        locks: &[NamedLock],
        rows: &[Vec<Datum>],
        tried: &mut Tried,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<bool, Failure> {
        let mut any = false;
        for (at, lock) in locks.iter().enumerate() {
            let mut new = BTreeMap::new();
            for row in rows {
                if let (Some(key), None) = (key_in(lock, row), tried.has(locks, row)?) {
                    new.insert(Key(&lock.table).bytes(key)?, key);
                }
            }
            new.retain(|bytes, _| !tried.0[at].contains_key(bytes));
            any |= !new.is_empty();
            let keys: Vec<&[Datum]> = new.values().copied().collect();
            let got: Vec<bool> = match lock.table.clusters.is_empty() {
                true => self.lock_here(lock, &keys, params, deadline).await?,
                false => {
                    let got = self.lock_by_key(&lock.table, &keys, (lock.strength, lock.wait), deadline).await?;
                    new.keys().map(|bytes| got.contains(bytes)).collect()
                }
            };
            tried.0[at].extend(new.into_keys().zip(got));
        }
        Ok(any)
    }

    async fn lock_here(
        &mut self,
        lock: &NamedLock,
        keys: &[&[Datum]],
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Vec<bool>, Failure> {
        let locks = [NamedLock { at: 0, ..lock.clone() }];
        let keys: Vec<Vec<Datum>> = keys.iter().map(|key| key.to_vec()).collect();
        // What was read counts, whatever has to be waited for.
        self.keep_progress();
        loop {
            match self.on_core(|exec, _| lock_named(&locks, &keys, exec), params) {
                Ok(got) => return Ok(got),
                Err(stop) => self.wait_out(stop, deadline).await?,
            }
            if !self.resume_statement()? {
                return Err(changed_each_time().into());
            }
        }
    }
}
