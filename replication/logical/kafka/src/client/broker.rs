//! A connection to one broker: TLS, framing and the choice of message versions. It must be dropped after an error.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use cairn_client::{Error, Result, verifying_tls_config};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{self, ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};

use super::address::{Address, Endpoint};
use super::{CONNECTION_FAILURE, Interrupt, check_code, protocol_error, sasl, sleep_until};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a broker may neither send nor accept a byte.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const THROTTLE_MAX: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RESPONSE_BYTES_MAX: u32 = 64 << 20;

/// A request, with the oldest and newest version that this client sends. The library's own trait needs its `broker`
/// feature.
pub(super) trait Request: Encodable + HeaderVersion {
    const KEY: ApiKey;
    const OLDEST: i16;
    const NEWEST: i16;
    type Response: Decodable + HeaderVersion;

    /// Returns how long a client that has exceeded its quota must wait (KIP-219). For earlier versions, the broker has
    /// delayed the response instead.
    fn throttle_ms(_response: &Self::Response, _version: i16) -> i32 {
        0
    }
}

macro_rules! requests {
    ($($key:ident: $request:ident -> $response:ident, $oldest:literal to $newest:literal $(, waits from $waits:literal)?;)*) => {$(
        impl Request for messages::$request {
            const KEY: ApiKey = ApiKey::$key;
            const OLDEST: i16 = $oldest;
            const NEWEST: i16 = $newest;
            type Response = messages::$response;

            $(fn throttle_ms(response: &Self::Response, version: i16) -> i32 {
                if version >= $waits { response.throttle_time_ms } else { 0 }
            })?
        }
    )*};
}

requests! {
    ApiVersions: ApiVersionsRequest -> ApiVersionsResponse, 0 to 0;
    SaslHandshake: SaslHandshakeRequest -> SaslHandshakeResponse, 1 to 1;
    SaslAuthenticate: SaslAuthenticateRequest -> SaslAuthenticateResponse, 0 to 1;
    Metadata: MetadataRequest -> MetadataResponse, 4 to 12, waits from 6;
    ListOffsets: ListOffsetsRequest -> ListOffsetsResponse, 2 to 3, waits from 3;
    Fetch: FetchRequest -> FetchResponse, 4 to 13, waits from 8;
    OffsetForLeaderEpoch: OffsetForLeaderEpochRequest -> OffsetForLeaderEpochResponse, 2 to 3;
    FindCoordinator: FindCoordinatorRequest -> FindCoordinatorResponse, 0 to 2, waits from 2;
    OffsetCommit: OffsetCommitRequest -> OffsetCommitResponse, 2 to 7, waits from 4;
    InitProducerId: InitProducerIdRequest -> InitProducerIdResponse, 0 to 1, waits from 1;
    Produce: ProduceRequest -> ProduceResponse, 3 to 7, waits from 6;
}

trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

pub(super) struct Broker<'a> {
    endpoint: Endpoint,
    stream: Box<dyn Stream + 'a>,
    /// The socket under `stream`.
    socket: TcpStream,
    awaits_response: bool,
    versions: Vec<ApiVersion>,
    /// The correlation ID and version of the last request.
    sent: (i32, i16),
    /// The broker reads no request before this time.
    throttled_until: Instant,
    interrupt: Interrupt<'a>,
}

impl<'a> Broker<'a> {
    /// Connects and logs in.
    pub(super) fn connect(endpoint: &Endpoint, address: &Address, interrupt: Interrupt<'a>) -> Result<Self> {
        let (stream, socket) = open(endpoint, address, interrupt.clone()).map_err(|cause| {
            Error::new(CONNECTION_FAILURE, format!("could not connect to Kafka broker {endpoint}: {cause}"))
        })?;
        let versions = vec![ApiVersion::default().with_api_key(ApiKey::ApiVersions as i16)];
        let mut broker = Self {
            endpoint: endpoint.clone(),
            stream,
            socket,
            awaits_response: false,
            versions,
            sent: (0, 0),
            throttled_until: Instant::now(),
            interrupt,
        };
        let response = broker
            .call(&messages::ApiVersionsRequest::default())
            .map_err(|error| error.with_hint("Check the port, and whether the broker needs sslmode=verify-full."))?;
        check_code(response.error_code, "negotiate protocol versions")?;
        broker.versions = response.api_keys;
        if let Some(credentials) = &address.credentials {
            sasl::log_in(&mut broker, credentials)?;
        }
        Ok(broker)
    }

    /// Returns whether the broker has closed the connection between two requests, as it does after
    /// `connections.max.idle.ms`. With TLS, it sends an alert first.
    pub(super) fn is_closed(&self) -> bool {
        let is_silent = || {
            self.socket.set_nonblocking(true)?;
            let is_silent = self.socket.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
            self.socket.set_nonblocking(false).map(|()| is_silent)
        };
        !self.awaits_response && !is_silent().unwrap_or(false)
    }

    pub(super) fn call<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        self.send(request, R::NEWEST)?;
        self.receive::<R>()
    }

    /// Sends a request in the newest common version up to `newest`.
    pub(super) fn send<R: Request>(&mut self, request: &R, newest: i16) -> Result<()> {
        let offered = self.versions.iter().find(|offered| offered.api_key == R::KEY as i16);
        let Some(offered) = offered.filter(|offered| offered.min_version <= newest && offered.max_version >= R::OLDEST)
        else {
            let message = format!("Kafka broker {} offers no supported version of {:?}", self.endpoint, R::KEY);
            return Err(Error::new("0A000", message));
        };
        let version = offered.max_version.min(newest);
        sleep_until(self.throttled_until, &self.interrupt)?;
        self.sent = (self.sent.0.wrapping_add(1), version);
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY as i16)
            .with_request_api_version(version)
            .with_correlation_id(self.sent.0)
            .with_client_id(Some("cairn".into()));
        let mut frame = BytesMut::new();
        frame.put_u32(0);
        let encoded =
            header.encode(&mut frame, R::header_version(version)).and_then(|()| request.encode(&mut frame, version));
        encoded.map_err(|cause| Error::new("54000", format!("could not encode a Kafka request: {cause}")))?;
        let length = (frame.len() - 4) as u32;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        self.awaits_response = true;
        self.stream.write_all(&frame).and_then(|()| self.stream.flush()).map_err(|cause| self.lost(&cause))
    }

    /// Reads the response to the last request.
    pub(super) fn receive<R: Request>(&mut self) -> Result<R::Response> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).map_err(|cause| self.lost(&cause))?;
        let length = u32::from_be_bytes(length);
        if length > RESPONSE_BYTES_MAX {
            return Err(protocol_error(format_args!("it has {length} bytes, and the limit is {RESPONSE_BYTES_MAX}")));
        }
        let mut frame = vec![0; length as usize];
        self.stream.read_exact(&mut frame).map_err(|cause| self.lost(&cause))?;
        self.awaits_response = false;
        let (mut frame, (correlation, version)) = (Bytes::from(frame), self.sent);
        let header =
            ResponseHeader::decode(&mut frame, R::Response::header_version(version)).map_err(protocol_error)?;
        if header.correlation_id != correlation {
            return Err(protocol_error("it answers another request"));
        }
        let response = R::Response::decode(&mut frame, version)
            .map_err(|cause| protocol_error(format_args!("{:?}: {cause}", R::KEY)))?;
        let throttle = Duration::from_millis(R::throttle_ms(&response, version).try_into().unwrap_or(0));
        self.throttled_until = Instant::now() + throttle.min(THROTTLE_MAX);
        Ok(response)
    }

    fn lost(&self, cause: &io::Error) -> Error {
        let cause = match cause.kind() {
            ErrorKind::UnexpectedEof => "the broker closed it".to_owned(),
            _ => cause.to_string(),
        };
        Error::new(CONNECTION_FAILURE, format!("the connection to Kafka broker {} failed: {cause}", self.endpoint))
    }
}

/// Returns the stream, and a second handle for its socket.
fn open<'a>(
    endpoint: &Endpoint,
    address: &Address,
    interrupt: Interrupt<'a>,
) -> io::Result<(Box<dyn Stream + 'a>, TcpStream)> {
    let mut connected = Err(io::Error::other("no address was tried"));
    for candidate in (endpoint.host.as_str(), endpoint.port).to_socket_addrs()?.take_while(|_| !interrupt()) {
        connected = connected.or_else(|_| TcpStream::connect_timeout(&candidate, CONNECT_TIMEOUT));
    }
    let stream = connected?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(POLL_INTERVAL))?;
    stream.set_write_timeout(Some(POLL_INTERVAL))?;
    let handle = stream.try_clone()?;
    let mut socket = Socket { stream, interrupt };
    if !address.uses_tls {
        return Ok((Box::new(socket), handle));
    }
    let name = ServerName::try_from(endpoint.host.clone()).map_err(io::Error::other)?;
    let settings = Arc::new(verifying_tls_config(address.root_cert.clone())?);
    let mut tls = ClientConnection::new(settings, name).map_err(io::Error::other)?;
    while tls.is_handshaking() {
        tls.complete_io(&mut socket)?;
    }
    Ok((Box::new(StreamOwned::new(tls, socket)), handle))
}

/// A socket whose waits can be interrupted.
struct Socket<'a> {
    stream: TcpStream,
    interrupt: Interrupt<'a>,
}

impl Socket<'_> {
    fn wait_for(&mut self, mut transfer: impl FnMut(&mut TcpStream) -> io::Result<usize>) -> io::Result<usize> {
        let start = Instant::now();
        while !(self.interrupt)() {
            match transfer(&mut self.stream) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            if start.elapsed() > SILENCE_MAX {
                return Err(ErrorKind::TimedOut.into());
            }
        }
        Err(io::Error::other("the wait was ended"))
    }
}

impl Read for Socket<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.wait_for(|stream| stream.read(buffer))
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        self.wait_for(|stream| stream.write(buffer))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
