//! A `cairn_stmt`.

use std::sync::{Arc, Mutex, Weak};

use cairn::Result;
use cairn::client::typed::{TypedStatement, Value};
use cairn::client::{TransactionStatus, number_named_placeholders, number_placeholders};

use crate::rows::{BATCH_BYTES, Description, Rows};
use crate::session::{Session, closed, lock};

pub(crate) struct Statement {
    /// A statement does not keep its session open.
    session: Weak<Session>,
    /// The statement, and the description of its last result.
    state: Mutex<(TypedStatement, Arc<Description>)>,
}

/// The flags of `cairn_execute`.
#[derive(Clone, Copy)]
pub(crate) struct Flags {
    pub(crate) begins: bool,
    pub(crate) streams: bool,
}

impl Statement {
    pub(crate) fn new(session: &Arc<Session>, sql: &str, names: Option<&[&str]>) -> Self {
        Self { session: Arc::downgrade(session), state: Mutex::new((TypedStatement::new(sql, names), Arc::default())) }
    }

    pub(crate) fn execute(&self, values: &[Value<'_>], rows: usize, flags: Flags) -> Result<Box<Rows>> {
        let session = self.session.upgrade().ok_or_else(closed)?;
        // A pool adopts the settings that the end of the reply reports.
        let bytes_max = if flags.streams && !session.is_pooled() { BATCH_BYTES } else { usize::MAX };
        session.with_state(|state| {
            let (statement, description) = &mut *lock(&self.state);
            let mut result = Rows::allocate();
            session.request(state, |connection, types| {
                if flags.begins && connection.transaction_status() == TransactionStatus::Idle {
                    connection.begin_directly()?;
                }
                statement.execute_into(connection, types, values, rows, bytes_max, &mut result.reply)
            })?;
            if !result.reply.is_complete {
                state.stream = Some(result.start_stream(&self.session));
            }
            let columns = &result.reply.columns;
            if !description.describes(columns.as_ref()) {
                session.load_types(state, columns.as_deref().unwrap_or_default())?;
                *description = Arc::new(Description::new(columns.clone(), &state.types));
            }
            if !Arc::ptr_eq(&result.description, description) {
                result.description = description.clone();
            }
            Ok(result)
        })
    }
}

/// Returns the columns of a statement as JSON, without running it.
pub(crate) fn describe(session: &Arc<Session>, sql: &str) -> Result<Vec<u8>> {
    let (named, _) = number_named_placeholders(sql, |name| !name.starts_with(|c: char| c.is_ascii_digit()));
    session.with_state(|state| {
        let statement = session.request(state, |connection, _| connection.prepare(&number_placeholders(&named)))?;
        session.load_types(state, statement.columns())?;
        Ok(Description::new(Some(statement.columns().into()), &state.types).json.unwrap_or_default().into_bytes())
    })
}
