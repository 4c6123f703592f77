//! The message loop of a session on the instance that has accepted it, and its hand-over to the catalog leader.
//!
//! All connections that a hand-over needs are opened before the session's state leaves. If that fails, only the
//! statement fails. The session ends if the catalog leader is lost while it has the state.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Waker};

use cairn_sql_session::{CancelFlag, Session, SignalKind};
use cairn_sql_types::{SqlError, SqlState};

use super::moves::{ParticipantHost, serve_open_participant};
use super::{Connection, ConnectionError};
use crate::buffer::Buffered;
use crate::cancel::Registration;
use crate::cluster::control::{Control, DelegateOptions, VERSION, unexpected_message};
use crate::cluster::link::{CatalogLink, LeaderPath};
use crate::cluster::relay::{Relay, Stop, poll_read};
use crate::stream::Stream;

/// An accepted session's handle to its delegate, which is opened at the first hand-over.
pub(super) struct DelegateHandle {
    link: Rc<CatalogLink>,
    process: i32,
    cancel: CancelFlag,
    options: DelegateOptions,
    /// The connection to the idle delegate, and its catalog leader.
    idle: Option<(Buffered, LeaderPath)>,
}

/// The connections of one hand-over.
struct Handover {
    delegate: Buffered,
    leader: LeaderPath,
    participants: Vec<Stream>,
}

impl DelegateHandle {
    pub(super) fn new(link: &Rc<CatalogLink>, registration: &Registration, options: DelegateOptions) -> Self {
        Self {
            link: link.clone(),
            process: registration.process,
            cancel: registration.flag.clone(),
            options,
            idle: None,
        }
    }

    /// Puts a new session on this instance's coordinator. Only the catalog leader can check a connection limit.
    pub(super) async fn admit(&mut self, session: &mut Session) -> Result<(), SqlError> {
        session.mark_accepted();
        if self.options.is_replication || session.has_connection_limit() {
            self.idle = Some(self.open(session, true).await.map_err(|mut error| {
                if error.state() == SqlState::SERIALIZATION_FAILURE {
                    error.fields_mut().state = SqlState::CANNOT_CONNECT_NOW;
                }
                error
            })?);
        }
        Ok(())
    }

    async fn open(&self, session: &Session, is_login: bool) -> Result<(Buffered, LeaderPath), SqlError> {
        let session = Box::new(session.report());
        self.link
            .open(Control::OpenDelegate {
                version: VERSION,
                session,
                options: DelegateOptions { is_login, ..self.options },
            })
            .await
    }

    /// Takes the connection to the idle delegate, unless that has ended or its leader is silent.
    fn take_idle(&mut self) -> Option<(Buffered, LeaderPath)> {
        let (mut delegate, leader) = self.idle.take()?;
        let is_quiet = poll_read(&mut Context::from_waker(Waker::noop()), true, &mut delegate).is_pending();
        (is_quiet && delegate.is_idle() && self.link.with_leader(|it| it.id) == Some(leader.id))
            .then_some((delegate, leader))
    }

    async fn connect(&self, session: &Session, idle: Option<(Buffered, LeaderPath)>) -> Result<Handover, SqlError> {
        let (delegate, leader) = match idle {
            Some(idle) => idle,
            None => self.open(session, false).await?,
        };
        let mut participants = Vec::new();
        for _ in 0..session.count_participants() {
            let (peer, _) = self.link.open(Control::Participant(self.process)).await?;
            participants.push(peer.into_stream().map_err(|error| SqlError::new(error.state(), error.to_string()))?);
        }
        Ok(Handover { delegate, leader, participants })
    }

    /// Passes cancel requests on to the delegate until the session is terminated. An idle delegate would discard a
    /// request, so it stays pending until the session has arrived.
    async fn forward_signals(&self, has_arrived: bool, is_pending: &mut bool, is_cancelled: &Cell<bool>) -> SqlError {
        loop {
            if has_arrived && std::mem::take(is_pending) {
                self.link.signal_delegate(self.process, SignalKind::Cancel);
            }
            self.cancel.raised().await;
            let error = self.cancel.error();
            if error.fields().fatal {
                self.link.signal_delegate(self.process, SignalKind::Terminate);
                return error;
            }
            self.cancel.clear();
            *is_pending = true;
            is_cancelled.set(true);
        }
    }
}

impl Connection {
    /// Serves an accepted session to its end.
    pub(super) async fn run_accepted(&mut self, mut handle: DelegateHandle) -> Result<(), ConnectionError> {
        while handle.options.is_replication || self.run_on_coordinator().await? {
            if !self.is_in_statement() {
                // The request was meant for an earlier statement.
                drop(self.session.take_cancel_request());
            }
            let idle = handle.take_idle();
            if idle.is_none() {
                self.session.forget_delegate();
            }
            let connected = self.session.interruptible(handle.connect(&self.session, idle)).await;
            match connected.and_then(|connected| connected) {
                Ok(handover) => {
                    if !self.hand_over(&mut handle, handover).await? {
                        break;
                    }
                }
                Err(error) if error.state() == SqlState::ADMIN_SHUTDOWN => return Err(ConnectionError::Fatal(error)),
                Err(error) => self.fail_move(error)?,
            }
        }
        Ok(())
    }

    /// Runs the session in its delegate. Returns `true` when it is back, and `false` if it has ended there.
    async fn hand_over(&mut self, handle: &mut DelegateHandle, handover: Handover) -> Result<bool, ConnectionError> {
        let Handover { mut delegate, leader, participants } = handover;
        handle.link.coordinator.count_handover();
        self.repeat_unnamed_statement();
        let mut relay = Relay::default();
        self.interrupted.iter().for_each(|action| relay.record_request(action.message_type()));
        // The table locks stay listed here until the delegate has its own. DDL could otherwise run in between.
        let (mut image, locks) = self.depart_to_instance();
        let (departed, opened) = (self.session.take_departed_participants(), participants.len());
        debug_assert_eq!(departed.len(), opened, "a participant without a connection would lose its writes");
        let shard = handle.link.instance.participant_listener();
        for (participant, stream) in departed.into_iter().zip(participants) {
            let host = shard.as_ref().filter(|shard| participant.runs_on(&shard.core)).map(ParticipantHost::of);
            let lost = Box::pin(handle.link.clone().until_lost(leader.clone()));
            image.cancel_keys.push(serve_open_participant(participant, stream, host, lost));
        }
        Control::Move(image).queue(&mut delegate)?;
        let (mut locks, mut lost) = (Some(locks), pin!(handle.link.clone().until_lost(leader.clone())));
        let (mut is_cancel_pending, is_cancelled) = (false, relay.is_cancelled.clone());
        let returned = loop {
            let next = tokio::select! {
                biased;
                error = handle.forward_signals(locks.is_none(), &mut is_cancel_pending, &is_cancelled) => {
                    return Err(ConnectionError::Fatal(error));
                }
                next = relay_until_control(&mut relay, &mut self.buffered, &mut delegate) => next?,
                () = &mut lost => None,
            };
            match next {
                // The delegate now holds the transaction's table locks.
                Some(Control::Accepted(_)) => drop(locks.take()),
                Some(Control::Move(image)) => break image,
                _ => {
                    // A delegate on a broken path may not learn that its connection has closed.
                    let ended = relay.outcome().inspect_err(|_| handle.link.clone().end_lost_delegate(handle.process));
                    return ended.map(|()| false);
                }
            }
        };
        handle.idle = Some((delegate, leader));
        // The session's statements are bound on arrival. Without a current catalog it is handed over again.
        self.session.wait_for_catalog().await;
        self.arrive_from_instance(*returned, Vec::new())?;
        if is_cancelled.get() && self.is_in_statement() {
            // The delegate discards a request that crosses the returning statement.
            handle.cancel.raise();
        }
        self.fail_if_cancelled()?;
        Ok(true)
    }
}

/// Relays until the delegate sends a control message, or `None` if the delegate is lost. When the session returns, the
/// messages that the delegate has not processed become the client's next input.
async fn relay_until_control(
    relay: &mut Relay,
    client: &mut Buffered,
    delegate: &mut Buffered,
) -> io::Result<Option<Control>> {
    let Stop::Control = poll_fn(|context| relay.poll(context, client, delegate)).await? else { return Ok(None) };
    let message = Control::receive(delegate).await.ok();
    if let Some(Control::Move(_)) = message {
        let Ok(input) = reclaim_input(delegate).await else { return Ok(None) };
        client.prepend_input(input);
    }
    Ok(message)
}

async fn reclaim_input(delegate: &mut Buffered) -> io::Result<Vec<u8>> {
    Control::Reclaim.send(delegate).await?;
    match Control::receive(delegate).await? {
        Control::Input(input) => Ok(input),
        _ => Err(unexpected_message()),
    }
}
