//! Routines and triggers in writes that involve remote tables.
//!
//! A VOLATILE routine must see exactly the rows that its statement has written so far. The coordinator achieves that by
//! writing one row at a time, but only if a routine may access tables at all. Where it must write the rows together, it
//! watches the table, and refuses the statement if a routine has accessed it.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::SqlError;
use cairn_sql_types::kernel::Volatility;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::backend::Backend;
pub use crate::compat::in_remote_routines::*;
use crate::plan::prepared::Prepared;

/// A session's record of the routines that run during such writes.
#[derive(Debug, Default)]
pub struct RemoteRoutines {
    /// For each table, the number of statements of VOLATILE routines that have read it and that have written it.
    accesses: FxHashMap<Oid, [u64; 2]>,
    /// Unused.
    pub postponed: Option<PostponedTriggers>,
}

/// The kinds of routines that a statement calls.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoutineCalls {
    /// A STABLE or IMMUTABLE routine.
    pub(crate) shares_view: bool,
    /// A VOLATILE routine that may access tables.
    pub may_see_writes: bool,
}

/// Returns the kinds of routines that a statement calls.
pub fn routine_calls(backend: &Backend, prepared: &Prepared) -> RoutineCalls {
    let Some(statement) = prepared.statement().filter(|_| prepared.calls_procedures()) else {
        return RoutineCalls::default();
    };
    *prepared.routine_calls.get_or_init(|| {
        let (catalog, mut calls, mut seen) = (backend.catalog(), RoutineCalls::default(), FxHashSet::default());
        for (routine, volatility) in statement.routine_calls().into_iter().filter(|(oid, _)| seen.insert(*oid)) {
            match volatility {
                Volatility::Volatile => calls.may_see_writes |= may_access_tables(&catalog, routine),
                _ => calls.shares_view = true,
            }
        }
        calls
    })
}

/// Returns whether a routine's body contains a statement or a subquery, or names a user-defined routine.
pub fn may_access_tables(catalog: &Catalog, routine: Oid) -> bool {
    cairn_sql_binder::remote::writes::may_access_tables(catalog, routine)
}

/// Counts the tables of a statement, if a VOLATILE routine or a trigger runs it.
pub fn count_accesses(backend: &mut Backend, prepared: &Prepared) {
    let is_nested = backend.statement.frame.call_depth > 0 || backend.activity.trigger_depth.get() > 0;
    if is_nested && backend.statement.frame.inherited_view.is_none() {
        for used in prepared.tables() {
            backend.remote_routines.accesses.entry(used.table).or_default()[usize::from(used.write)] += 1;
        }
    }
}

/// Detects that routines access a table while its rows differ from those that they should see.
#[derive(Debug)]
pub struct TableWatch {
    table: Arc<Table>,
    accesses: [u64; 2],
}

/// Starts watching the remote table that the suspended statement writes, before a routine or trigger runs.
pub(crate) fn watch_written_table(backend: &Backend) -> Option<TableWatch> {
    let (table, _) = backend.statement.scratch.execution.as_ref()?.written_remote_table()?;
    Some(TableWatch::begin(backend, table))
}

impl TableWatch {
    /// Tells the suspended statement if its table has been written. Fails if a routine has missed its buffered rows.
    pub(crate) fn report_to_write(&self, backend: &mut Backend) -> Result<(), SqlError> {
        let is_written = self.is_written(backend);
        let Some(execution) = &mut backend.statement.scratch.execution else { return Ok(()) };
        if is_written || execution.interleaves_remote_writes() {
            execution.record_nested_write();
        }
        match execution.written_remote_table() {
            Some((_, true)) => self.refuse_access(backend, "a statement that must write its rows together"),
            _ => Ok(()),
        }
    }

    /// Starts watching.
    pub fn begin(backend: &Backend, table: &Arc<Table>) -> Self {
        Self {
            table: table.clone(),
            accesses: backend.remote_routines.accesses.get(&table.oid).copied().unwrap_or_default(),
        }
    }

    /// Returns whether a routine has written the table.
    pub fn is_written(&self, backend: &Backend) -> bool {
        Self::begin(backend, &self.table).accesses[1] != self.accesses[1]
    }

    /// Fails with 0A000 if a routine has accessed the table. `place` completes the phrase "in ...".
    pub fn refuse_access(&self, backend: &Backend, place: &str) -> Result<(), SqlError> {
        if Self::begin(backend, &self.table).accesses == self.accesses {
            return Ok(());
        }
        Err(SqlError::unsupported(format!("a volatile function or trigger that accesses the written table in {place}"))
            .detail(format!(
                "The write involves remote tables, so the function would not see table \"{}\" as it does in PostgreSQL.",
                self.table.name
            ))
            .hint("Declare the function STABLE if it need not see the statement's changes, or use an AFTER trigger."))
    }
}
