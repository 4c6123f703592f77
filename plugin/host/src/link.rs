//! The connection between the coordinator and one agent. Both sides send requests, and answers arrive in any order.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::rc::Rc;

use cairn_plugin::messages::Reply;
use cairn_sql_exec::core::LocalFuture;
use cairn_sql_exec::core::replica_sets::PeerConnection;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{oneshot, watch};
use tokio::task::spawn_local;

use crate::error::{Result, link_lost};
use crate::protocol::{Answer, Message, RemoteError, unexpected};

const FRAME_BYTES_MAX: u32 = 128 << 20;

/// A message with the number of its request.
#[derive(Serialize, Deserialize)]
enum Frame {
    Request(u64, Box<Message>),
    Answer(u64, Result<Answer, RemoteError>),
}

/// One end of a transport.
pub(crate) struct Channel(UnboundedSender<Frame>, UnboundedReceiver<Frame>);

impl Channel {
    /// Returns both ends of a channel within this thread.
    pub(crate) fn pair() -> (Self, Self) {
        let (there, back) = (unbounded_channel(), unbounded_channel());
        (Self(there.0, back.1), Self(back.0, there.1))
    }

    /// Returns a channel over an authenticated connection.
    pub(crate) fn over(stream: Box<dyn PeerConnection>) -> Self {
        let ((own, Self(received, to_send)), (input, output)) = (Self::pair(), tokio::io::split(stream));
        spawn_local(async move {
            let ended = tokio::select! {
                ended = read_frames(BufReader::new(input), &received) => ended,
                ended = write_frames(output, to_send) => ended,
                () = received.closed() => Ok(()),
            };
            tracing::debug!(?ended, "a plugin link has closed");
        });
        own
    }
}

async fn read_frames(mut input: impl AsyncRead + Unpin, received: &UnboundedSender<Frame>) -> io::Result<()> {
    loop {
        let length = input.read_u32().await?;
        if length > FRAME_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut bytes = vec![0; length as usize];
        input.read_exact(&mut bytes).await?;
        received
            .send(postcard::from_bytes(&bytes).map_err(io::Error::other)?)
            .map_err(|_| io::ErrorKind::BrokenPipe)?;
    }
}

async fn write_frames(mut output: impl AsyncWrite + Unpin, mut frames: UnboundedReceiver<Frame>) -> io::Result<()> {
    while let Some(frame) = frames.recv().await {
        let mut bytes = postcard::to_extend(&frame, vec![0; 4]).map_err(io::Error::other)?;
        let length = u32::try_from(bytes.len() - 4).map_err(io::Error::other)?;
        bytes[..4].copy_from_slice(&length.to_be_bytes());
        output.write_all(&bytes).await?;
        output.flush().await?;
    }
    Ok(())
}

pub(crate) struct Link {
    outgoing: UnboundedSender<Frame>,
    waiting: RefCell<HashMap<u64, oneshot::Sender<Result<Answer, RemoteError>>>>,
    numbers_used: Cell<u64>,
    is_closed: watch::Sender<bool>,
    /// Whether the last answer closes it.
    is_draining: Cell<bool>,
}

impl Link {
    /// Starts a task for each incoming request, in their order. `serve` is dropped when the link closes.
    pub(crate) fn start(
        Channel(outgoing, mut incoming): Channel,
        serve: impl Fn(Message) -> LocalFuture<Result<Answer>> + 'static,
    ) -> Rc<Self> {
        let (is_closed, mut closing) = watch::channel(false);
        let link = Rc::new(Self {
            outgoing,
            waiting: RefCell::default(),
            numbers_used: Cell::new(0),
            is_closed,
            is_draining: Cell::new(false),
        });
        let own = link.clone();
        spawn_local(async move {
            loop {
                let frame = tokio::select! {
                    biased;
                    _ = closing.changed() => None,
                    frame = incoming.recv() => frame,
                    () = own.outgoing.closed() => None,
                };
                match frame {
                    Some(Frame::Request(number, message)) => {
                        let (answer, outgoing) = (serve(*message), own.outgoing.clone());
                        spawn_local(async move {
                            outgoing.send(Frame::Answer(number, answer.await.map_err(RemoteError::from))).is_ok()
                        });
                    }
                    Some(Frame::Answer(number, answer)) => {
                        if let Some(caller) = own.waiting.borrow_mut().remove(&number) {
                            // The caller may have stopped waiting.
                            let _ = caller.send(answer);
                        }
                        if own.is_draining.get() {
                            own.close_when_idle();
                        }
                    }
                    None => return own.close(),
                }
            }
        });
        link
    }

    /// Returns a number that this side has not used for a request or a transaction.
    pub(crate) fn next_number(&self) -> u64 {
        self.numbers_used.replace(self.numbers_used.get() + 1)
    }

    /// Sends a request at once. The answer need not be awaited.
    pub(crate) fn send(&self, message: Message) -> impl Future<Output = Result<Answer>> + use<> {
        let (number, (sender, answer)) = (self.next_number(), oneshot::channel());
        if self.is_open() && self.outgoing.send(Frame::Request(number, Box::new(message))).is_ok() {
            self.waiting.borrow_mut().insert(number, sender);
        }
        async { Ok(answer.await.map_err(|_| link_lost())??) }
    }

    /// Sends a request whose answer is a reply.
    pub(crate) async fn call(&self, message: Message) -> Result<Reply> {
        if let Answer::Reply(reply) = self.send(message).await? { Ok(reply) } else { unexpected() }
    }

    pub(crate) fn is_open(&self) -> bool {
        !*self.is_closed.borrow()
    }

    /// Closes the link once no request waits for its answer.
    pub(crate) fn close_when_idle(&self) {
        self.is_draining.set(true);
        if self.waiting.borrow().is_empty() {
            self.close();
        }
    }

    /// Fails all waiting and later requests.
    pub(crate) fn close(&self) {
        self.is_closed.send_replace(true);
        self.waiting.borrow_mut().clear();
    }
}
