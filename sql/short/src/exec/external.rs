//! The ExternalScan operator, for rows that the session supplies.

use std::sync::Arc;

use cairn_sql_binder::tree::Query;
use cairn_sql_types::{Datum, SqlError};

use super::register::RegisterId;
use super::{Context, Node, Operator};
use crate::api::Stop;
use crate::request::{Answer, Request};

/// The origin of the rows.
#[derive(Clone)]
pub(crate) enum ExternalRows {
    /// The caller of a write passes them.
    Given,
    /// The host produces the rows of this system view.
    Session(&'static str),
    /// The analytics executor runs this query.
    Analytics(Arc<Query>),
}

/// Returns rows that are obtained once per execution.
pub(crate) struct ExternalScan {
    origin: ExternalRows,
    output: RegisterId,
    rows: Option<Vec<Vec<Datum>>>,
    next: usize,
}

impl ExternalScan {
    pub(crate) fn plan(origin: ExternalRows, output: RegisterId) -> Node {
        Node::new(move || Self { origin: origin.clone(), output, rows: None, next: 0 })
    }
}

impl Operator for ExternalScan {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let rows = match (&self.origin, &mut self.rows) {
            (ExternalRows::Given, _) => cx.given,
            (_, Some(rows)) => rows,
            (ExternalRows::Session(name), none) => none.insert(cx.exec.eval.host.session_rows(name)),
            (ExternalRows::Analytics(query), none) => match cx.ask(|| Request::Rows(query.clone()))? {
                Answer::Rows(rows) => none.insert(rows),
                _ => return Err(SqlError::internal("unexpected answer to a request for rows").into()),
            },
        };
        let Some(row) = rows.get(self.next) else { return Ok(false) };
        cx.work.count(1)?;
        cx.register(self.output).values_mut().extend_from_slice(row);
        self.next += 1;
        Ok(true)
    }

    fn rewind(&mut self) {
        self.next = 0;
    }
}
