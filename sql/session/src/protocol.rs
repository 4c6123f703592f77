//! Statement execution in the simple and the extended query protocol.

use std::rc::Rc;

use cairn_sql_binder::parse;
use cairn_sql_types::Datum;

use crate::block::State;
use crate::client::{Client, Formats};
use crate::failure::Failure;
use crate::long::LONG_BYTES;
use crate::portal::{Portal, Progress, no_portal};
use crate::prepare::Ready;
use crate::rest::Held;
use crate::run::{Completed, Wish};
use crate::session::Session;
use crate::tag::Tag;

impl Session {
    /// Handles a Query message. Its statements share an implicit transaction unless they begin or end blocks.
    pub async fn simple_query(&mut self, text: &str, client: &mut impl Client) -> Result<(), Failure> {
        self.cancel.lower();
        self.series_began = None;
        self.note_time();
        self.work(text);
        self.portals.remove("");
        self.statements.remove("");
        let text = &*self.meant(text)?;
        if text.len() > LONG_BYTES {
            return self.long_query(text, client).await;
        }
        if let Some(Ready { prepared, params }) = self.ready_from_cache(text) {
            self.run_simple(text, prepared, &params, true, client).await?;
            return Ok(self.end_message(client).await?);
        }
        let statements = parse(text)?;
        if statements.is_empty() {
            client.empty_query();
            return Ok(());
        }
        let alone = statements.len() == 1;
        for statement in &statements {
            let prepared = self.bind_simple_wherever(statement).await?;
            if alone {
                self.keep_simple(text, &prepared);
            }
            self.run_simple(statement.text(), prepared, &[], alone, client).await?;
        }
        Ok(self.end_message(client).await?)
    }

    pub(crate) async fn run_simple(
        &mut self,
        text: &str,
        prepared: Rc<crate::prepared::Prepared>,
        params: &[Datum],
        alone: bool,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let formats = Formats::default();
        let wish = Wish { formats: &formats, rows_max: None, describe: true, alone };
        let mark = client.mark();
        let completed = match self.read_at_once(&prepared, params, wish, client) {
            Some(completed) => completed,
            None => match self.run(prepared.clone(), params, wish, client).await {
                Ok(completed) => completed,
                Err(failure) => {
                    Box::pin(self.run_if_overtaken((prepared, failure), (text, mark), wish, client)).await?
                }
            },
        };
        // A violation of a deferred constraint must not discard the notices that the statement has sent.
        if alone && matches!(&self.state, State::Implicit(active) if active.deferrals.next_due(true).is_some()) {
            Box::pin(self.settle_constraints(true, self.deadline())).await?;
        }
        // Commit a single statement before completing it. Its output is still buffered, and is discarded if the commit
        // fails.
        if alone && let Err(error) = self.end_message(client).await {
            client.rewind(mark);
            return Err(error.into());
        }
        match completed {
            Completed::Tag(tag) => client.command_complete(&tag),
            Completed::Empty => client.empty_query(),
            Completed::Suspended(_) => unreachable!("a simple query has no row limit"),
        }
        Ok(())
    }

    /// Commits the implicit transaction, at the end of a Query message or at Sync.
    pub(crate) async fn end_message(&mut self, client: &mut impl Client) -> Result<(), cairn_sql_types::SqlError> {
        self.series_began = None;
        match &self.state {
            State::Implicit(active) if active.only_reads => self.end_read().await,
            State::Implicit(_) => self.commit(client).await,
            _ => Ok(()),
        }
    }

    /// Handles an Execute message, which starts or resumes a portal. `last` means that Sync follows directly.
    pub async fn execute(
        &mut self,
        name: &str,
        rows_max: Option<u64>,
        last: bool,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        self.cancel.lower();
        self.note_time_again();
        let portal = self.portals.get_mut(name).ok_or_else(|| no_portal(name))?;
        let statement = portal.statement.clone();
        let (params, formats) = (std::mem::take(&mut portal.params), std::mem::take(&mut portal.formats));
        let progress = std::mem::replace(&mut portal.progress, Progress::Done);
        let completed = match progress {
            Progress::New => {
                let prepared = self.revalidated(&statement);
                self.work(&prepared.text);
                let wish = Wish { formats: &formats, rows_max, describe: false, alone: last };
                match self.read_at_once(&prepared, &params, wish, client) {
                    Some(completed) => Ok(completed),
                    None => match prepared.non_transactional_command().filter(|_| !self.core.is_host()) {
                        Some(command) => Box::pin(self.run_and_commit(command, prepared, wish, client)).await,
                        None => self.run(prepared, &params, wish, client).await,
                    },
                }
            }
            Progress::Rows(held) => self.go_on(&statement, held, &formats, rows_max, client).await,
            Progress::Done => Ok(Completed::Tag(done_tag(&statement))),
        };
        // BEGIN, COMMIT and DISCARD may have closed the portal.
        let mut portal = self.portals.get_mut(name);
        if let Some(portal) = &mut portal {
            portal.formats = formats;
        }
        match completed? {
            Completed::Tag(tag) => client.command_complete(&tag),
            Completed::Empty => client.empty_query(),
            Completed::Suspended(held) => {
                client.portal_suspended();
                if let Some(portal) = portal {
                    portal.progress = Progress::Rows(held);
                }
            }
        }
        Ok(())
    }

    /// Executes a command that must be alone in its transaction. As in PostgreSQL it commits without waiting for Sync,
    /// so the messages that follow it, and when they arrive, make no difference.
    async fn run_and_commit(
        &mut self,
        command: &str,
        prepared: Rc<crate::prepared::Prepared>,
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        self.check_not_failed(&prepared)?;
        self.check_outside_block(command, wish)?;
        let completed = self.run(prepared, &[], Wish { alone: true, ..wish }, client).await?;
        self.end_message(client).await?;
        Ok(completed)
    }

    async fn go_on(
        &mut self,
        statement: &crate::portal::Statement,
        mut held: Held,
        formats: &Formats,
        rows_max: Option<u64>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        self.check_not_failed(&statement.prepared.borrow())?;
        let columns = statement.columns.clone().unwrap_or_else(|| [].into());
        let most = rows_max.unwrap_or(u64::MAX);
        let sent = self.send_held(&mut held, &columns, formats, most, self.deadline(), client).await?;
        Ok(match held.rows.is_empty() && held.more.is_none() {
            false => Completed::Suspended(held),
            true => match &**statement.prepared.borrow() {
                write if write.statement().is_some_and(|write| write.target().is_some()) => {
                    Completed::Tag(crate::write::tag(write, sent)?)
                }
                _ => Completed::rows("SELECT", sent),
            },
        })
    }

    /// Handles a Sync message, which ends the implicit transaction. `failed` means that an error has already aborted
    /// it.
    pub async fn sync(&mut self, failed: bool, client: &mut impl Client) -> Result<(), Failure> {
        debug_assert!(!failed || !matches!(self.state, State::Implicit(_)), "the error has aborted it");
        Ok(self.end_message(client).await?)
    }

    /// Closes the portals that end with the transaction.
    pub(crate) fn close_transaction_portals(&mut self) {
        self.portals.retain(Portal::holds);
    }
}

/// The tag of a portal that is executed again after its end.
fn done_tag(statement: &crate::portal::Statement) -> Tag {
    if statement.columns.is_some() { Tag::rows("SELECT", 0) } else { Tag::words("") }
}
