//! `cairn_engine_move`: the moves of the current database's tables between engines. `cairn_memtx`: the memory use that
//! causes them.

use cairn_sql_types::Datum;

use super::columns::{CAIRN_ENGINE_MOVE, CAIRN_MEMTX};
use super::row::Row;
use super::session_dependent;
use crate::cumulative::{EngineMove, MoveState};
use crate::functions::Facts;
use crate::schema::SystemRelation;
use crate::snapshot::Catalog;
use crate::spaces::SYSTEM_ENGINE;

pub(super) const VIEW: SystemRelation = session_dependent(CAIRN_ENGINE_MOVE, rows);
pub(super) const MEMTX: SystemRelation = session_dependent(CAIRN_MEMTX, |_, facts| {
    let row = |(used, limit): (u64, u64)| vec![Datum::Int8(used.cast_signed()), Datum::Int8(limit.cast_signed())];
    Vec::from_iter(facts.engines.memory_use(SYSTEM_ENGINE).map(row))
});

fn rows(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |own: EngineMove| {
        let table = catalog.table(own.table.1).filter(|_| own.table.0 == catalog.home.database)?;
        let (state, error) = match &own.state {
            MoveState::Starting => ("starting", Datum::Null),
            MoveState::Copying => ("copying", Datum::Null),
            MoveState::Switching => ("switching", Datum::Null),
            MoveState::Done => ("done", Datum::Null),
            MoveState::Failed(error) => ("failed", Datum::text(error.as_str())),
        };
        let row = Row::of_nulls(&CAIRN_ENGINE_MOVE)
            .set("relid", table.oid)
            .set("schemaname", &*catalog.schema_by_oid(table.schema)?.name)
            .set("tablename", &*table.name)
            .set("engine", own.engine.as_str())
            .set("reason", own.reason)
            .set("state", state)
            .set("entries_total", own.entries_total.max(own.entries_done).cast_signed())
            .set("entries_done", own.entries_done.cast_signed())
            .set("started", Datum::Timestamptz(own.started))
            .set("ended", own.ended.map_or(Datum::Null, Datum::Timestamptz))
            .set("error", error);
        Some(row.done())
    };
    facts.statistics.engine_moves().list().into_iter().filter_map(row).collect()
}
