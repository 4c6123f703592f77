//! The message loop of a delegate: the catalog leader's backend for a session that another instance has accepted.

use std::io;

use cairn_sql_session::{CancelFlag, Session, SessionReport, replication};
use cairn_sql_types::SqlError;

use super::{Action, Connection, ConnectionError};
use crate::buffer::Buffered;
use crate::cancel::Registration;
use crate::cluster::control::{Control, DelegateOptions, unexpected_message};
use crate::cluster::directory::{SessionDirectory, refuse};
use crate::handshake::too_many;

/// Opens a delegate, and serves the session's hand-overs until either side ends.
pub(crate) async fn serve_delegate(
    directory: &SessionDirectory,
    peer: Buffered,
    session: SessionReport,
    options: DelegateOptions,
) -> io::Result<()> {
    let (listener, process) = (&directory.listener, session.process);
    if listener.cancels.terminate(process) {
        // The accepting instance tries again.
        return Err(io::Error::other("the session's previous delegate is still open"));
    }
    let Some(registration) = listener.cancels.register_as(process, 0) else { return refuse(peer, &too_many()).await };
    if registration.flag.is_raised() {
        return Err(io::Error::other("this instance is giving up its leadership"));
    }
    let session = match open(directory, session, &registration.flag, options).await {
        Ok(session) => session,
        Err(error) => return refuse(peer, &error).await,
    };
    let mut connection = Connection::new(peer, session, listener.attention.clone());
    if options.is_replication {
        connection.session.disable_moves();
        match replication::connect(&connection.session) {
            Ok(state) => connection.replication = Some(Box::new(state)),
            Err(error) => return refuse(connection.buffered, &error).await,
        }
    }
    directory.participants.borrow_mut().insert(process, Vec::new());
    let ended = connection.serve_handovers(directory, &registration).await;
    directory.participants.borrow_mut().remove(&process);
    connection.session.close();
    connection.finish(ended).await.map_err(|error| io::Error::other(error.to_string()))
}

async fn open(
    directory: &SessionDirectory,
    report: SessionReport,
    cancel: &CancelFlag,
    options: DelegateOptions,
) -> Result<Session, SqlError> {
    let mut session = Session::open_delegate(&directory.listener.core, report, cancel.clone())?;
    if options.is_login {
        session.check_connection_limits().await?;
    }
    if !options.files {
        session.deny_files();
    }
    if let Some(log) = &directory.services.audit {
        session.start_audit(log.clone());
    }
    Ok(session)
}

impl Connection {
    async fn serve_handovers(
        &mut self,
        directory: &SessionDirectory,
        registration: &Registration,
    ) -> Result<(), ConnectionError> {
        Control::Accepted(directory.id).queue(&mut self.buffered)?;
        let mut unprocessed = Vec::new();
        loop {
            self.session.suspend_delegate();
            let next = async {
                self.buffered.flush().await?;
                Control::receive_after(&mut self.buffered, Some(&mut unprocessed)).await
            };
            let message = tokio::select! {
                biased;
                message = next => message?,
                error = terminated(&registration.flag) => return Err(ConnectionError::Fatal(error)),
            };
            let answer = match message {
                Control::Reclaim => Control::Input(std::mem::take(&mut unprocessed)),
                Control::Move(image) => {
                    let participants = directory.participants.borrow_mut().insert(registration.process, Vec::new());
                    // A failed arrival must answer the message that has caused it, which follows at once.
                    while !image.has_message() && self.replication.is_none() && self.buffered.next()?.is_none() {
                        if !self.buffered.read().await? {
                            return Ok(());
                        }
                    }
                    self.arrive_from_instance(*image, participants.unwrap_or_default())?;
                    Control::Accepted(directory.id).send(&mut self.buffered).await?;
                    if !self.run_delegate().await? {
                        return Ok(());
                    }
                    // A session leaves the catalog shard before it has locks or participants.
                    Control::Move(self.depart_to_instance().0)
                }
                _ => return Err(unexpected_message().into()),
            };
            answer.queue(&mut self.buffered)?;
        }
    }

    /// Processes the relayed messages. Returns `true` if the session must return, and `false` if it has ended.
    async fn run_delegate(&mut self) -> Result<bool, ConnectionError> {
        let mut is_ready = false;
        loop {
            let action = self.next_action()?;
            let was_ready = std::mem::replace(&mut is_ready, matches!(action, Some(Action::Simple(_) | Action::Sync)));
            match action {
                // On its own instance, an idle session survives a failure of this one.
                None if was_ready && self.session.should_return() => return Ok(true),
                None => {
                    self.flush_before_waiting().await?;
                    self.commits = self.session.proof().commits;
                    if !self.wait_for_bytes().await? {
                        return Ok(false);
                    }
                }
                Some(Action::End) => return Ok(false),
                Some(action) => self.perform(action).await?,
            }
            if self.interrupted.is_some() {
                return Ok(true);
            }
        }
    }
}

/// Waits until the session is terminated, and discards cancel requests.
async fn terminated(flag: &CancelFlag) -> SqlError {
    loop {
        flag.raised().await;
        let error = flag.error();
        if error.fields().fatal {
            return error;
        }
        flag.clear();
    }
}
