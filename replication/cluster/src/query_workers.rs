//! Peer connections to the workers of distributed queries.

use cairn_sql_wire::TcpTransport;

use crate::Error;
use crate::credentials::Credentials;
use crate::handshake::{Answer, Request, Service, dial};

/// Opens an authenticated connection to a worker of the instance at `address`.
pub async fn dial_query_worker(
    address: &str,
    mut credentials: Credentials,
    worker: u64,
) -> Result<TcpTransport, Error> {
    credentials.service = Some(Service::QueryWorker(worker));
    match dial(address, &credentials, (None, 0), Request::LocalStatus).await? {
        (stream, Answer::Welcome) => Ok(stream),
        _ => Err(Error::Protocol(format!("the instance at {address} does not run distributed queries"))),
    }
}
