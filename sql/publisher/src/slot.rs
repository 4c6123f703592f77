//! Creating and dropping slots.
//!
//! ```text
//!   capture starts | earlier writers end | earlier prepared transactions end | snapshot = the slot's start | stored
//! ```

use std::rc::Rc;

use cairn_sql_catalog::replication_slot::{Plugin, Point, SlotData};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::slots::{self, AcquiredSlot};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::change_log::ChangeCapture;
use cairn_txn::{Parts, Timestamp};

use crate::collector;
use crate::reader::{self, POLL_INTERVAL};

const NAME_BYTES_MAX: usize = 63;

/// A slot that is being created. Dropping this value before [`Self::finish`] drops the slot.
pub(crate) struct NewSlot {
    core: Rc<Core>,
    slot: AcquiredSlot,
    is_finished: bool,
}

impl NewSlot {
    /// Starts capturing for a slot. Returns once every later commit is captured completely.
    pub(crate) async fn begin(backend: &Backend, name: &str, plugin: &str) -> Result<Self, SqlError> {
        let core = &backend.core;
        check_leader(core)?;
        check_name(name)?;
        let plugin =
            [Plugin::Pgoutput, Plugin::TestDecoding].into_iter().find(|own| own.name() == plugin).ok_or_else(|| {
                SqlError::unsupported(format!("output plugin \"{plugin}\"")).hint("Use pgoutput or test_decoding.")
            })?;
        if backend
            .state
            .active_ref()
            .is_some_and(|active| active.txn.has_writes() || ChangeCapture::is_writer(&active.txn))
        {
            let message = "cannot create logical replication slot in transaction that has performed writes";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        let (name, database) = (name.to_owned(), backend.database.oid.0);
        let data = SlotData { name, database, plugin, restart: Point::default(), confirmed: 0, invalidated: None };
        let new = Self { core: core.clone(), slot: slots::add(core, data, backend.process)?, is_finished: false };
        let writers = core.with_shard(|shard| ChangeCapture::of(shard).barrier());
        while !writers.is_passed() {
            core.sleep(POLL_INTERVAL).await;
        }
        for prepared in core.with_shard(|shard| Parts::undecided_txns(shard)) {
            while core.with_shard(|shard| Parts::is_undecided(shard, prepared)) {
                core.sleep(POLL_INTERVAL).await;
            }
        }
        slots::sources::check_scope(&backend.database.catalog(), Some(plugin.scope()))?;
        // Even a read-only snapshot must see the commits that were not captured.
        slots::wait_until_applied(core).await.map(|()| new)
    }

    /// Makes the slot start after a snapshot that was taken since [`Self::begin`], or after the newest commit. Returns
    /// that position.
    pub(crate) async fn finish(mut self, snapshot: Option<Timestamp>, is_temporary: bool) -> Result<u64, SqlError> {
        let core = &self.core;
        collector::collect_changes(core).await?;
        let at = snapshot.unwrap_or_else(|| core.with_shard(|shard| Parts::clock(shard).now()));
        collector::collect_through(core, at).await?;
        reader::wait_until_complete(core, at).await?;
        let start = reader::skip(core, core.slots().with(&self.slot, |slot| slot.data.restart)?, at, u64::MAX).await?;
        core.slots().confirm(&self.slot, start, start.lsn)?;
        core.slots().with(&self.slot, |slot| {
            (slot.session, slot.snapshot) = (slot.session.filter(|_| is_temporary), snapshot)
        })?;
        core.wait_until_durable(slots::save(core)?).await?;
        self.is_finished = true;
        Ok(start.lsn)
    }
}

impl Drop for NewSlot {
    fn drop(&mut self) {
        self.core.slots().retain(|slot| self.is_finished || slot.data.name != self.slot.name);
    }
}

pub(crate) fn check_leader(core: &Core) -> Result<(), SqlError> {
    match core.site().can_write() {
        true => Ok(()),
        false => Err(core.read_only_error("use logical decoding", SqlState::FEATURE_NOT_SUPPORTED)),
    }
}

pub(crate) fn refuse_two_phase(is_requested: bool) -> Result<(), SqlError> {
    match is_requested {
        true => Err(SqlError::unsupported("decoding with two_phase")
            .hint("Without it, a prepared transaction is sent when it commits.")),
        false => Ok(()),
    }
}

fn check_name(name: &str) -> Result<(), SqlError> {
    let error = |state, problem: &str| SqlError::new(state, format!("replication slot name \"{name}\" {problem}"));
    if name.is_empty() {
        Err(error(SqlState::INVALID_NAME, "is too short"))
    } else if name.len() > NAME_BYTES_MAX {
        Err(error(SqlState::NAME_TOO_LONG, "is too long"))
    } else if !name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_')) {
        Err(error(SqlState::INVALID_NAME, "contains invalid character")
            .hint("Replication slot names may only contain lower case letters, numbers, and the underscore character."))
    } else {
        Ok(())
    }
}

pub(crate) fn acquire(core: &Core, process: i32, name: &str) -> Result<AcquiredSlot, SqlError> {
    check_leader(core)?;
    core.slots().acquire(name, process)
}

/// Drops a slot. If `waits` is set, first waits until no other session uses it.
pub(crate) async fn drop_slot(core: &Core, process: i32, name: &str, waits: bool) -> Result<(), SqlError> {
    while let Err(error) = acquire(core, process, name) {
        if !waits || error.state() != SqlState::OBJECT_IN_USE {
            return Err(error);
        }
        core.sleep(POLL_INTERVAL).await;
    }
    core.slots().retain(|slot| slot.data.name != name);
    core.wait_until_durable(slots::save(core)?).await
}
