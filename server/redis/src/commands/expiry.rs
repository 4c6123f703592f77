//! The expiry times of keys.

use crate::args::{Args, integer, text};
use crate::clock::Clock;
use crate::error::{Error, Result, ensure, fail};
use crate::keyspace::{Entry, Keyspace};
use crate::reply::Reply;
use crate::sql::Time;

/// How a command states a time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Seconds,
    Milliseconds,
    UnixSeconds,
    UnixMilliseconds,
}

impl Unit {
    pub(super) fn of_option(option: &str) -> Option<Self> {
        match option {
            "EX" => Some(Self::Seconds),
            "PX" => Some(Self::Milliseconds),
            "EXAT" => Some(Self::UnixSeconds),
            "PXAT" => Some(Self::UnixMilliseconds),
            _ => None,
        }
    }

    /// Returns the milliseconds of one unit, and the time from which it counts.
    fn scale(self, now: i64) -> (i64, i64) {
        match self {
            Self::Seconds => (1000, now),
            Self::Milliseconds => (1, now),
            Self::UnixSeconds => (1000, 0),
            Self::UnixMilliseconds => (1, 0),
        }
    }

    fn deadline(self, amount: i64, clock: &mut Clock) -> Option<i64> {
        let (factor, origin) = self.scale(clock.now());
        let deadline = amount.checked_mul(factor)?.checked_add(origin)?.min(Time::MAX);
        if matches!(self, Self::Seconds | Self::Milliseconds) {
            clock.mark_relative(deadline);
        }
        Some(deadline)
    }

    /// Converts an amount, which must be positive, to Unix milliseconds.
    pub(super) fn positive_deadline(self, amount: &[u8], clock: &mut Clock, command: &str) -> Result<i64> {
        let amount = integer(amount)?;
        self.deadline(amount, clock).filter(|_| amount > 0).ok_or_else(|| invalid_time(command))
    }
}

fn invalid_time(command: &str) -> Error {
    Error::general(format!("invalid expire time in '{command}' command"))
}

/// Sets or removes the expiry. A time in the past deletes the key.
pub(super) fn change(db: &mut Keyspace, entry: Entry, expires_at: Option<i64>) {
    if expires_at.is_some_and(|time| time <= db.now()) {
        db.event('g', "del", &entry.key);
        db.delete(&entry.key);
    } else {
        db.event('g', if expires_at.is_some() { "expire" } else { "persist" }, &entry.key);
        db.update(&Entry { expires_at, ..entry });
    }
}

pub(super) async fn expire(db: &mut Keyspace, mut args: Args<'_>, unit: Unit) -> Result<Reply> {
    let (key, amount) = (args.next()?, args.next()?);
    let [nx, xx, gt, lt] = args.flags(["NX", "XX", "GT", "LT"]);
    if let Some(option) = args.optional() {
        return fail(format!("Unsupported option {}", text(option)));
    }
    ensure(!(nx && (xx || gt || lt)), "NX and XX, GT or LT options at the same time are not compatible")?;
    ensure(!(gt && lt), "GT and LT options at the same time are not compatible")?;
    let entry = db.find_any(key).await?;
    let new = unit.deadline(integer(amount)?, &mut db.transaction.clock).ok_or_else(|| invalid_time(args.command))?;
    let Some(entry) = entry else { return Ok(false.into()) };
    let is_refused = entry.expires_at.map_or(xx || gt, |old| nx || gt && new <= old || lt && new >= old);
    if !is_refused {
        change(db, entry, Some(new));
    }
    Ok((!is_refused).into())
}

pub(super) async fn persist(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let entry = db.find_any(args.next()?).await?.filter(|entry| entry.expires_at.is_some());
    Ok(entry.map(|entry| change(db, entry, None)).is_some().into())
}

pub(super) async fn ttl(db: &mut Keyspace, mut args: Args<'_>, unit: Unit) -> Result<Reply> {
    let entry = db.peek(args.next()?).await?;
    let (factor, origin) = unit.scale(db.now());
    let remaining = |entry: Entry| entry.expires_at.map_or(-1, |time| (time - origin + factor / 2) / factor);
    Ok(entry.map_or(-2, remaining).into())
}
