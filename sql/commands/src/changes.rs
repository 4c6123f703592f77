//! Change subscriptions on a table: the keys of the rows that commits modify.
//!
//! A table migration uses them to copy a table that is in use, either locally or remotely through `DECLARE name CURSOR
//! FOR CHANGES OF table`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use cairn_base::key::{KeyOrder, KeyReader};
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_types::key::decode_key;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};
use cairn_txn::ChangeSubscription;

use crate::ddl::online::CHANGES_PER_STEP;

/// A subscription to the changes of one table.
#[derive(Debug)]
pub struct TableChanges {
    table: Arc<Table>,
    subscription: ChangeSubscription,
    /// Keys read from the subscription but not yet returned.
    keys: VecDeque<Vec<Datum>>,
}

impl TableChanges {
    /// Returns the result columns: the primary key, or `ctid`.
    pub fn columns(&self) -> Arc<[OutputColumn]> {
        let column = |name: &str, ty| OutputColumn { name: name.into(), ty, source: None };
        match self.table.primary_key() {
            [] => [column("ctid", Type::plain(TypeId::TID))].into(),
            key => key
                .iter()
                .map(|at| &self.table.columns[*at])
                .map(|key_column| column(&key_column.name, key_column.ty))
                .collect(),
        }
    }
}

/// Subscribes to a table's changes. Every later statement sees all changes committed before the subscription.
pub fn subscribe_to_changes(backend: &mut Backend, table: &Arc<Table>) -> TableChanges {
    backend.with_txn(|_, txn| txn.read_in_log_order());
    let subscription = backend.with_txn(|shard, _| shard.subscribe(vec![table.space]));
    TableChanges { table: table.clone(), subscription, keys: VecDeque::new() }
}

/// Returns the key of the next change, or `None` if no more are visible to the transaction's last statement.
pub async fn next_change(
    backend: &mut Backend,
    TableChanges { table, subscription, keys }: &mut TableChanges,
    deadline: Option<Instant>,
) -> Result<Option<Vec<Datum>>, SqlError> {
    while keys.is_empty() {
        let seen = backend.with_txn(|_, txn| txn.snapshot());
        let note = |_, key: &[u8], _: Option<&[u8]>| key_values(table, key).map(|key| keys.push_back(key));
        if subscription.follow_upto(seen, CHANGES_PER_STEP, note)? {
            break;
        }
        backend.yield_and_check(deadline).await?;
    }
    Ok(keys.pop_front())
}

/// Decodes a row's key into its primary key values or its `ctid`.
pub fn key_values(table: &Table, key: &[u8]) -> Result<Vec<Datum>, SqlError> {
    let mut reader = KeyReader::new(key);
    let mut next = |ty| decode_key(ty, KeyOrder::ASC, &mut reader);
    match table.primary_key() {
        [] => match next(TypeId::INT8)? {
            Datum::Int8(id) => Ok(vec![ctid_of(id)]),
            _ => Err(SqlError::internal("row ID is not an integer")),
        },
        key => key.iter().map(|column| next(table.columns[*column].ty.id)).collect(),
    }
}

/// Returns the `ctid` of the row with this hidden row ID. The low 15 bits are the offset, and the next 31 the block.
pub fn ctid_of(id: i64) -> Datum {
    let (block, offset) = ((id >> 15) & 0x7fff_ffff, (id & 0x7fff) | ((id >> 46) << 15));
    Datum::Packed(TypeId::TID, (block << 16 | offset).to_be_bytes()[2..].into())
}

/// Reverses [`ctid_of`]. A shard of an earlier release also uses the offset's top bit, which becomes bit 46 so that the
/// shard receives the same `ctid` back.
#[doc(hidden)]
pub fn row_id_of(ctid: &[u8]) -> i64 {
    let bits: i64 = ctid.iter().fold(0, |bits, byte| bits << 8 | i64::from(*byte));
    let (block, offset) = (bits >> 16, bits & 0xffff);
    ((offset >> 15) << 46) | (block << 15) | (offset & 0x7fff)
}
