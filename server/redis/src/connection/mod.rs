//! A client's connection. It reads commands, runs them in order, and writes the replies when its input is exhausted.

mod blocking;
mod login;
mod multi;
mod socket;
mod subscribe;

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use self::multi::{Queue, Watched};
use self::socket::Socket;
use self::subscribe::Subscribed;
use crate::client::Client;
use crate::commands::{Call, try_plain_set};
use crate::error::{Error, Result, fail};
use crate::keyspace::Keyspace;
use crate::reply::{OK, Reply};
use crate::transaction::Access;
use crate::{ByteStream, Peer, Server};

/// How many pipelined commands share a transaction, and therefore a WAL sync.
const BATCH_COMMANDS_MAX: usize = 64;
const LOGIN_TIME_MAX: Duration = Duration::from_secs(60);

struct Connection {
    server: Rc<Server>,
    client: Rc<Client>,
    peer: Peer,
    socket: Socket,
    /// `None` until the client has logged in.
    db: Option<Keyspace>,
    /// Pipelined commands that have yet to run.
    batch: Vec<Call>,
    /// The commands since `MULTI`.
    queue: Option<Queue>,
    watched: Watched,
    subscribed: Subscribed,
    is_quitting: bool,
}

pub(crate) async fn serve(server: Rc<Server>, stream: Box<dyn ByteStream>, peer: Peer) -> Result<()> {
    let client = server.clients.add(peer);
    let socket = Socket::new(stream, client.clone());
    let (db, batch, queue, watched, subscribed, is_quitting) = Default::default();
    let mut connection =
        Connection { server, client, peer, socket, db, batch, queue, watched, subscribed, is_quitting };
    if let Err(error) = connection.run().await {
        connection.socket.send(error.into_reply()?).await?;
    }
    connection.socket.flush().await
}

impl Connection {
    /// Any error that this returns ends the connection.
    async fn run(&mut self) -> Result<()> {
        Box::pin(self.log_in_without_password()).await?;
        while !self.is_quitting {
            match self.socket.next_command(self.db.is_some()) {
                Ok(Some(words)) => self.receive(words).await?,
                exhausted => {
                    self.run_batch().await?;
                    exhausted?;
                    self.socket.flush().await?;
                    self.wait().await?;
                }
            }
        }
        Ok(())
    }

    /// Waits for input or for messages to deliver. The future may be dropped.
    async fn wait(&mut self) -> Result<()> {
        let Some(db) = &mut self.db else {
            return tokio::time::timeout(LOGIN_TIME_MAX, self.socket.read()).await.map_err(std::io::Error::from)?;
        };
        let is_subscriber = self.subscribed.count() > 0;
        tokio::select! {
            biased;
            () = self.client.closed.notified(), if is_subscriber => Err(socket::closed()),
            read = self.socket.read() => read,
            ended = db.sql.notification() => ended.map(drop),
            () = self.client.has_messages.notified(), if is_subscriber => Ok(()),
        }
    }

    async fn receive(&mut self, words: Vec<Bytes>) -> Result<()> {
        // A web page can make a browser send a request to this port, with commands in its body.
        if words[0].eq_ignore_ascii_case(b"post") || words[0].eq_ignore_ascii_case(b"host:") {
            return Err(socket::closed());
        }
        let is_exec = words[0].eq_ignore_ascii_case(b"exec");
        match Call::new(words).and_then(|call| self.admit(call)) {
            Err(Error::Command(reason)) if is_exec => {
                self.run_batch().await?;
                (self.queue, self.watched) = Default::default();
                let reason = reason.trim_start_matches("ERR ");
                self.socket.send(Reply::Error(format!("EXECABORT Transaction discarded because of: {reason}"))).await
            }
            Ok(call) if call.command.can_share_transaction() && self.queue.is_none() => {
                self.batch.push(call);
                if self.batch.len() >= BATCH_COMMANDS_MAX { self.run_batch().await } else { Ok(()) }
            }
            call => {
                self.run_batch().await?;
                if let (Some(queue), Err(_)) = (&mut self.queue, &call) {
                    queue.has_failed = true;
                }
                let reply = Box::pin(async { self.dispatch(call?).await }).await;
                self.socket.send(reply.or_else(Error::into_reply)?).await
            }
        }
    }

    /// Fails if the state of the connection forbids the command.
    fn admit(&mut self, call: Call) -> Result<Call> {
        let name = call.command.name;
        if !matches!(name, "auth" | "hello" | "quit" | "reset") {
            self.db()?;
        }
        if self.is_restricted() && !name.ends_with("subscribe") && !matches!(name, "ping" | "quit" | "reset") {
            return fail(format!(
                "Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
            ));
        }
        if self.queue.is_some() && (name.ends_with("subscribe") || matches!(name, "auth" | "hello")) {
            return fail("Command not allowed inside a transaction");
        }
        call.check_memory(&self.server).map(|()| call)
    }

    /// In RESP2, a subscriber could not tell replies from messages.
    fn is_restricted(&self) -> bool {
        self.subscribed.count() > 0 && !self.client.is_resp3.get()
    }

    fn db(&mut self) -> Result<&mut Keyspace> {
        self.db.as_mut().ok_or_else(|| Error::Command("NOAUTH Authentication required.".to_owned()))
    }

    async fn dispatch(&mut self, call: Call) -> Result<Reply> {
        let mut args = call.args();
        match args.command {
            "auth" => self.auth(args).await,
            "hello" => self.hello(args).await,
            "reset" => self.reset().await,
            "quit" => {
                self.is_quitting = true;
                Ok(OK)
            }
            "multi" => self.multi(),
            "exec" => self.exec().await,
            "discard" => self.discard(),
            "watch" => self.watch(args.rest).await,
            _ if self.queue.is_some() => self.queue.get_or_insert_default().push(call),
            "unwatch" => {
                self.watched.clear();
                Ok(OK)
            }
            "subscribe" | "psubscribe" | "unsubscribe" | "punsubscribe" => self.change_subscriptions(args).await,
            "ping" if self.is_restricted() => Ok(Reply::pair("pong", args.optional().cloned().unwrap_or_default())),
            _ => match self.run_alone(&call).await {
                Err(Error::Blocked(blocked)) => self.block(call, *blocked).await,
                result => result,
            },
        }
    }

    async fn run_alone(&mut self, call: &Call) -> Result<Reply> {
        let db = self.db()?;
        if matches!(call.command.name, "set" | "setex")
            && db.transact(Access::Single, async |db| try_plain_set(db, call.args()).await).await?
        {
            return Ok(OK);
        }
        db.transact(call.command.access(), async |db| call.run(db).await).await
    }

    /// Runs the pipelined commands in one transaction. If a statement fails, each runs alone, so that only its own
    /// command gets the error.
    async fn run_batch(&mut self) -> Result<()> {
        let mut calls = std::mem::take(&mut self.batch);
        if calls.len() > 1 && calls.iter().any(|call| call.command.access() == Access::Write) {
            match self.db()?.transact(Access::Write, async |db| multi::run_all(db, &calls).await).await {
                Ok(replies) => return self.socket.send_all(replies).await,
                Err(Error::Sql { .. } | Error::Aborted(_)) => {}
                Err(error) => return Err(error),
            }
        }
        for call in calls.drain(..) {
            let reply = self.run_alone(&call).await.or_else(Error::into_reply)?;
            self.socket.send(reply).await?;
        }
        self.batch = calls;
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.unsubscribe_all();
        self.server.clients.connected.borrow_mut().remove(&self.client.id);
    }
}
