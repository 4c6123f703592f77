//! Catalog support for time travel: catalogs of the past, and the deferred removal of dropped tables' spaces.
//!
//! While history is on, DDL *retires* a space instead of dropping it: it writes a row to the counters space. The space
//! is dropped once that row is visible at the garbage collection watermark, when no snapshot can reach it any more.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Bound;

use cairn_base::{SpaceId, Timestamp};
use cairn_txn::{Access, Direction, EngineError, History, Isolation, KeyRange, Shard, Txn, TxnError};

use crate::error::CatalogError;
use crate::load::load_from;
use crate::past_privileges::use_current_privileges;
use crate::shared::{CatalogLocation, FIRST_DATABASE};
use crate::snapshot::Catalog;
use crate::spaces::{COUNTERS, Kind, OBJECTS, SYSTEM_ENGINE, object_key};
use crate::temporary;

/// The key prefix of a retired space, which its big-endian id follows.
const RETIRED: &[u8] = b"retired.";
/// The first key after all retired spaces.
const RETIRED_END: &[u8] = b"retired/";
/// The number of retired spaces that one call of [`drop_expired_spaces`] examines.
const EXAMINED_MAX: usize = 512;

fn retired_key(space: SpaceId) -> Vec<u8> {
    [RETIRED, &space.0.to_be_bytes()].concat()
}

/// Drops a space at commit, or retires it if a snapshot in the past may need it.
pub fn drop_or_retire(shard: &Shard, txn: &mut Txn, space: SpaceId) -> Result<(), TxnError> {
    if !History::is_on(shard) || txn.created(space) || space.number() >= temporary::FIRST_SPACE {
        return shard.drop_space(txn, space);
    }
    match shard.put_covered(txn, COUNTERS, &retired_key(space), &[]) {
        // Dropping a table must free memory when there is none. The refusal discards the history.
        Err(TxnError::EngineFull { .. }) => shard.drop_space(txn, space),
        retired => retired.inspect(|()| History::count_space(shard, space)),
    }
}

/// Examines some retired spaces, starting at `next`, and drops those that have left the history. Advances `next`, and
/// returns whether it has committed. Only the leader may call it.
pub fn drop_expired_spaces(shard: &mut Shard, next: &mut SpaceId) -> Result<bool, TxnError> {
    let expired = match expired_spaces(shard, next) {
        Err(EngineError::NoSuchSpace(_)) => Vec::new(),
        expired => expired?,
    };
    if expired.is_empty() {
        return Ok(false);
    }
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
    shard.begin_statement(&mut txn)?;
    for space in expired {
        shard.drop_space(&mut txn, space)?;
        shard.delete_covered(&mut txn, COUNTERS, &retired_key(space))?;
    }
    shard.commit(txn).map(|_| true)
}

fn expired_spaces(shard: &Shard, next: &mut SpaceId) -> Result<Vec<SpaceId>, EngineError> {
    let Some(engine) = shard.engines().get(SYSTEM_ENGINE) else { return Ok(Vec::new()) };
    let (start, watermark) = (retired_key(std::mem::replace(next, SpaceId(0))), shard.watermark());
    let range = KeyRange { start: Bound::Included(start.as_slice()), end: Bound::Excluded(RETIRED_END) };
    let mut cursor = engine.scan(COUNTERS, range, Timestamp::MAX, Direction::Forward)?;
    let (mut expired, mut examined) = (Vec::new(), 0);
    while let Some(entry) = cursor.next()? {
        let Some(space) = entry.key.last_chunk().map(|id| SpaceId(u32::from_be_bytes(*id))) else { continue };
        if examined == EXAMINED_MAX {
            *next = space;
            break;
        }
        examined += 1;
        if engine.get(COUNTERS, entry.key, watermark, &mut Vec::new())? {
            expired.push(space);
        }
    }
    Ok(expired)
}

/// Hashes a database's definitions as the transaction sees them. Returns `None` if it does not see the database.
pub fn fingerprint(shard: &Shard, txn: &Txn, home: CatalogLocation) -> Result<Option<u64>, CatalogError> {
    // A template's definitions may be stored before the new database commits.
    let key = object_key(Kind::Database, home.database);
    if home.database != FIRST_DATABASE && !shard.get(txn, OBJECTS, &key, &mut Vec::new())? {
        return Ok(None);
    }
    let mut hasher = DefaultHasher::new();
    let mut cursor = shard.scan(txn, home.objects, KeyRange::ALL, Direction::Forward)?;
    while let Some(entry) = cursor.next()? {
        (entry.key, entry.value).hash(&mut hasher);
    }
    Ok(Some(hasher.finish()))
}

/// Loads the catalog that a transaction in the past sees, with the privileges and policies of the `current` one.
pub fn load_past(shard: &Shard, txn: &Txn, current: &Catalog) -> Result<Catalog, CatalogError> {
    let mut past = load_from(shard, txn, current.home)?;
    use_current_privileges(&mut past, current);
    let is_current = past.routines().all(|routine| current.routine(routine.oid()).is_none_or(|now| now == routine));
    let secured: Vec<_> = past.all_acls().filter(|acl| acl.row_security.enabled).cloned().collect();
    for mut acl in secured {
        acl.row_security.past_routines_are_current = Some(is_current);
        past.acls.load(acl);
    }
    past.renew_version();
    Ok(past)
}
