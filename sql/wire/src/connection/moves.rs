//! The part of the message loop that moves a connection between the catalog shard and the shards' coordinators.

use std::io;
use std::rc::Rc;

use cairn_sql_protocol::frontend::{self, Bind, Frontend};
use cairn_sql_session::{MovingSession, Session};

use super::{Action, Connection, ConnectionError};
use crate::buffer::{Buffered, DetachedBuffers};
use crate::cancel::Registration;
use crate::response_signal::ResponseSignal;
use crate::stream::Stream;

/// A connection on its way to another core.
pub(crate) struct MovingConnection {
    pub(crate) session: MovingSession,
    buffers: DetachedBuffers,
    skipping: bool,
    /// The message that asked for the move, unless it is still in the input buffer.
    interrupted: Option<Action>,
    step_start: (usize, usize),
    /// Set if the connection has ended. The catalog shard closes it.
    pub(crate) ended: Option<Result<(), ConnectionError>>,
}

impl Connection {
    /// Follows a move request from the catalog shard, and returns when the session is back and no message is
    /// interrupted. Returns `false` if the client has closed the connection.
    pub(super) async fn run_on_coordinators(&mut self) -> Result<bool, ConnectionError> {
        while self.interrupted.is_some() {
            self.buffered.make_detachable().await?;
            let moving = self.depart(None)?;
            let link = self.coordinators.as_mut().expect("only a session with coordinators moves");
            let mut returned = tokio::select! {
                biased;
                returned = link.send_and_wait(moving) => returned?,
                never = self.session.detect_local_deadlocks() => match never {},
            };
            let ended = returned.ended.take();
            self.arrive(*returned)?;
            if let Some(ended) = ended {
                return ended.map(|()| false);
            }
            match self.interrupted.take() {
                // The client cannot expect that such a statement is outdated, but DDL may have locked its tables during
                // the move. Its Parse waits for that DDL when it is repeated here.
                Some(Action::Execute { .. }) if self.step_was_unnamed_statement() => {
                    self.buffered.roll_back_to(self.step_start);
                }
                Some(action) => self.perform(action).await?,
                None => {}
            }
        }
        Ok(true)
    }

    /// Returns whether the last step did nothing but prepare, bind and describe the unnamed statement for an Execute.
    /// Those messages can be repeated.
    fn step_was_unnamed_statement(&self) -> bool {
        let mut input = self.buffered.last_consumed(self.buffered.mark().0 - self.step_start.0);
        let mut messages = std::iter::from_fn(|| {
            let frame = frontend::next(input).ok()??;
            input = &input[frame.length..];
            frame.decode().ok()
        });
        matches!(messages.next(), Some(Frontend::Parse { name: "", .. }))
            && matches!(messages.next(), Some(Frontend::Bind(Bind { portal: "", statement: "", .. })))
            && matches!(messages.find(|it| !matches!(it, Frontend::Describe { .. })), Some(Frontend::Execute { .. }))
    }

    /// Creates the connection of a session's copy, which has a socket only during [`Self::serve_copy`].
    pub(crate) fn for_copy(copy: Session, attention: Rc<ResponseSignal>) -> Self {
        Self::new(Buffered::detached(), copy, attention)
    }

    /// Serves a client in a session's copy until it moves on or ends. The copy is then idle.
    pub(crate) async fn serve_copy(
        &mut self,
        moving: Box<MovingConnection>,
    ) -> Result<Box<MovingConnection>, ConnectionError> {
        self.keepalive = self.session.keepalive();
        self.arrive(*moving)?;
        let ended = match self.run_copy().await {
            Ok(true) => None,
            ended => Some(ended.map(drop)),
        };
        if ended.is_some() {
            self.session.statement_failed();
        }
        Ok(self.depart(ended)?)
    }

    /// Processes messages on a coordinator. Returns `true` if the session must move, and `false` if the client has closed
    /// the connection.
    async fn run_copy(&mut self) -> Result<bool, ConnectionError> {
        while self.session.can_stay_on_coordinator() {
            let action = match self.interrupted.take() {
                None => self.step()?,
                interrupted => interrupted,
            };
            match action {
                None => {
                    self.flush_before_waiting().await?;
                    if !self.wait_for_bytes().await? {
                        return Ok(false);
                    }
                }
                Some(Action::Sync) if self.try_sync() => {}
                Some(Action::End) => return Ok(false),
                Some(Action::HandOver) if Box::pin(self.session.wait_to_parse()).await => {}
                Some(Action::HandOver | Action::Long(_) | Action::Call(_)) => self.interrupted = action,
                Some(action) => self.perform(action).await?,
            }
            if self.interrupted.is_some() {
                break;
            }
        }
        Ok(true)
    }

    /// Serves the participant of a transaction that was handed over, until the catalog shard closes its pipe.
    pub(crate) async fn serve_participant(
        participant: Session,
        pipe: Stream,
        _registration: Registration,
        attention: Rc<ResponseSignal>,
    ) {
        let mut connection = Self::new(Buffered::new(pipe), participant, attention);
        let ended = connection.run().await;
        connection.session.close();
        // The catalog shard reports the loss of a participant.
        let _ = connection.finish(ended).await;
    }

    async fn perform(&mut self, action: Action) -> Result<(), ConnectionError> {
        match action {
            Action::Simple(text) => self.simple(&text).await,
            Action::Execute { portal, rows_max, last } => self.execute(&portal, rows_max, last).await,
            Action::Long(message) => self.long(message).await,
            Action::Call(message) => self.call(&message).await,
            Action::Sync => self.sync().await,
            Action::Flush => self.flush_within_timeout().await,
            Action::HandOver | Action::End => Ok(()),
        }
    }

    fn depart(&mut self, ended: Option<Result<(), ConnectionError>>) -> io::Result<Box<MovingConnection>> {
        let (buffers, session) = (self.buffered.take_all()?, self.session.depart());
        let (skipping, interrupted) = (self.skipping, self.interrupted.take());
        Ok(Box::new(MovingConnection { session, buffers, skipping, interrupted, step_start: self.step_start, ended }))
    }

    fn arrive(&mut self, moving: MovingConnection) -> Result<(), ConnectionError> {
        let MovingConnection { session, buffers, skipping, interrupted, step_start, ended: _ } = moving;
        (self.skipping, self.interrupted, self.step_start) = (skipping, interrupted, step_start);
        self.buffered.restore_all(buffers)?;
        self.session.arrive(session).map_err(ConnectionError::Fatal)
    }
}
