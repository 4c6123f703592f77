//! The SQL functions of slots, and `pg_logical_emit_message`. The caller has checked the privileges.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::change_log::{Bytes, Message, RESERVED_PREFIX};
use cairn_sql_catalog::system::replication_slots::lsn;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::slots::{self, Confirmation, ORIGIN_SETTING};
use cairn_sql_exec::failure::{Failure, txn_error};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_types::functions::replication::EMIT_MESSAGE;
use cairn_sql_types::memory_quota::MemoryCharge;
use cairn_sql_types::{Array, Datum, SqlError, SqlState, TypeId};
use cairn_txn::{Access, Isolation, LogIndex, TxnError};

use crate::collector::collect_changes;
use crate::decoder::{Decoded, Decoder, Limits};
use crate::output::{Options, invalid_option, show_lsn};
use crate::reader::{self, POLL_INTERVAL};
use crate::slot::{self, NewSlot};

/// The size of the largest result of one call.
const RESULT_BYTES_MAX: usize = 256 << 20;
/// The memory of a result row besides its data.
const ROW_BYTES: usize = 200;

/// Executes a call for which `replication::is_call` holds.
#[inline(never)]
pub fn call_function<'a>(
    backend: &'a mut Backend,
    name: &'a str,
    args: &'a [Datum],
    deadline: Option<Instant>,
) -> BoxFuture<'a, Result<Datum, Failure>> {
    Box::pin(async move {
        Ok(match (name, args) {
            (EMIT_MESSAGE, _) => emit_message(backend, args, deadline).await?,
            ("pg_drop_replication_slot", [Datum::Text(slot)]) => {
                slot::drop_slot(&backend.core, backend.process, slot, false).await?;
                Datum::text("")
            }
            (_, [Datum::Text(function), args @ ..]) => {
                let rows = backend.interruptible(deadline, rows_of(backend, function, args)).await??;
                Datum::Array(Arc::new(Array::from_elements(TypeId::RECORD, rows)))
            }
            _ => Datum::Null,
        })
    })
}

async fn rows_of(backend: &Backend, function: &str, args: &[Datum]) -> Result<Vec<Datum>, SqlError> {
    let is_set = |at: usize| matches!(args.get(at), Some(Datum::Bool(true)));
    let position = match (function, args) {
        _ if function.ends_with("_changes") => return changes(backend, function, args).await,
        _ if args.iter().any(Datum::is_null) => return Ok(Vec::new()),
        ("pg_create_logical_replication_slot", [Datum::Text(name), Datum::Text(plugin), ..]) => {
            slot::refuse_two_phase(is_set(3))?;
            NewSlot::begin(backend, name, plugin).await?.finish(None, is_set(2)).await?
        }
        ("pg_replication_slot_advance", [Datum::Text(name), target]) => {
            advance(backend, name, position_of(target)).await?
        }
        _ => return Err(SqlError::internal(format!("unexpected arguments for {function}"))),
    };
    Ok(vec![Datum::record([TypeId::NAME, TypeId::PG_LSN], vec![args[0].clone(), lsn(position)])])
}

/// Returns the value of a `pg_lsn`, unless it is NULL or zero.
fn position_of(value: &Datum) -> Option<u64> {
    let Datum::Packed(_, bytes) = value else { return None };
    Some(u64::from_be_bytes(*bytes.first_chunk()?)).filter(|position| *position != 0)
}

async fn advance(backend: &Backend, name: &str, target: Option<u64>) -> Result<u64, SqlError> {
    let core = &backend.core;
    collect_changes(core).await?;
    let target = target.ok_or_else(|| invalid_option("invalid target WAL LSN"))?.min(slots::current_lsn(core));
    let slot = slot::acquire(&backend.core, backend.process, name)?;
    let (restart, confirmed) = core.slots().with(&slot, |slot| (slot.data.restart, slot.data.confirmed))?;
    if target < confirmed {
        let message =
            format!("cannot advance replication slot to {}, minimum is {}", show_lsn(target), show_lsn(confirmed));
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    let restart = reader::skip(core, restart, reader::complete_end(core).await?, target).await?;
    core.slots().confirm(&slot, restart, target)?;
    core.wait_until_durable(slots::save(core)?).await.map(|()| target)
}

/// `pg_logical_slot_{get,peek}[_binary]_changes`
async fn changes(backend: &Backend, function: &str, args: &[Datum]) -> Result<Vec<Datum>, SqlError> {
    let [Datum::Text(name), below, count, options @ ..] = args else {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "slot name must not be null"));
    };
    let messages = if let Datum::Int4(count @ 1..) = count { *count as usize } else { usize::MAX };
    let limits = Limits { from: 0, below: position_of(below).unwrap_or(u64::MAX), messages };
    let (options, is_binary) = (option_pairs(options.first())?, function.contains("_binary_"));
    let (core, slot) = (&backend.core, slot::acquire(&backend.core, backend.process, name)?);
    let mut decoder = Decoder::new(backend, &slot, &options, limits)?;
    if decoder.is_binary && !is_binary {
        let plugin = core.slots().with(&slot, |slot| slot.data.plugin.name())?;
        let message = format!(
            "logical decoding output plugin \"{plugin}\" produces binary output, but function \
             \"{function}(name,pg_lsn,integer,text[])\" expects textual data"
        );
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let types: Arc<[TypeId]> =
        [TypeId::PG_LSN, TypeId::XID, if is_binary { TypeId::BYTEA } else { TypeId::TEXT }].into();
    collect_changes(core).await?;
    let (upto, mut rows, mut bytes, mut charge) =
        (reader::complete_end(core).await?, Vec::new(), 0, MemoryCharge::default());
    loop {
        let Decoded { decoder: next, batch, is_done } = decoder.step(core, &slot, upto).await?;
        decoder = next;
        bytes += batch.bytes.len() + batch.messages.len() * ROW_BYTES;
        backend.charge_memory(&mut charge, bytes)?;
        if bytes > RESULT_BYTES_MAX {
            let message = format!("the changes of replication slot \"{name}\" exceed {} MB", RESULT_BYTES_MAX >> 20);
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                .hint("Limit them with upto_nchanges, or read them through a replication connection."));
        }
        for (message, data) in batch.iter() {
            let data = match is_binary {
                true => Datum::Bytea(data.into()),
                false => Datum::text(String::from_utf8_lossy(data).replace('\0', "\u{fffd}")),
            };
            rows.push(Datum::record(types.clone(), vec![lsn(message.lsn), Datum::Oid(message.xid), data]));
        }
        if is_done {
            break;
        }
    }
    if function.contains("_get_") {
        backend.side_effects.confirm_slot(Confirmation { slot, restart: decoder.point(), lsn: decoder.position() });
    }
    Ok(rows)
}

fn option_pairs(array: Option<&Datum>) -> Result<Options, SqlError> {
    let pair = |pair: &[Datum]| match pair {
        [Datum::Text(name), Datum::Text(value)] => Ok((name.to_string(), Some(value.to_string()))),
        [Datum::Text(_)] => Err(invalid_option("array must have even number of elements")),
        _ => Err(invalid_option("array must not contain nulls")),
    };
    match array {
        None => Ok(Vec::new()),
        Some(Datum::Array(array)) => array.elements.chunks(2).map(pair).collect(),
        Some(_) => Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "options array must not be null")),
    }
}

/// A transactional message has no position before its commit, so this returns the current one.
async fn emit_message(backend: &mut Backend, args: &[Datum], deadline: Option<Instant>) -> Result<Datum, SqlError> {
    let (is_transactional, prefix, content) = match args {
        [Datum::Bool(flag), Datum::Text(prefix), Datum::Text(content)] => (*flag, prefix, content.as_bytes()),
        [Datum::Bool(flag), Datum::Text(prefix), Datum::Bytea(content)] => (*flag, prefix, &content[..]),
        _ => return Ok(Datum::Null),
    };
    let (core, database, origin) = (backend.core.clone(), backend.database.oid, backend.settings.get(ORIGIN_SETTING)?);
    slot::check_leader(&core)?;
    if prefix.starts_with(RESERVED_PREFIX) {
        return Err(SqlError::new(SqlState::RESERVED_NAME, format!("message prefix \"{prefix}\" is reserved")));
    }
    let message = Message { is_transactional, prefix, content: Bytes(content) };
    let index = loop {
        let emitted = backend.with_txn(|shard, txn| {
            if is_transactional {
                return message.emit(shard, txn, database, &origin).map(|()| None);
            }
            let mut own = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
            shard.begin_statement(&mut own)?;
            message.emit(shard, &mut own, database, &origin)?;
            shard.commit(own).map(|commit| commit.wait)
        });
        core.services.kick();
        match emitted {
            Err(TxnError::EngineBusy(_)) => backend.interruptible(deadline, core.sleep(POLL_INTERVAL)).await?,
            emitted => break emitted.map_err(txn_error)?,
        }
    };
    let own_end = index.filter(|_| !core.slots().sources.exist()).map(|index| core.slots().end_of_changes(index));
    core.wait_until_durable(index.unwrap_or(LogIndex::ZERO)).await?;
    if !is_transactional {
        backend.interruptible(deadline, collect_changes(&core)).await??;
    }
    Ok(lsn(own_end.unwrap_or_else(|| slots::current_lsn(&core))))
}
