//! `SCAN`, its variants for members, and `KEYS`. They read in byte order, and only the pattern's literal prefix.
//!
//! Clients require a cursor to be a number, so it is a hash of the next name. An instance remembers the names of its
//! latest cursors, and searches for any other. If that name is gone, the scan starts again, which Redis's rules allow.

use std::collections::HashMap;

use bytes::Bytes;
use sha1::{Digest, Sha1};

use super::keys::can_query;
use super::topology::wait_for_map;
use crate::args::{Args, text};
use crate::error::{Error, Result, SYNTAX, ensure, fail};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::{Reply, format_double};
use crate::store::{Member, PAGE_MEMBERS, whole_key};
use crate::{cluster, glob};

/// The size of each of the two generations of remembered cursors.
const CURSOR_BYTES_MAX: usize = 4 << 20;
const CURSOR_OVERHEAD_BYTES: usize = 64;
const PAGE_ROWS_MAX: i64 = 4096;

#[derive(Default)]
pub(crate) struct Cursors {
    recent: HashMap<u64, Bytes>,
    older: HashMap<u64, Bytes>,
    recent_bytes: usize,
}

/// The result has 46 bits, because Lua prints numbers with 14 digits.
fn cursor_of(name: &[u8]) -> u64 {
    (Sha1::digest(name).iter().take(6).fold(0, |hash, byte| hash << 8 | u64::from(*byte)) >> 2) + 1
}

impl Cursors {
    fn add(&mut self, name: &[u8]) -> u64 {
        if self.recent_bytes > CURSOR_BYTES_MAX {
            (self.older, self.recent_bytes) = (std::mem::take(&mut self.recent), 0);
        }
        let cursor = cursor_of(name);
        self.recent_bytes += name.len() + CURSOR_OVERHEAD_BYTES;
        self.recent.insert(cursor, Bytes::copy_from_slice(name));
        cursor
    }

    fn name(&self, cursor: u64) -> Option<Bytes> {
        if cursor == 0 { Some(Bytes::new()) } else { self.recent.get(&cursor).or(self.older.get(&cursor)).cloned() }
    }
}

fn parse_cursor(word: &[u8]) -> Result<u64> {
    text(word).parse().map_err(|_| Error::general("invalid cursor"))
}

struct Scan {
    /// The key whose members are scanned. Without one, the keys are.
    entry: Option<Entry>,
    pattern: Bytes,
    count: i64,
    type_name: Option<Bytes>,
}

impl Scan {
    fn parse(entry: Option<Entry>, mut args: Args<'_>) -> Result<Self> {
        let mut scan = Self { entry, pattern: "*".into(), count: 10, type_name: None };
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

    /// Returns a page and the name after it. The value of a key is its type, or empty if the key has expired.
    async fn read(&self, db: &mut Keyspace, start: Bytes, count: i64) -> Result<(Vec<Member>, Option<Bytes>)> {
        let prefix = glob::literal_prefix(&self.pattern);
        let start = self.pattern.slice_ref(prefix).max(start);
        let mut page = Vec::new();
        match &self.entry {
            Some(entry) if entry.is_small() => return Ok((entry.all(db).await?, None)),
            Some(entry) => page = entry.scan(db, &start, count + 1).await?,
            None if can_query(db).await? => {
                let sql = "SELECT key, type, expires_at FROM @.keys WHERE key >= $1 ORDER BY key LIMIT $2";
                for row in db.sql.query(sql, &[&start, &(count + 1)]).await? {
                    let value =
                        if row.time(2).is_none_or(|time| time >= db.now()) { row.bytes(1) } else { Bytes::new() };
                    page.push(Member { name: row.bytes(0), value, score: 0.0 });
                }
            }
            None => {}
        }
        let next = if page.len() as i64 > count { page.pop().map(|next| next.name) } else { None };
        Ok((page, next.filter(|next| next.starts_with(prefix))))
    }

    /// Returns the name at which a cursor continues.
    async fn resolve(&self, db: &mut Keyspace, cursor: u64) -> Result<Bytes> {
        if let Some(name) = db.server.cursors.borrow().name(cursor) {
            return Ok(name);
        }
        let mut next = Some(Bytes::new());
        while let Some(start) = next {
            let page;
            (page, next) = self.read(db, start, PAGE_MEMBERS).await?;
            if let Some(member) = page.into_iter().find(|member| cursor_of(&member.name) == cursor) {
                return Ok(member.name);
            }
            tokio::task::yield_now().await;
        }
        Ok(Bytes::new())
    }

    /// Appends the matches of a page to `found`. Returns the name after the page.
    async fn collect(&self, db: &mut Keyspace, start: Bytes, found: &mut Vec<Reply>) -> Result<Option<Bytes>> {
        let (mut page, next) = self.read(db, start, self.count).await?;
        if self.entry.is_none() {
            for key in &mut page {
                key.name = whole_key(db, std::mem::take(&mut key.name)).await?;
            }
            // The clients of Redis Cluster combine the keys of all instances.
            if cluster::divides(&db.server, db.sql.database) {
                wait_for_map(db).await?;
                page.retain(|key| db.server.cluster.owns(&key.name));
            }
        }
        for Member { name, value, score } in
            page.into_iter().filter(|member| glob::matches(&self.pattern, &member.name))
        {
            match self.entry.as_ref().map(|entry| entry.kind) {
                None if value.is_empty() => {}
                None if self.type_name.as_ref().is_some_and(|wanted| !wanted.eq_ignore_ascii_case(&value)) => {}
                Some(Kind::Hash) => found.extend([Reply::Bulk(name), Reply::Bulk(value)]),
                Some(Kind::SortedSet) => found.extend([Reply::Bulk(name), format_double(score, 17).into()]),
                _ => found.push(name.into()),
            }
        }
        Ok(next)
    }

    async fn run(self, db: &mut Keyspace, cursor: u64) -> Result<Reply> {
        let (start, mut found) = (self.resolve(db, cursor).await?, Vec::new());
        let next = self.collect(db, start, &mut found).await?;
        let cursor = next.map_or(0, |next| db.server.cursors.borrow_mut().add(&next));
        Ok(Reply::pair(cursor.to_string(), Reply::Array(found)))
    }
}

pub(super) async fn scan(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let cursor = parse_cursor(args.next()?)?;
    Scan::parse(None, args)?.run(db, cursor).await
}

pub(super) async fn keys(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let scan = Scan { entry: None, pattern: args.next()?.clone(), count: PAGE_MEMBERS, type_name: None };
    glob::check(&scan.pattern)?;
    let (mut found, mut next) = (Vec::new(), Some(Bytes::new()));
    while let Some(start) = next {
        next = scan.collect(db, start, &mut found).await?;
    }
    Ok(Reply::Array(found))
}

/// Counts the keys that `KEYS *` would return.
pub(super) async fn count_own_keys(db: &mut Keyspace) -> Result<usize> {
    let scan = Scan { entry: None, pattern: "*".into(), count: PAGE_MEMBERS, type_name: None };
    let (mut count, mut next) = (0, Some(Bytes::new()));
    while let Some(start) = next {
        let mut found = Vec::new();
        next = scan.collect(db, start, &mut found).await?;
        count += found.len();
    }
    Ok(count)
}

pub(super) async fn scan_members(db: &mut Keyspace, mut args: Args<'_>, kind: Kind) -> Result<Reply> {
    let (key, cursor) = (args.next()?, parse_cursor(args.next()?)?);
    match db.find(key, kind).await? {
        None => Ok(Reply::pair("0", Reply::Array(Vec::new()))),
        entry => Scan::parse(entry, args)?.run(db, cursor).await,
    }
}
