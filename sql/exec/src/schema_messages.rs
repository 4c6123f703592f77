//! The logical messages by which a publication with `ddl = true` sends statements and sequence positions.
//!
//! A reservation is sent just before it is stored, so it precedes every row that uses one of its values. A
//! sequence that a transaction creates or alters is also sent when that transaction commits, because a subscriber
//! cannot know it earlier. Other sessions can reserve values between such a message and its commit, so it names the
//! positions that a subscriber must keep.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_catalog::change_log::emit_message;
use cairn_sql_catalog::schema::{Relation, Sequence};
use cairn_sql_catalog::sequence::Position;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::SqlError;
use cairn_sql_types::functions::quote_ident;
use cairn_txn::{Access, Isolation, Shard, TxnError};
use serde_json::json;

use crate::backend::Backend;
use crate::core::Core;
use crate::failure::txn_error;

const STATEMENT_PREFIX: &str = "cairn.ddl";
const SEQUENCE_PREFIX: &str = "cairn.sequence";

/// The setting of a [`Replay`] with the start of the publisher's transaction, on which constants such as `'now'` depend.
#[doc(hidden)]
pub const REPLAYED_START_SETTING: &str = "cairn_replay.transaction_start";

/// A statement for a subscriber to run.
#[derive(Default)]
pub struct Replay {
    /// The text.
    pub sql: String,
    /// The role to run it as, instead of the subscription's owner.
    pub role: Option<String>,
    /// The settings that its meaning depends on.
    pub settings: BTreeMap<String, String>,
}

impl Replay {
    /// Adds the statement to the transaction's changes, all of which must belong to `database`.
    pub fn send(&self, backend: &mut Backend, database: Oid) -> Result<(), SqlError> {
        let content = json!({ "sql": self.sql, "role": self.role, "settings": self.settings });
        send(backend, database, STATEMENT_PREFIX, &content.to_string())
    }
}

/// Returns whether the database has a publication with `ddl = true`.
pub fn publishes_ddl(catalog: &Catalog) -> bool {
    catalog.publications().iter().any(|publication| publication.ddl)
}

/// Returns whether a schema exists only in this database, like the temporary ones and `pg_subscriber`.
pub fn is_local_schema(catalog: &Catalog, schema: Oid) -> bool {
    let is_reserved = catalog.schema_by_oid(schema).is_some_and(|schema| schema.name.starts_with("pg_"));
    schema.is_temporary_schema() || (is_reserved && schema != Oid::PG_CATALOG)
}

/// Moves a subscriber's position into the bounds that a statement is about to give a sequence. The exact position is
/// stored and sent first, so that the unused rest of a reservation does not exhaust the subscriber's sequence.
pub fn send_new_bounds(
    backend: &mut Backend,
    catalog: &Catalog,
    old: &Sequence,
    new: &Sequence,
) -> Result<(), SqlError> {
    send_position(backend, catalog, old, Some(new))?;
    let mut counters = backend.core.sequences.borrow_mut();
    let position = counters.position(old);
    counters.set(old.place, position);
    Ok(())
}

/// Sends a sequence's exact position, and ends its reservation so that the next value is sent too. A subscriber that
/// is further ahead keeps its own position, up to the bound of `keep_within`.
fn send_position(
    backend: &mut Backend,
    catalog: &Catalog,
    sequence: &Sequence,
    keep_within: Option<&Sequence>,
) -> Result<(), SqlError> {
    crate::lease::sequence_ranges::revoke(&backend.core, sequence.place);
    backend.core.sequences.borrow_mut().reserve_anew(sequence.place);
    let (database, position) = (backend.database.oid, backend.core.sequences.borrow().position(sequence));
    let keep = keep_within.map(|bounds| match sequence.increment > 0 {
        true => [position.last.max(bounds.min), bounds.max],
        false => [bounds.min, position.last.min(bounds.max)],
    });
    position_text(catalog, sequence, position, keep)
        .map_or(Ok(()), |text| send(backend, database, SEQUENCE_PREFIX, &text))
}

/// Sends the sequences that the committing transaction has created or altered.
#[cold]
pub(crate) fn send_changed_sequences(backend: &mut Backend) -> Result<(), SqlError> {
    let (before, after) = (backend.database.catalog(), backend.catalog());
    if !publishes_ddl(&after) {
        return Ok(());
    }
    let mut changed =
        sequences(&after).filter(|new| !before.sequence(new.oid).is_some_and(|old| Arc::ptr_eq(old, new)));
    changed.try_for_each(|new| {
        let continues = before.sequence(new.oid).is_some_and(|old| old.place == new.place);
        send_position(backend, &after, new, continues.then_some(&**new))
    })
}

/// Sends the positions that are about to be stored. The changes of one transaction belong to one database.
#[inline(never)]
pub(crate) fn send_reservations(
    core: &Core,
    unsaved: &[(Oid, cairn_sql_catalog::sequence::Position)],
) -> Result<(), TxnError> {
    for database in core.databases.borrow().values() {
        let catalog = database.catalog();
        if !publishes_ddl(&catalog) {
            continue;
        }
        let text = |(counter, position): (Oid, Position)| {
            // A counter has the OID of its sequence until that is restarted.
            let mut candidates = catalog.sequence(counter).into_iter().chain(sequences(&catalog));
            position_text(&catalog, candidates.find(|sequence| sequence.place == counter)?, position, None)
        };
        let texts: Vec<String> = unsaved.iter().copied().filter_map(text).collect();
        core.with_shard(|shard| commit_positions(shard, database.oid, &texts))?;
    }
    Ok(())
}

fn commit_positions(shard: &mut Shard, database: Oid, texts: &[String]) -> Result<(), TxnError> {
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
    shard.begin_statement(&mut txn)?;
    for text in texts {
        emit_message(shard, &mut txn, database, "", SEQUENCE_PREFIX, text.as_bytes())?;
    }
    shard.commit(txn).map(drop)
}

fn sequences(catalog: &Catalog) -> impl Iterator<Item = &Arc<Sequence>> {
    catalog.relations().filter_map(|relation| match relation {
        Relation::Sequence(sequence) => Some(sequence),
        _ => None,
    })
}

fn position_text(catalog: &Catalog, sequence: &Sequence, position: Position, keep: Option<[i64; 2]>) -> Option<String> {
    let schema = catalog.schema_by_oid(sequence.schema).filter(|_| !is_local_schema(catalog, sequence.schema))?;
    let name = format!("{}.{}", quote_ident(&schema.name), quote_ident(&sequence.name));
    // An open transaction may have widened the bounds, which the subscriber does not know yet.
    let last = position.last.clamp(sequence.min, sequence.max);
    let mut content = json!({ "name": name, "last": last, "called": position.called });
    if let Some(keep) = keep {
        content["keep"] = json!(keep);
    }
    Some(content.to_string())
}

fn send(backend: &mut Backend, database: Oid, prefix: &str, content: &str) -> Result<(), SqlError> {
    let origin = backend.settings.get("cairn.replication_origin")?;
    backend
        .with_txn(|shard, txn| emit_message(shard, txn, database, &origin, prefix, content.as_bytes()))
        .map_err(txn_error)
}
