//! A client's connection.
//!
//! ```text
//!   socket --> receive --> queue --> workers, each with a session --> outbox --> socket
//! ```
//!
//! A worker does not wait for its commits to become durable: the outbox does. Further workers start only while requests
//! are left waiting, as they are behind a slow query or on an instance that forwards its statements.

mod execute;
mod input;
mod outbox;
mod worker;
mod write_order;

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;

use cairn_cql_protocol::frame::{BODY_BYTES_MAX, Compression};
use cairn_cql_protocol::request::{Control, needs_session};
use cairn_cql_protocol::response::{Event, Response};
use cairn_sql_access::{ClientAddress, Session};
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;

use input::{Frame, Input};
use outbox::Outbox;
use worker::Queue;
use write_order::WriteOrder;

use crate::budget::Quota;
use crate::{ByteStream, Error, Result, Server};

const LOGIN_BODY_BYTES_MAX: usize = 64 << 10;
const EVENT_STREAM: i16 = -1;

/// A client that has logged in.
struct Client {
    server: Rc<Server>,
    address: ClientAddress,
    user: String,
    /// Each further session logs in with it.
    password: Option<Vec<u8>>,
    quota: Quota,
    keyspace: RefCell<String>,
    /// Whether the client has registered for each kind of event.
    events: RefCell<[bool; 3]>,
    queue: Queue,
    write_order: WriteOrder,
    outbox: Rc<Outbox>,
}

/// A role, with its first session.
struct Login {
    user: String,
    password: Option<Vec<u8>>,
    quota: Quota,
    session: Session,
}

impl Login {
    async fn open(server: &Server, address: ClientAddress, user: &str, password: Option<&[u8]>) -> Result<Self> {
        let mut session = server.log_in(address, user, password).await?;
        let quota = Quota::read(&mut session, user, &server.usage).await?;
        Ok(Self { user: user.to_owned(), password: password.map(<[u8]>::to_vec), quota, session })
    }
}

pub(crate) async fn serve(server: Rc<Server>, stream: Box<dyn ByteStream>, address: ClientAddress) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(stream);
    let (outbox, sending) = Outbox::new(writer);
    let (timeout, has_logged_in) = (server.options.authentication_timeout, Rc::new(Cell::new(false)));
    let logged_in = has_logged_in.clone();
    let receiving = async move {
        let mut input = Input::new(reader, outbox.clone());
        if let Some(Login { user, password, quota, session }) = log_in(&server, address, &mut input, &outbox).await {
            logged_in.set(true);
            let (keyspace, events, queue, write_order) = Default::default();
            let client = Rc::new(Client {
                server,
                address,
                user,
                password,
                quota,
                keyspace,
                events,
                queue,
                write_order,
                outbox,
            });
            // As a task, these are not polled for each request.
            let (mut background, shared) = (JoinSet::new(), client.clone());
            background.spawn_local(async move {
                tokio::select! {
                    biased;
                    () = worker::supervise(&shared, session) => {}
                    () = shared.send_events() => {}
                }
            });
            tokio::select! {
                biased;
                () = client.receive(&mut input) => {}
                _ = background.join_next() => {}
            }
        }
    };
    // The outbox ends after its last reply, once everything else has been dropped.
    let mut tasks = JoinSet::new();
    tasks.spawn_local(receiving);
    // The timeout covers the replies too, which a client can leave unread.
    let mut sending = std::pin::pin!(sending);
    match tokio::time::timeout(timeout, &mut sending).await {
        Err(_) if has_logged_in.get() => sending.await,
        ended => ended?,
    }
}

/// Answers requests until the client has logged in. Returns `None` if the connection ends first.
async fn log_in(server: &Server, address: ClientAddress, input: &mut Input, outbox: &Outbox) -> Option<Login> {
    let (mut is_started, mut login) = (false, None);
    while login.is_none() {
        let Frame { header, body } = input.next(LOGIN_BODY_BYTES_MAX).await?;
        let answer = async {
            match Control::decode(&header, &body)? {
                Control::Options => Ok(Response::supported()),
                Control::Startup(options) if !is_started => {
                    outbox.compression.set(check_startup(&options)?);
                    login = log_in_without_password(server, address).await?;
                    is_started = true;
                    Ok(if login.is_some() { Response::ready() } else { Response::authenticate() })
                }
                Control::AuthResponse(token) if is_started => {
                    login = Some(authenticate(server, address, token).await?);
                    Ok(Response::auth_success())
                }
                _ => Err(Error::Protocol("Unexpected message before the login".to_owned())),
            }
        };
        outbox.reply(header.stream, answer.await).await;
    }
    login
}

fn check_startup(options: &[(&str, &str)]) -> Result<Option<Compression>> {
    let option = |name: &str| options.iter().find(|own| own.0 == name).map(|own| own.1);
    if !option("CQL_VERSION").is_some_and(|version| version.starts_with(['3', '4'])) {
        return Err(Error::Protocol("STARTUP needs the option CQL_VERSION with version 3".to_owned()));
    }
    option("COMPRESSION").map(Compression::named).transpose()
}

async fn log_in_without_password(server: &Server, address: ClientAddress) -> Result<Option<Login>> {
    if server.options.requires_password {
        return Ok(None);
    }
    match Login::open(server, address, &server.options.superuser, None).await {
        // Another instance of the cluster requires passwords.
        Err(error) if error.state().starts_with("28") => Ok(None),
        login => login.map(Some),
    }
}

/// Logs in with a SASL PLAIN token.
async fn authenticate(server: &Server, address: ClientAddress, token: &[u8]) -> Result<Login> {
    let parts: Vec<&[u8]> = token.splitn(3, |byte| *byte == 0).collect();
    let [_, user, password] = parts[..] else {
        return Err(Error::BadCredentials("The token must contain a user name and a password".to_owned()));
    };
    let user = String::from_utf8_lossy(user).into_owned();
    match Login::open(server, address, &user, Some(password)).await {
        Err(error) if error.state().starts_with("28") => {
            Err(Error::BadCredentials(format!("Provided username {user} and/or password are incorrect")))
        }
        login => login,
    }
}

impl Client {
    async fn open_session(&self) -> Result<Session> {
        self.server.log_in(self.address, &self.user, self.password.as_deref()).await
    }

    async fn receive(&self, input: &mut Input) {
        while let Some(frame) = input.next(BODY_BYTES_MAX).await {
            match needs_session(&frame.header) {
                true => self.queue.push(frame).await,
                false => self.outbox.reply(frame.header.stream, self.control(&frame)).await,
            }
        }
    }

    fn control(&self, frame: &Frame) -> Result<Response> {
        match Control::decode(&frame.header, &frame.body)? {
            Control::Options => Ok(Response::supported()),
            Control::Register(kinds) => {
                for kind in kinds {
                    let at = Event::KINDS.iter().position(|known| *known == kind);
                    self.events.borrow_mut()
                        [at.ok_or_else(|| Error::Protocol(format!("Unknown event type {kind}")))?] = true;
                }
                Ok(Response::ready())
            }
            _ => Err(Error::Protocol("The client has already logged in".to_owned())),
        }
    }

    /// Ends if the client has missed events, so that it reconnects and reads the schema again.
    async fn send_events(&self) {
        let mut events = self.server.events.subscribe();
        loop {
            let (received, wanted) = (events.recv().await, *self.events.borrow());
            match received {
                Ok(event) if wanted[event.kind()] => self.outbox.reply(EVENT_STREAM, Ok(event.to_response())).await,
                Ok(_) => {}
                Err(RecvError::Lagged(_)) if !wanted.contains(&true) => {}
                Err(_) => return,
            }
        }
    }
}

/// Returns what a buffered message counts against a limit of [`BODY_BYTES_MAX`] bytes.
fn buffered_size(body: &[u8]) -> u32 {
    (body.len() + 1024).min(BODY_BYTES_MAX) as u32
}
