//! `SCAN`, its variants for members, and `KEYS`. They read in byte order, and only the pattern's literal prefix.

use std::collections::VecDeque;

use bytes::Bytes;

use super::members::{self, SMALL_COUNT};
use crate::args::{Args, text};
use crate::error::{Error, Result, SYNTAX, ensure, fail};
use crate::glob;
use crate::keyspace::{Keyspace, Kind};
use crate::reply::{Reply, format_double};
use crate::sql::Row;

const CURSORS_MAX: usize = 1 << 16;
const PAGE_ROWS_MAX: i64 = 4096;

/// Clients require a cursor to be a number, so the instance remembers the positions of its latest cursors.
pub(crate) struct Cursors {
    /// The number of the oldest one. It starts at random, so that another instance's cursor is refused.
    first: usize,
    positions: VecDeque<Bytes>,
}

impl Default for Cursors {
    fn default() -> Self {
        // Lua prints numbers with 14 digits.
        Self { first: rand::random_range(1..1 << 45), positions: VecDeque::new() }
    }
}

impl Cursors {
    fn add(&mut self, position: &[u8]) -> usize {
        if self.positions.len() == CURSORS_MAX {
            self.positions.pop_front();
            self.first += 1;
        }
        self.positions.push_back(Bytes::copy_from_slice(position));
        self.first + self.positions.len() - 1
    }

    fn position(&self, cursor: &[u8]) -> Result<Bytes> {
        let find = |number: usize| match number {
            0 => Some(Bytes::new()),
            _ => self.positions.get(number.checked_sub(self.first)?).cloned(),
        };
        text(cursor).parse().ok().and_then(find).ok_or_else(|| Error::general("invalid cursor"))
    }
}

struct Scan {
    /// The first name to read.
    position: Bytes,
    pattern: Bytes,
    count: i64,
    type_name: Option<Bytes>,
}

impl Scan {
    fn parse(position: Bytes, mut args: Args<'_>) -> Result<Self> {
        let mut scan = Self { position, pattern: "*".into(), count: 10, type_name: None };
        while let Some(option) = args.keyword() {
            match option.as_str() {
                "MATCH" => scan.pattern = args.next()?.clone(),
                "COUNT" => scan.count = args.integer()?.min(PAGE_ROWS_MAX),
                "TYPE" if args.command == "scan" => scan.type_name = Some(args.next()?.clone()),
                _ => return fail(SYNTAX),
            }
            ensure(scan.count > 0, SYNTAX)?;
        }
        glob::check(&scan.pattern).map(|()| scan)
    }

    fn start(&self) -> Bytes {
        self.pattern.slice_ref(glob::literal_prefix(&self.pattern)).max(self.position.clone())
    }

    /// Keeps the matching rows of a page that was read with one extra row. Returns the next position, if any.
    fn filter(&self, rows: &mut Vec<Row>) -> Option<Bytes> {
        let next = if rows.len() as i64 > self.count { rows.pop().map(|row| row.bytes(0)) } else { None };
        rows.retain(|row| glob::matches(&self.pattern, &row.bytes(0)));
        next.filter(|next| next.starts_with(glob::literal_prefix(&self.pattern)))
    }

    /// Appends a page of keys to `found`. Returns the next position, if any.
    async fn read_keys(&self, db: &mut Keyspace, found: &mut Vec<Reply>) -> Result<Option<Bytes>> {
        let sql = "SELECT key, type, expires_at FROM @.keys WHERE key >= $1 ORDER BY key LIMIT $2";
        let mut rows = db.sql.query(sql, &[&self.start(), &(self.count + 1)]).await?;
        let next = self.filter(&mut rows);
        rows.retain(|row| row.time(2).is_none_or(|time| time >= db.now()));
        rows.retain(|row| self.type_name.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(&row.bytes(1))));
        found.extend(rows.iter().map(|row| Reply::Bulk(row.bytes(0))));
        Ok(next)
    }
}

fn page(db: &Keyspace, next: Option<Bytes>, found: Vec<Reply>) -> Reply {
    Reply::pair(next.map_or(0, |next| db.server.cursors.borrow_mut().add(&next)).to_string(), Reply::Array(found))
}

pub(super) async fn scan(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (position, mut found) = (db.server.cursors.borrow().position(args.next()?)?, Vec::new());
    let next = Scan::parse(position, args)?.read_keys(db, &mut found).await?;
    Ok(page(db, next, found))
}

pub(super) async fn keys(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let mut scan = Scan { position: Bytes::new(), pattern: args.next()?.clone(), count: SMALL_COUNT, type_name: None };
    glob::check(&scan.pattern)?;
    let mut found = Vec::new();
    while let Some(next) = scan.read_keys(db, &mut found).await? {
        scan.position = next;
    }
    Ok(Reply::Array(found))
}

pub(super) async fn scan_members(db: &mut Keyspace, mut args: Args<'_>, kind: Kind) -> Result<Reply> {
    let (key, position) = (args.next()?, db.server.cursors.borrow().position(args.next()?)?);
    let Some(entry) = db.find(key, kind).await? else { return Ok(page(db, None, Vec::new())) };
    let mut scan = Scan::parse(position, args)?;
    if entry.count <= SMALL_COUNT {
        scan.count = SMALL_COUNT;
    }
    let name = members::name_column(kind);
    let sql = format!("{} AND {name} >= $2 ORDER BY {name} LIMIT $3", members::select(kind));
    let mut rows = db.sql.query(&sql, &[key, &scan.start(), &(scan.count + 1)]).await?;
    let next = scan.filter(&mut rows).map(|next| members::indexed(&next));
    let value = |row: &Row| match kind {
        Kind::Hash => Some(row.bytes(1).into()),
        Kind::SortedSet => Some(format_double(row.float(1), 17).into()),
        _ => None,
    };
    Ok(page(db, next, rows.iter().flat_map(|row| [Some(row.bytes(0).into()), value(row)]).flatten().collect()))
}
