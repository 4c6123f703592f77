//! Setup steps and numbered statements, which save a participant's round trips and statement texts.
//!
//! Both travel as Parse messages with reserved names, which only participant sessions interpret:
//!
//! ```text
//!   name          text                    effect
//!   cairn:setup   steps, as JSON          begins the block, and changes its savepoints and settings
//!   cairn:17      a statement             stores the text under that number, and prepares the unnamed statement
//!   cairn:17      empty                   prepares the unnamed statement from the stored text
//! ```
//!
//! A number stands for a text and not for a plan, so DDL and settings cannot make it stale. After a failed step the
//! shard skips the request that follows, and the coordinator discards the session.

use std::rc::Rc;

use cairn_sql_binder::utility::{IsolationLevel, TransactionModes};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Formats, NullClient};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::wait_graph;
use cairn_sql_exec::execute::statements::ResultOptions;
use cairn_sql_exec::plan::prepare;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::settings::assign;
use cairn_sql_exec::transaction::replay::holds;
use cairn_sql_exec::transaction::{control, savepoint};
use cairn_sql_parser::parse;
use cairn_sql_types::{SqlError, SqlState, large};
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use crate::state::RemoteStateExt;
use crate::transaction::clock_steps::ClockStep;

const PREFIX: &str = "cairn:";
pub(super) const SETUP_NAME: &str = "cairn:setup";

/// The number of texts that a session stores, and the size above which a text is always sent.
const NUMBERS: usize = 256;
const NUMBERED_BYTES_MAX: usize = 8 << 10;

/// A change of a participant's state that precedes its next request. Savepoints are named after their positions. A
/// forwarded request encodes a variant by its position, so new ones come last.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Begins a block in which `now()` is `start`. Its first statement takes the snapshot.
    Begin {
        #[serde(with = "Isolation")]
        isolation: IsolationLevel,
        start: i64,
    },
    /// Sets or resets a setting. A rollback does not undo this.
    Set(String, Option<String>),
    /// Names the client by its process ID, for the wait-for graph.
    Client(i32),
    Clock(ClockStep),
    Savepoint(usize),
    Release(usize),
    RollbackTo(usize),
    /// Runs SQL commands in the open block. They may wait.
    Command(String),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "IsolationLevel")]
enum Isolation {
    ReadUncommitted,
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

impl Step {
    fn may_wait(&self) -> bool {
        matches!(self, Self::Command(_)) || matches!(self, Self::Clock(step) if step.may_wait())
    }

    /// Applies a step that cannot wait.
    fn apply(&self, backend: &mut Backend) -> Result<(), SqlError> {
        match self {
            Self::Begin { isolation, start } => {
                let read_only = Some(!backend.core.site().can_write());
                let modes = TransactionModes { isolation: Some(*isolation), read_only, deferrable: None };
                control::begin_block(backend, &modes, &mut NullClient)?;
                backend.settings.eval_mut().transaction_start = *start;
                backend.activity.transaction_began.set(*start);
                Ok(())
            }
            Self::Set(name, Some(tables)) if name == holds::HELD_TABLES_SETTING => {
                holds::begin_on_participant(backend, tables);
                Ok(())
            }
            Self::Set(name, value) => assign::install_parameter(backend, name, value.as_deref()),
            Self::Client(process) => {
                wait_graph::set_client(&backend.activity, *process);
                Ok(())
            }
            Self::Clock(step) => step.apply(backend),
            Self::Savepoint(at) => savepoint::define_savepoint(backend, at.to_string()),
            Self::Release(at) => savepoint::release_savepoint(backend, &at.to_string()),
            Self::RollbackTo(at) => savepoint::rollback_to_savepoint(backend, &at.to_string(), &mut NullClient),
            Self::Command(_) => Err(SqlError::internal("a participant's command was applied without waiting")),
        }
    }
}

/// Applies steps to a participant's backend.
pub(super) async fn apply_steps(backend: &mut Backend, steps: &[Step]) -> Result<(), SqlError> {
    for step in steps {
        match step {
            Step::Command(text) => Box::pin(run_commands(backend, text, &mut NullClient)).await?,
            Step::Clock(step) if step.may_wait() => Box::pin(step.run(backend)).await?,
            step => step.apply(backend)?,
        }
    }
    Ok(())
}

/// Runs the statements of a text, without ending their implicit transaction.
pub(super) async fn run_commands(backend: &mut Backend, text: &str, client: &mut impl Client) -> Result<(), SqlError> {
    let (statements, formats) = (parse(text)?, Formats::default());
    let options = ResultOptions { formats: &formats, rows_max: None, describe: true, alone: statements.len() == 1 };
    for statement in &statements {
        let prepared = prepare::bind_simple(backend, statement)?;
        backend.dispatcher.run_statement(backend, prepared, &[], options, ClientRef::new(client)).await?;
    }
    Ok(())
}

/// The coordinator's record of the texts that a remote session stores.
#[derive(Default)]
pub(super) struct SentTexts(FxHashMap<Box<str>, usize>);

impl SentTexts {
    /// Returns the number of a statement, unless it gets none, and the text to send with it.
    pub(super) fn abbreviate<'t>(&mut self, text: &'t str) -> (Option<usize>, &'t str) {
        if text.is_empty() || text.len() > NUMBERED_BYTES_MAX {
            return (None, text);
        }
        if let Some(number) = self.0.get(text) {
            return (Some(*number), "");
        }
        if self.0.len() == NUMBERS {
            self.0.clear();
        }
        let number: usize = self.0.len();
        self.0.insert(text.into(), number);
        (Some(number), text)
    }
}

/// Returns the name of the Parse message for a result of [`SentTexts::abbreviate`].
pub(super) fn parse_name(number: Option<usize>) -> String {
    number.map_or_else(String::new, |number| format!("{PREFIX}{number}"))
}

/// The texts that a participant session stores, by number.
#[derive(Default)]
pub(crate) struct StoredTexts(FxHashMap<usize, StoredText>);

pub(super) struct StoredText {
    pub(super) text: Rc<str>,
    /// The plan with which a [forwarded](super::forwarded) request has last run it.
    pub(super) plan: Option<Rc<Prepared>>,
}

impl StoredTexts {
    /// Stores a text, unless it is empty.
    pub(super) fn store(&mut self, number: usize, text: &str) -> Result<(), SqlError> {
        if number >= NUMBERS {
            return Err(invalid_request());
        }
        if !text.is_empty() {
            self.0.insert(number, StoredText { text: text.into(), plan: None });
        }
        Ok(())
    }

    pub(super) fn get(&self, number: usize) -> Result<&StoredText, SqlError> {
        self.0.get(&number).ok_or_else(invalid_request)
    }

    pub(super) fn store_plan(&mut self, number: usize, plan: Rc<Prepared>) {
        self.0.entry(number).and_modify(|stored| stored.plan = Some(plan));
    }

    fn expand(&mut self, name: &str, text: &str) -> Result<Rc<str>, SqlError> {
        let number = name.strip_prefix(PREFIX).and_then(|number| number.parse().ok()).ok_or_else(invalid_request)?;
        self.store(number, text)?;
        Ok(self.get(number)?.text.clone())
    }
}

/// Returns whether a participant session must pass a Parse with this name to [`try_interpret`] or [`interpret`].
#[inline]
pub fn is_reserved(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Handles a Parse with a reserved name, and returns the text of the unnamed statement if there is one to prepare.
/// Returns the offload error, without any effect, if a step may wait.
pub fn try_interpret(backend: &mut Backend, name: &str, text: &str) -> Result<Option<Rc<str>>, SqlError> {
    if name != SETUP_NAME {
        return backend.remote_state.get_mut().stored_texts.expand(name, text).map(Some);
    }
    let steps = decode(text)?;
    if steps.iter().any(Step::may_wait) {
        return Err(large::offloaded());
    }
    steps.iter().try_for_each(|step| step.apply(backend)).map(|()| None)
}

/// Like [`try_interpret`], but may wait.
pub async fn interpret(backend: &mut Backend, name: &str, text: &str) -> Result<Option<Rc<str>>, SqlError> {
    match name {
        SETUP_NAME => apply_steps(backend, &decode(text)?).await.map(|()| None),
        _ => try_interpret(backend, name, text),
    }
}

fn decode(text: &str) -> Result<Vec<Step>, SqlError> {
    serde_json::from_str(text).map_err(|_| invalid_request())
}

fn invalid_request() -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, "invalid Parse message from a coordinator")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_sent_once_and_numbers_are_reused() {
        let (mut sent, mut stored) = (SentTexts::default(), StoredTexts::default());
        for text in (0..3 * NUMBERS).map(|number| format!("SELECT {}", number % (NUMBERS + 9))) {
            for expected in [text.as_str(), ""] {
                let (number, message) = sent.abbreviate(&text);
                assert_eq!(message, expected);
                assert_eq!(*stored.expand(&parse_name(number), message).expect("the text is stored"), *text);
            }
        }
        assert!(stored.expand("cairn:256", "SELECT").is_err());
        assert!(StoredTexts::default().expand("cairn:0", "").is_err());
    }
}
