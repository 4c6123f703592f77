//! Plan execution.

mod access;
mod aggregate;
mod locked;
mod output;
mod prefetch;
mod query;
mod run;
mod sort;

use cairn_sql_types::Datum;

use crate::api::{Done, ExecContext, RowSink, Stop};
use crate::plan::{Kind, ShortPlan, WALKED_MAX};
use crate::write;

pub(crate) use access::{CachedSpans, encode_single};
pub use locked::lock_named;
pub(crate) use locked::subs;
pub(crate) use query::{holds, rows};
pub(crate) use run::{Run, bytes_of};

impl ShortPlan {
    /// Executes the statement once, sending its rows to `sink`. [`Stop`] describes how to continue after an
    /// interruption.
    pub fn execute(&self, context: &mut ExecContext<'_>, sink: &mut dyn RowSink) -> Result<Done, Stop> {
        self.run(context, &[], sink)
    }

    /// Executes a write with the rows that [`ShortPlan::row_query`] returned.
    pub fn execute_with_rows(
        &self,
        context: &mut ExecContext<'_>,
        rows: &[Vec<Datum>],
        sink: &mut dyn RowSink,
    ) -> Result<Done, Stop> {
        self.run(context, rows, sink)
    }

    fn run(&self, context: &mut ExecContext<'_>, rows: &[Vec<Datum>], sink: &mut dyn RowSink) -> Result<Done, Stop> {
        if !self.walked.is_empty() {
            context.limits.rows_visited_max = context.limits.rows_visited_max.map(|most| most.min(WALKED_MAX));
        }
        let done = match &self.kind {
            Kind::Query(plan) if plan.locks.is_some() => locked::run(plan, context, sink),
            Kind::Query(plan) => query::run(plan, context, sink),
            Kind::Insert(plan) => write::insert(plan, context, rows, sink),
            Kind::Update(plan) => write::update(plan, context, rows, sink),
            Kind::Delete(plan) => write::delete(plan, context, rows, sink),
            Kind::Merge(plan) => write::merge(plan, context, rows),
        };
        context.scratch.reset();
        done
    }
}
