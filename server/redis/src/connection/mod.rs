//! A client's connection. It reads commands, runs them in order, and writes the replies when its input is exhausted.

mod batch;
mod blocking;
mod login;
mod multi;
mod shared;
mod socket;
mod subscribe;

use std::pin::Pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;

pub(crate) use self::multi::Watches;
use self::multi::{Queue, Watched};
use self::shared::Pipeline;
pub(crate) use self::shared::SharedQueues;
use self::socket::Socket;
use crate::client::Client;
use crate::commands::Call;
use crate::error::{Error, Result, fail};
use crate::keyspace::Keyspace;
use crate::reply::{OK, Reply};
use crate::{ByteStream, Peer, Server, cluster, eviction};

/// How many pipelined commands share a transaction, and therefore a WAL sync.
const BATCH_COMMANDS_MAX: usize = 512;

struct Connection {
    server: Rc<Server>,
    client: Rc<Client>,
    peer: Peer,
    socket: Socket,
    /// `None` until the client has logged in.
    db: Option<Keyspace>,
    /// Pipelined commands that have yet to run.
    batch: Vec<Call>,
    /// They are here while another client may run them.
    pipeline: Rc<Pipeline>,
    /// The commands since `MULTI`.
    queue: Option<Queue>,
    watched: Watched,
    is_quitting: bool,
}

/// The future is boxed, so that its code is compiled in this crate, where the commands can be inlined into it.
#[inline(never)]
pub(crate) fn serve(
    server: Rc<Server>,
    stream: Box<dyn ByteStream>,
    peer: Peer,
) -> Pin<Box<dyn Future<Output = Result<()>>>> {
    Box::pin(serve_client(server, stream, peer))
}

async fn serve_client(server: Rc<Server>, stream: Box<dyn ByteStream>, peer: Peer) -> Result<()> {
    let client = server.clients.add(peer);
    let socket = Socket::new(stream, client.clone(), server.clone());
    let (db, batch, queue, watched, is_quitting) = Default::default();
    let pipeline = Rc::new(Pipeline::new(client.clone()));
    let mut connection = Connection { server, client, peer, socket, db, batch, pipeline, queue, watched, is_quitting };
    let ended = connection.run().await;
    let timeout = if connection.db.is_some() { Duration::MAX } else { connection.server.authentication_timeout.get() };
    let last_replies = async {
        if let Err(error) = ended {
            connection.socket.send(error.into_reply()?).await?;
        }
        connection.socket.flush().await
    };
    tokio::time::timeout(timeout, last_replies).await.map_err(std::io::Error::from)?
}

impl Connection {
    /// Any error that this returns ends the connection.
    async fn run(&mut self) -> Result<()> {
        self.server.stats.borrow_mut().connections += 1;
        if self.server.clients.connected.borrow().len() > self.server.settings.get().clients_max {
            return Err(self.server.refuse_client());
        }
        Box::pin(self.log_in_without_password()).await?;
        while !self.is_quitting {
            if self.db.is_none() {
                let timeout = self.server.authentication_timeout.get();
                Box::pin(tokio::time::timeout(timeout, self.await_login())).await.map_err(std::io::Error::from)??;
                continue;
            }
            match self.socket.next_command(true) {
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

    /// Answers commands until the client has logged in or quits.
    async fn await_login(&mut self) -> Result<()> {
        while self.db.is_none() && !self.is_quitting {
            match self.socket.next_command(false)? {
                Some(words) => self.receive(words).await?,
                None => {
                    self.socket.flush().await?;
                    self.socket.read().await?;
                }
            }
        }
        Ok(())
    }

    /// Waits for input or for messages to deliver. The future may be dropped.
    async fn wait(&mut self) -> Result<()> {
        let Some(db) = &mut self.db else { return Ok(()) };
        let gets_messages = self.client.is_resp3.get() || self.client.is_subscriber();
        tokio::select! {
            biased;
            () = self.client.closed.notified() => Err(socket::closed()),
            read = self.socket.read() => read,
            ended = db.sql.notification() => ended.map(drop),
            () = self.client.has_messages.notified(), if gets_messages => Ok(()),
        }
    }

    async fn receive(&mut self, words: Vec<Bytes>) -> Result<()> {
        // A web page can make a browser send a request to this port, with commands in its body.
        if words[0].eq_ignore_ascii_case(b"post") || words[0].eq_ignore_ascii_case(b"host:") {
            return Err(socket::closed());
        }
        if eviction::is_due(&self.server) && self.db.is_some() {
            Box::pin(eviction::before_command(&self.server)).await;
        }
        let is_exec = words[0].eq_ignore_ascii_case(b"exec");
        let server = self.server.clone();
        match Call::admit(words, &server, |call| self.admit(call)) {
            Ok(call) if call.command.can_share_transaction() && self.may_batch() => {
                self.batch.push(call);
                if self.batch.len() >= BATCH_COMMANDS_MAX { Box::pin(self.run_batch()).await } else { Ok(()) }
            }
            call => Box::pin(self.run_after_batch(call, is_exec)).await,
        }
    }

    async fn run_after_batch(&mut self, call: Result<Call>, is_exec: bool) -> Result<()> {
        self.run_batch().await?;
        if let (Some(queue), Err(_)) = (&mut self.queue, &call) {
            queue.has_failed = true;
        }
        let reply = match call {
            Ok(call) => self.run_counted(call).await.or_else(Error::into_reply)?,
            Err(Error::Command(reason)) if is_exec => {
                (self.queue, self.watched) = Default::default();
                Reply::Error(format!(
                    "EXECABORT Transaction discarded because of: {}",
                    reason.trim_start_matches("ERR ")
                ))
            }
            Err(error) => error.into_reply()?,
        };
        self.reply(reply).await
    }

    fn may_batch(&self) -> bool {
        self.queue.is_none() && !self.is_restricted() && !self.client.has_command_state()
    }

    /// Ends a command that has run outside a batch.
    async fn reply(&mut self, reply: Reply) -> Result<()> {
        let is_wanted = self.client.finish_command(self.queue.is_some()) || matches!(reply, Reply::Push(_));
        if is_wanted { self.socket.send(reply).await } else { Ok(()) }
    }

    async fn run_counted(&mut self, call: Call) -> Result<Reply> {
        let own = call.is_of_connection().then(|| (call.clone(), Instant::now()));
        let result = self.dispatch(call).await;
        if let Some((call, started)) = own {
            call.count(&self.server, started.elapsed(), &result);
        }
        result
    }

    /// Fails if the state of the connection forbids the command.
    fn admit(&mut self, call: Call) -> Result<Call> {
        let name = call.command.name;
        self.client.last_command.set(name);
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
        // A transaction stays on the instance of its first key.
        if cluster::divides(&self.server, self.client.database.get())
            && self.watched.is_empty()
            && self.queue.as_ref().is_none_or(Queue::is_empty)
        {
            self.server.cluster.check_owner(&call, &self.client)?;
        }
        call.check_memory(&self.server).map(|()| call)
    }

    /// In RESP2, a subscriber could not tell replies from messages.
    fn is_restricted(&self) -> bool {
        self.client.is_subscriber() && !self.client.is_resp3.get()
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
            name if name.ends_with("subscribe") => self.change_subscriptions(args).await,
            "ping" if self.is_restricted() => Ok(Reply::pair("pong", args.optional().cloned().unwrap_or_default())),
            _ => match self.run_alone(&call).await {
                Err(Error::Blocked(blocked)) => self.block(call, *blocked).await,
                result => result,
            },
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.unsubscribe_all();
        self.server.clients.connected.borrow_mut().remove(&self.client.id);
    }
}
