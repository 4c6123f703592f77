//! Internal statements, which the session runs as part of a client's statement without sending any output.

use std::io;
use std::time::Instant;

use cairn_sql_binder::tree::{OutputColumn, Statement};
use cairn_sql_short::RowView;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::client::{Client, CopyInput, Format, Formats, Severity};
use crate::failure::{Failure, txn_error};
use crate::run::{Completed, Wish};
use crate::session::Session;
use crate::tag::Tag;

impl Session {
    /// Runs one internal statement and returns its rows. All names in `text` must be schema-qualified.
    pub(crate) async fn run_own(
        &mut self,
        text: &str,
        types: &[TypeId],
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let prepared = self.prepare_one(text, types)?;
        let core = self.core.clone();
        let active = self.state.active().expect("a transaction is running");
        core.with_shard(|shard| shard.begin_part(&mut active.txn)).map_err(txn_error)?;
        let prepared = self.claim(prepared, deadline).await?;
        if let Some(Statement::Query(_)) = prepared.statement() {
            let mut held = self.collect_query(&prepared, params, deadline).await?;
            let mut rows = Vec::with_capacity(held.rows.len());
            while let Some(row) = self.next_row(&mut held, deadline).await? {
                rows.push(row);
            }
            return Ok(rows);
        }
        if let Some(Statement::Ddl(_)) = prepared.statement() {
            let claimed = Box::pin(self.claim_catalog(prepared, deadline)).await?;
            Box::pin(self.run_ddl(&claimed, params, false, deadline, &mut Nobody)).await?;
            return Ok(Vec::new());
        }
        let formats = Formats::default();
        let wish = Wish { formats: &formats, rows_max: Some(0), describe: false, alone: false };
        Ok(match self.run_write(prepared, params, wish, deadline, &mut Nobody).await? {
            Completed::Suspended(held) => held.rows.into(),
            Completed::Tag(_) | Completed::Empty => Vec::new(),
        })
    }
}

/// A client that discards all output.
pub(crate) struct Nobody;

impl Client for Nobody {
    fn row_description(&mut self, _: &[OutputColumn], _: &Formats) {}
    fn row(&mut self, _: &EvalContext<'_>, _: &[OutputColumn], _: &Formats, _: &RowView<'_>) -> Result<(), SqlError> {
        Ok(())
    }
    fn command_complete(&mut self, _: &Tag) {}
    fn empty_query(&mut self) {}
    fn portal_suspended(&mut self) {}
    fn notice(&mut self, _: Severity, _: &SqlError) {}
    fn parameter_status(&mut self, _: &str, _: &str) {}
    fn copy_in(&mut self, _: usize, _: Format) {}
    fn copy_out(&mut self, _: usize, _: Format) {}
    fn copy_out_data(&mut self, _: &[u8]) {}
    fn copy_out_done(&mut self) {}
    fn mark(&self) -> usize {
        0
    }
    fn rewind(&mut self, _: usize) {}
    async fn relieve(&mut self) -> io::Result<()> {
        Ok(())
    }
    async fn copy_input(&mut self) -> io::Result<CopyInput> {
        Ok(CopyInput::Done)
    }
}
