//! `time with time zone`: a time of day and an offset.

use crate::datetime::{DAY, Offset, SECOND, input, output};
use crate::error::{SqlError, SqlState};
use crate::kernel::EvalSettings;

/// A time of day with a UTC offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TimeTz {
    /// Microseconds since local midnight.
    pub(crate) micros: i64,
    /// Seconds west of Greenwich, as in PostgreSQL.
    pub(crate) west: i32,
}

/// Flipping the sign bit makes big-endian signed integers sort bytewise.
const SIGN_64: i64 = i64::MIN;
const SIGN_32: i32 = i32::MIN;

impl TimeTz {
    pub(crate) fn new(micros: i64, offset: Offset) -> Self {
        Self { micros, west: -offset }
    }

    /// Returns the offset in seconds east of Greenwich.
    pub(crate) fn offset(self) -> Offset {
        -self.west
    }

    /// Returns microseconds since midnight UTC. The result may be negative or exceed one day.
    pub(crate) fn utc(self) -> i64 {
        self.micros + i64::from(self.west) * SECOND
    }

    /// Converts to the same time of day in UTC at another offset.
    pub(crate) fn at_offset(self, offset: Offset) -> Self {
        Self::new((self.utc() + i64::from(offset) * SECOND).rem_euclid(DAY), offset)
    }

    pub(crate) fn to_bytes(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..8].copy_from_slice(&(self.utc() ^ SIGN_64).to_be_bytes());
        bytes[8..].copy_from_slice(&(self.west ^ SIGN_32).to_be_bytes());
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (utc, west) = bytes.split_first_chunk()?;
        let west = i32::from_be_bytes(west.try_into().ok()?) ^ SIGN_32;
        let utc = i64::from_be_bytes(*utc) ^ SIGN_64;
        Some(Self { micros: utc.checked_sub(i64::from(west) * SECOND)?, west }).filter(|time| time.is_valid())
    }

    fn is_valid(self) -> bool {
        (0..=DAY).contains(&self.micros) && self.west.unsigned_abs() < 16 * 3600
    }

    /// `12:34:56.7+05:30`
    pub(super) fn show(self) -> String {
        let mut out = Vec::new();
        output::time(self.micros, &mut out);
        output::offset(self.offset(), &mut out);
        String::from_utf8(out).unwrap_or_default()
    }
}

pub(super) fn parse(text: &str, settings: &EvalSettings) -> Result<TimeTz, SqlError> {
    let (micros, offset) = input::timetz(text, settings)?;
    Ok(TimeTz::new(micros, offset))
}

/// Decodes the binary form. Returns `None` if its length is wrong.
pub(super) fn receive(bytes: &[u8]) -> Result<Option<TimeTz>, SqlError> {
    let Some((micros, west)) = bytes.split_first_chunk() else { return Ok(None) };
    let Ok(west) = west.try_into() else { return Ok(None) };
    let time = TimeTz { micros: i64::from_be_bytes(*micros), west: i32::from_be_bytes(west) };
    match ((0..=DAY).contains(&time.micros), time.is_valid()) {
        (true, true) => Ok(Some(time)),
        (true, false) => {
            let message = "time zone displacement out of range";
            Err(SqlError::new(SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE, message))
        }
        (false, _) => Err(crate::datetime::overflow("time out of range")),
    }
}
