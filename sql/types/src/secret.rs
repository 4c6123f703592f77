//! Cryptographically secure random bytes from the operating system. Each thread buffers them to avoid a system call per
//! value, and erases bytes from the buffer once they are used.

use std::cell::RefCell;

use rand::TryRngCore as _;
use rand::rngs::OsRng;

use crate::error::{SqlError, SqlState};

/// The buffer size, enough for 256 UUIDs.
const BUFFER_BYTES: usize = 4096;

struct Buffer {
    bytes: [u8; BUFFER_BYTES],
    used: usize,
}

thread_local! {
    static BUFFER: RefCell<Buffer> = const { RefCell::new(Buffer { bytes: [0; BUFFER_BYTES], used: BUFFER_BYTES }) };
}

/// Fills `out` with random bytes. Fails with XX000 if the system's generator fails.
pub fn fill(out: &mut [u8]) -> Result<(), SqlError> {
    let from_system = |out: &mut [u8]| {
        OsRng
            .try_fill_bytes(out)
            .map_err(|_| SqlError::new(SqlState::INTERNAL_ERROR, "could not generate random values"))
    };
    if out.len() > BUFFER_BYTES / 4 {
        return from_system(out);
    }
    BUFFER.with_borrow_mut(|buffer| {
        if buffer.used + out.len() > BUFFER_BYTES {
            from_system(&mut buffer.bytes)?;
            buffer.used = 0;
        }
        let taken = &mut buffer.bytes[buffer.used..buffer.used + out.len()];
        out.copy_from_slice(taken);
        taken.fill(0);
        buffer.used += out.len();
        Ok(())
    })
}
