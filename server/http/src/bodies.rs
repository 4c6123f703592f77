//! The memory of request bodies. A body is charged as it arrives, so a client that only announces one holds nothing.
//!
//! Small bodies never wait. If the memory is exhausted, one large body at a time may finish beyond it, so that partial
//! bodies cannot wait for each other forever, and slow clients lose their share.

use std::time::{Duration, Instant};

use cairn_client::Error;
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Body, Incoming};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

const BODY_BYTES_MAX: usize = 16 << 20;
/// Bodies are charged in units of this size, except for their first.
const UNIT_BYTES: usize = 64 << 10;
const SHARED_BYTES: usize = 192 << 20;
/// The time for which the listener waits for a body.
const UPLOAD_TIME: Duration = Duration::from_secs(60);
/// The same for a body that holds memory while none is left.
const CONTENDED_UPLOAD_TIME: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Bodies {
    units: Semaphore,
    overflow: Semaphore,
}

/// The memory that one body holds.
#[derive(Default)]
pub(crate) struct Charge<'a> {
    units: Vec<SemaphorePermit<'a>>,
    overflow: Option<SemaphorePermit<'a>>,
}

impl Bodies {
    pub(crate) fn new() -> Self {
        Self { units: Semaphore::new(SHARED_BYTES / UNIT_BYTES), overflow: Semaphore::new(1) }
    }

    pub(crate) async fn read(&self, mut body: Incoming) -> Result<(Vec<u8>, Charge<'_>), (StatusCode, Error)> {
        check_size(body.size_hint().lower())?;
        let (mut bytes, mut charge, mut waited) = (Vec::new(), Charge::default(), Duration::ZERO);
        loop {
            let is_contended = bytes.len() >= UNIT_BYTES && self.units.available_permits() == 0;
            let allowed = if is_contended { CONTENDED_UPLOAD_TIME } else { UPLOAD_TIME };
            if waited > allowed {
                return Err((
                    StatusCode::REQUEST_TIMEOUT,
                    Error::new("08P01", "the request body did not arrive in time"),
                ));
            }
            let started = Instant::now();
            let frame = timeout(CHECK_INTERVAL, body.frame()).await;
            waited += started.elapsed();
            let chunk = match frame {
                Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
                Ok(Some(Err(error))) => return Err((StatusCode::BAD_REQUEST, Error::new("08P01", error.to_string()))),
                Ok(None) => return Ok((bytes, charge)),
                Err(_) => continue,
            };
            let length = bytes.len() + chunk.len();
            check_size(length as u64)?;
            // The semaphores are never closed.
            while charge.overflow.is_none() && charge.units.len() < length / UNIT_BYTES {
                tokio::select! {
                    biased;
                    unit = self.units.acquire() => charge.units.extend(unit.ok()),
                    overflow = self.overflow.acquire() => charge.overflow = overflow.ok(),
                }
            }
            bytes.extend_from_slice(&chunk);
        }
    }
}

fn check_size(bytes: u64) -> Result<(), (StatusCode, Error)> {
    if bytes <= BODY_BYTES_MAX as u64 {
        return Ok(());
    }
    let message = format!("the request body exceeds {} MiB", BODY_BYTES_MAX >> 20);
    Err((StatusCode::PAYLOAD_TOO_LARGE, Error::new("54000", message)))
}
