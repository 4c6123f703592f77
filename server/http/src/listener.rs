//! The listener's thread: connections, TLS and timeouts.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use cairn_client::{Error, RemoteClient};
use http_body_util::Full;
use hyper::StatusCode;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CACHE_CONTROL, CONNECTION, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::bodies::Bodies;
use crate::{Request, Response, Router, error_response, origin};

/// Further clients wait in the socket's backlog.
const CONNECTIONS_MAX: usize = 1024;
const HEAD_BYTES_MAX: usize = 64 << 10;
/// The time for a TLS handshake, and for the head of the next request.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time for reading a response grows with its size at this rate.
const RESPONSE_BYTES_PER_SECOND: usize = 64 << 10;
/// How long the unread input of a refused request is discarded. Closing the socket at once would reset the connection
/// before the client has read the response.
const LINGER: Duration = Duration::from_secs(2);

/// The settings of a listener.
#[derive(Clone, Default)]
pub struct Settings {
    /// The host names that clients may use besides `localhost` and IP addresses.
    pub hosts: Vec<String>,
    /// If set, the listener speaks only HTTPS.
    pub tls: Option<TlsAcceptor>,
}

/// A running listener. Dropping it closes its connections and ends its thread.
#[derive(Debug)]
pub struct Listener {
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

struct Shared {
    settings: Settings,
    router: Router,
    bodies: Bodies,
}

impl Listener {
    /// Starts a thread that serves `socket`.
    pub fn start(socket: std::net::TcpListener, settings: Settings, router: Router) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().thread_name("http-query").build()?;
        socket.set_nonblocking(true)?;
        let socket = {
            let _entered = runtime.enter();
            TcpListener::from_std(socket)?
        };
        let shared = Arc::new(Shared { settings, router, bodies: Bodies::new() });
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = std::thread::Builder::new().name("http".to_owned()).spawn(move || {
            runtime.spawn(accept(socket, shared));
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        })?;
        Ok(Self { running: Some((stop, thread)) })
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // A panic has already been printed.
            let _ = thread.join();
        }
    }
}

async fn accept(socket: TcpListener, shared: Arc<Shared>) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(slot) = slots.clone().acquire_owned().await {
        match socket.accept().await {
            Ok((stream, peer)) => {
                let shared = shared.clone();
                tokio::spawn(async move {
                    if let Err(error) = negotiate(stream, shared).await {
                        tracing::debug!(%peer, %error, "HTTP connection lost");
                    }
                    drop(slot);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTP connection");
                sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

async fn negotiate(stream: TcpStream, shared: Arc<Shared>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let is_tls = shared.settings.tls.is_some();
    let client = RemoteClient { address: stream.peer_addr()?, server: stream.local_addr()?, is_tls };
    match shared.settings.tls.clone() {
        Some(tls) => serve(timeout(TIMEOUT, tls.accept(stream)).await??, client, shared).await,
        None => serve(stream, client, shared).await,
    }
}

/// Serves one connection until the client closes it or is silent for too long.
async fn serve<S>(stream: S, client: RemoteClient, shared: Arc<Shared>) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    // The time that the client has from now on. `None` while a request is being handled.
    let (allowance, allowances) = watch::channel(Some(TIMEOUT));
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(client);
        let (shared, allowance) = (shared.clone(), allowance.clone());
        let response: crate::BoxFuture<Result<hyper::Response<Full<Bytes>>, Infallible>> = Box::pin(async move {
            allowance.send_replace(None);
            let mut response = respond(&shared, request).await;
            response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
            response.headers_mut().entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
            let seconds = (response.body().len() / RESPONSE_BYTES_PER_SECOND) as u64;
            allowance.send_replace(Some(TIMEOUT + Duration::from_secs(seconds)));
            Ok(response.map(Full::from))
        });
        response
    });
    let mut connection = http1::Builder::new()
        .header_read_timeout(None)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    let served = std::future::poll_fn(|context| connection.poll_without_shutdown(context));
    tokio::select! {
        served = served => served.map_err(io::Error::other)?,
        () = until_expired(allowances) => return Err(io::ErrorKind::TimedOut.into()),
    }
    let mut stream = connection.into_parts().io.into_inner();
    let close = async move {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
    };
    timeout(LINGER, close).await?
}

async fn until_expired(mut allowances: watch::Receiver<Option<Duration>>) {
    loop {
        let allowance = *allowances.borrow_and_update();
        let changed = match allowance {
            Some(time) => timeout(time, allowances.changed()).await.is_ok_and(|changed| changed.is_ok()),
            None => allowances.changed().await.is_ok(),
        };
        if !changed {
            return;
        }
    }
}

async fn respond(shared: &Shared, request: hyper::Request<Incoming>) -> Response {
    let any_origin = shared.router.checks_origin(request.uri().path());
    if let Err(error) = origin::check(request.headers(), &shared.settings.hosts, any_origin) {
        return refuse(StatusCode::FORBIDDEN, &error);
    }
    let (head, body) = request.into_parts();
    match shared.bodies.read(body).await {
        Ok((body, _charge)) => shared.router.dispatch(Request::from_parts(head, body)).await,
        Err((status, error)) => refuse(status, &error),
    }
}

/// Returns an error that also ends the connection, because the body has not been read.
fn refuse(status: StatusCode, error: &Error) -> Response {
    let mut response = error_response(status, error);
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}
