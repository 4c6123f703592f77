//! COPY FROM into a relation whose triggers, defaults or checks run nested statements. The rows go through the same
//! resumable driver as those of INSERT.

use std::time::Instant;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::Event;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::bulk_load;
use cairn_sql_exec::execute::modify::{self, InputRows};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::settings::Settings;
use cairn_sql_short::CopyPlan;
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::copy::CopyTarget;

/// The maximum memory of the collected rows.
const COLLECTED_BYTES_MAX: usize = 2 << 30;

/// The memory above which the collected rows of a remote table are inserted, if it has only plain row triggers.
const PART_BYTES: usize = 4 << 20;

/// How COPY FROM inserts its rows.
pub(crate) enum Insertion {
    /// No nested statement runs, so this module is not involved.
    Direct,
    /// Each batch is one execution. Only routine calls and BEFORE ROW or INSTEAD OF triggers run.
    ByBatch,
    /// The rows are collected and inserted by one execution, because AFTER and statement triggers fire once for the
    /// whole input. With `in_parts`, they fire for every [`PART_BYTES`] of it.
    AtEnd { rows: Vec<Vec<Datum>>, bytes: usize, in_parts: bool },
}

impl Insertion {
    pub(crate) fn choose(catalog: &Catalog, settings: &Settings, table: &Table, plan: &CopyPlan) -> Self {
        let replica = settings.decoded().replica;
        let of_partitions = catalog.descendants(table).into_iter().flat_map(|own| &own.triggers).filter(|own| own.row);
        let triggers: Vec<_> = table
            .triggers
            .iter()
            .chain(of_partitions)
            .filter(|trigger| trigger.fires(Event::Insert, replica))
            .collect();
        if triggers.iter().any(|trigger| !(trigger.before && trigger.row)) {
            let in_parts =
                !table.clusters.is_empty() && triggers.iter().all(|own| own.row && !own.has_transition_tables());
            return Self::AtEnd { rows: Vec::new(), bytes: 0, in_parts };
        }
        let has_checks =
            table.has_coordinator_checks() || catalog.descendants(table).iter().any(|own| own.has_coordinator_checks());
        if has_checks || !triggers.is_empty() || table.has_instead_triggers() || plan.calls_routines() {
            Self::ByBatch
        } else {
            Self::Direct
        }
    }
}

/// Inserts or collects a batch.
pub(super) async fn insert_batch(
    backend: &mut Backend,
    target: &mut CopyTarget,
    batch: &[Vec<Datum>],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    match &mut target.insertion {
        Insertion::AtEnd { rows, bytes, in_parts } => {
            *bytes += CopyPlan::bytes_of(batch);
            if *bytes > COLLECTED_BYTES_MAX && !*in_parts {
                let message = "COPY input is too large for a table with AFTER or statement triggers";
                let error = SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                    .detail(format!("Its rows need more than {COLLECTED_BYTES_MAX} bytes of memory."));
                return Err(error.hint("Split the input, or disable the triggers.").into());
            }
            rows.extend_from_slice(batch);
            if *in_parts && *bytes > PART_BYTES {
                let part = std::mem::take(rows);
                *bytes = 0;
                run_insertion(backend, target, part, deadline).await?;
            }
        }
        Insertion::Direct | Insertion::ByBatch => {
            run_insertion(backend, target, batch.to_vec(), deadline).await?;
            bulk_load::maybe_flush_bulk_load(backend, deadline).await?;
        }
    }
    Ok(())
}

/// Inserts rows as one statement of the transaction.
pub(super) async fn run_insertion(
    backend: &mut Backend,
    target: &mut CopyTarget,
    rows: Vec<Vec<Datum>>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    super::batch::begin_batch(backend)?;
    let (count, input) = (rows.len() as u64, Some(InputRows::from_rows(rows)));
    let written =
        modify::collect_write(backend, target.plan.insertion(), &target.prepared, &[], input, deadline).await?;
    // As in PostgreSQL, the tag includes the rows that INSTEAD OF triggers skip.
    if !target.table.has_instead_triggers() {
        target.skipped += count - written.count;
    }
    Ok(())
}
