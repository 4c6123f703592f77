//! Row-by-row expression evaluation on the coordinator, for remote tables.
//!
//! A call on a large value, which is offloaded to the worker pool, or a call of a PL/pgSQL function interrupts the
//! evaluation. The coordinator then makes the call and evaluates the same row again.

use std::time::Instant;

use cairn_sql_binder::tree::{Expr, Statement};
use cairn_sql_short::{Stop, eval_constant};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::large::is_elsewhere;
use cairn_sql_types::{Datum, SqlError};

use super::locking::changed_each_time;
use crate::failure::Failure;
use crate::session::Session;

impl Session {
    /// Evaluates the expressions of one row. `work` may run several times; the effects of its calls happen once.
    pub(super) async fn evaluate_row<T>(
        &mut self,
        params: &[Datum],
        deadline: Option<Instant>,
        work: impl Fn(&EvalContext<'_>) -> Result<T, SqlError>,
    ) -> Result<T, Failure> {
        self.keep_effects();
        loop {
            match self.on_core(|_, context| work(context), params) {
                Err(error) if is_elsewhere(&error) => {}
                done => {
                    self.aside.end_turn();
                    return Ok(done?);
                }
            }
            self.keep_progress();
            Box::pin(self.wait_out(Stop::Aside, deadline)).await?;
            if !self.resume_statement()? {
                return Err(changed_each_time().into());
            }
            self.take_back_effects();
        }
    }

    /// Replaces `currval()` and `lastval()` by their values where they are constant for the statement. The analytics
    /// executor, which reads the fetched rows, cannot call them; and a constant can select a shard and an index.
    pub(super) fn inline_sequence_values(&self, statement: &mut Statement, params: &[Datum]) -> Result<(), SqlError> {
        if matches!(&*statement, Statement::Query(query) if query.calls_apart().is_some()) {
            return Ok(());
        }
        self.with_eval(|context| {
            statement.inline_sequence_values(&|expr: &Expr| eval_constant(expr, expr.ty(), params, context))
        })
    }
}
