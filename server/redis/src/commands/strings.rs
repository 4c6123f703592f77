//! Strings. The value is in the key's own row.

use bytes::Bytes;

use super::expiry::{self, Unit};
use crate::args::{Args, float, integer};
use crate::clock::Clock;
use crate::error::{Error, Result, SYNTAX, ensure, fail, wrong_type};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::{OK, Reply};
use crate::request::VALUE_BYTES_MAX;

pub(super) async fn read(db: &mut Keyspace, key: &Bytes) -> Result<Option<Bytes>> {
    Ok(db.find(key, Kind::String).await?.map(|entry| entry.value))
}

/// Replaces `old`, which may have any type, with a string.
pub(super) fn store(
    db: &mut Keyspace,
    key: &Bytes,
    old: Option<&Entry>,
    value: Bytes,
    expires_at: Option<i64>,
    event: &str,
) {
    let entry = Entry { value, expires_at, ..Entry::new(key, Kind::String) };
    if old.is_some_and(|old| old.kind == Kind::String) {
        db.update(&entry);
    } else {
        old.inspect(|_| db.delete(key));
        db.create(entry);
    }
    db.event('$', event, key);
}

/// Changes a string and keeps its expiry.
pub(super) fn modify(db: &mut Keyspace, key: &Bytes, old: Option<Entry>, value: impl Into<Bytes>, event: &str) {
    store(db, key, old.as_ref(), value.into(), old.as_ref().and_then(|old| old.expires_at), event);
}

pub(super) fn value_of(entry: &Option<Entry>) -> Option<&[u8]> {
    entry.as_ref().map(|entry| &entry.value[..])
}

fn check_length(length: usize) -> Result<()> {
    ensure(length <= VALUE_BYTES_MAX, "string exceeds maximum allowed size (proto-max-bulk-len)")
}

/// The arguments of `SET` and its older forms.
struct Set<'a> {
    key: &'a Bytes,
    value: &'a Bytes,
    /// `XX` or `NX`.
    must_exist: Option<bool>,
    returns_old: bool,
    keeps_expiry: bool,
    expires_at: Option<i64>,
}

impl<'a> Set<'a> {
    fn parse(mut args: Args<'a>, clock: &mut Clock) -> Result<Self> {
        let key = args.next()?;
        let mut expiry = match args.command {
            "setex" => Some((Unit::Seconds, args.next()?)),
            "psetex" => Some((Unit::Milliseconds, args.next()?)),
            _ => None,
        };
        let value = args.next()?;
        let (mut must_exist, mut returns_old, mut keeps_expiry) = (None, args.command == "getset", false);
        while let Some(option) = args.keyword() {
            match (option.as_str(), Unit::of_option(&option)) {
                ("NX", _) if must_exist != Some(true) => must_exist = Some(false),
                ("XX", _) if must_exist != Some(false) => must_exist = Some(true),
                ("GET", _) => returns_old = true,
                ("KEEPTTL", _) if expiry.is_none() => keeps_expiry = true,
                (_, Some(unit)) if !keeps_expiry && expiry.is_none_or(|(given, _)| given == unit) => {
                    expiry = Some((unit, args.next()?));
                }
                _ => return fail(SYNTAX),
            }
        }
        let expires_at =
            expiry.map(|(unit, amount)| unit.positive_deadline(amount, clock, args.command)).transpose()?;
        Ok(Self { key, value, must_exist, returns_old, keeps_expiry, expires_at })
    }
}

pub(super) async fn set(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    let old = db.find_any(&args.rest[0]).await?;
    let set = Set::parse(args, &mut db.transaction.clock)?;
    if set.returns_old && old.as_ref().is_some_and(|old| old.kind != Kind::String) {
        return wrong_type();
    }
    let applies = set.must_exist.is_none_or(|must_exist| must_exist == old.is_some());
    if applies {
        let kept = old.as_ref().filter(|_| set.keeps_expiry).and_then(|old| old.expires_at);
        store(db, set.key, old.as_ref(), set.value.clone(), set.expires_at.or(kept), "set");
        if set.expires_at.is_some() {
            db.event('g', "expire", set.key);
        }
    }
    Ok(if set.returns_old { old.map(|old| old.value).into() } else { applies.then_some(OK).into() })
}

pub(super) async fn mset(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    args.pairs()?.iter().try_for_each(|[key, _]| db.touch(key))?;
    for [key, value] in args.pairs()? {
        let old = db.find_any(key).await?;
        store(db, key, old.as_ref(), value.clone(), None, "set");
    }
    Ok(OK)
}

pub(super) async fn msetnx(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    for [key, _] in args.pairs()? {
        if db.find_any(key).await?.is_some() {
            return Ok(false.into());
        }
    }
    mset(db, args).await.map(|_| true.into())
}

pub(super) async fn get(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    Ok(read(db, args.next()?).await?.into())
}

pub(super) async fn mget(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    let mut values = Vec::new();
    for key in args.rest {
        values.push(db.find_any(key).await?.filter(|entry| entry.kind == Kind::String).map(|entry| entry.value));
    }
    Ok(Reply::array(values))
}

pub(super) async fn getdel(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    let value = get(db, args).await?;
    super::keys::del(db, args).await.map(|_| value)
}

pub(super) async fn getex(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, persists) = (args.next()?, args.accept("PERSIST"));
    let expiry = match args.keyword().map(|option| Unit::of_option(&option)) {
        None => None,
        Some(Some(unit)) if !persists => Some((unit, args.next()?)),
        Some(_) => return fail(SYNTAX),
    };
    args.end()?;
    let Some(entry) = db.find(key, Kind::String).await? else { return Ok(Reply::Null) };
    let expires_at = expiry
        .map(|(unit, amount)| unit.positive_deadline(amount, &mut db.transaction.clock, args.command))
        .transpose()?;
    let value = entry.value.clone();
    if expires_at.is_some() || persists && entry.expires_at.is_some() {
        expiry::change(db, entry, expires_at);
    }
    Ok(value.into())
}

pub(super) async fn strlen(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    Ok(read(db, args.next()?).await?.unwrap_or_default().len().into())
}

pub(super) async fn getrange(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, start, stop) = (args.next()?, args.integer()?, args.integer()?);
    let value = read(db, key).await?.unwrap_or_default();
    let length = value.len() as i64;
    // Unlike in a list, an end before the first byte means the first byte.
    let stop = if start < 0 && start > stop { stop } else { stop.max(-length) };
    let range = crate::args::index_range(start, stop, length);
    Ok(value.slice(range.start as usize..range.end as usize).into())
}

pub(super) async fn append(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, suffix) = (args.next()?, args.next()?);
    let old = db.find(key, Kind::String).await?;
    let value = [value_of(&old).unwrap_or_default(), suffix].concat();
    let length = value.len();
    check_length(length)?;
    modify(db, key, old, value, "append");
    Ok(length.into())
}

pub(super) async fn setrange(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, offset, patch) = (args.next()?, args.integer()?, args.next()?);
    let Ok(offset) = usize::try_from(offset) else { return fail("offset is out of range") };
    let old = db.find(key, Kind::String).await?;
    let mut value = value_of(&old).unwrap_or_default().to_vec();
    if patch.is_empty() {
        return Ok(value.len().into());
    }
    let length = value.len().max(offset + patch.len());
    check_length(length)?;
    value.resize(length, 0);
    value[offset..][..patch.len()].copy_from_slice(patch);
    modify(db, key, old, value, "setrange");
    Ok(length.into())
}

pub(super) async fn increment(db: &mut Keyspace, mut args: Args<'_>, sign: i64) -> Result<Reply> {
    let (key, amount) = (args.next()?, args.optional().map_or(Ok(1), |amount| integer(amount))?);
    let Some(amount) = amount.checked_mul(sign) else { return fail("decrement would overflow") };
    let old = db.find(key, Kind::String).await?;
    let sum = add_integers(value_of(&old).map_or(Ok(0), integer)?, amount)?;
    modify(db, key, old, sum.to_string(), "incrby");
    Ok(sum.into())
}

pub(super) async fn incrbyfloat(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let key = args.next()?;
    let old = db.find(key, Kind::String).await?;
    let sum = add_decimals(db, value_of(&old).unwrap_or(b"0"), args.next()?).await?;
    modify(db, key, old, sum.clone(), "incrbyfloat");
    Ok(sum.into())
}

pub(super) fn add_integers(left: i64, right: i64) -> Result<i64> {
    left.checked_add(right).ok_or_else(|| Error::general("increment or decrement would overflow"))
}

/// Adds exactly and keeps 17 decimal places. Redis uses `long double`, so an `f64` would lose digits that it keeps.
pub(super) async fn add_decimals(db: &mut Keyspace, left: &[u8], right: &[u8]) -> Result<Bytes> {
    ensure((float(left)? + float(right)?).is_finite(), "increment would produce NaN or Infinity")?;
    let [left, right] = [left, right].map(String::from_utf8_lossy);
    // Rounding the sum instead would leave a remainder after adding and subtracting the same amount.
    let query = "SELECT trim_scale(round($1::numeric, 17) + round($2::numeric, 17))::text";
    let sum = db.sql.first(query, &[&&*left, &&*right]).await?;
    Ok(sum.map(|row| row.bytes(0)).unwrap_or_default())
}
