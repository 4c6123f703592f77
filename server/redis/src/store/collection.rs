//! The members of a key as an ordered sequence. After a change, the caller saves the entry.

use std::ops::Range;

use bytes::Bytes;

use super::entry::{Entry, Kind, damaged};
use super::member::{End, Member, ordered, score_of, scored_name, scored_value, split_scored};
use super::member_tables;
use super::node::{self, Item, LEAF, Node, UNSORTED};
use super::tree::{Cursor, Target, Tree};
use crate::args::integer;
use crate::error::Result;
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use crate::transaction::Access;

/// The distance between pushed elements. `push` in `sql_writes.sql` uses it too.
const STEP: i64 = 1 << 16;
/// A hash keeps the order of insertion up to both of these limits.
const UNSORTED_FIELDS_MAX: i64 = 128;
const UNSORTED_BYTES_MAX: usize = 8 << 10;
/// Redis returns a set of up to this many integers in numeric order.
const INTEGER_SET_MAX: i64 = 512;
/// How many members a long operation holds at once.
pub(crate) const PAGE_MEMBERS: i64 = 256;

impl Entry {
    fn tree(&mut self) -> Tree<'_> {
        Tree { key: &self.key, root: &mut self.packed.root, overflow: &mut self.packed.overflow }
    }

    fn tree_by_name(&mut self) -> Tree<'_> {
        Tree { key: &self.key, root: &mut self.packed.by_name, overflow: &mut self.packed.overflow }
    }

    fn has_tree_by_name(&self) -> bool {
        self.kind == Kind::SortedSet && self.packed.overflow.is_some()
    }

    async fn seek(&self, db: &mut Keyspace, root: &Node, target: Target<'_>) -> Result<Cursor> {
        Cursor::seek(db, root, self.packed.overflow.as_deref(), target).await
    }

    /// Returns the score of a member of a sorted set that has only one node.
    fn search_root(&self, name: &[u8]) -> Option<f64> {
        let mut members = self.packed.root.items().map(|item| split_scored(item.name, item.value));
        members.find(|(_, found)| *found == name).map(|(score, _)| score)
    }

    pub(crate) async fn get(&self, db: &mut Keyspace, name: &[u8]) -> Result<Option<Member>> {
        let member = |value, score| Member { name: Bytes::copy_from_slice(name), value, score };
        if self.has_tree_by_name() {
            let cursor = self.seek(db, &self.packed.by_name, Target::Name(name)).await?;
            return Ok(cursor.value_of(name).map(|score| member(Bytes::new(), score_of(score))));
        } else if self.kind == Kind::SortedSet {
            return Ok(self.search_root(name).map(|score| member(Bytes::new(), score)));
        }
        let cursor = self.seek(db, &self.packed.root, Target::Name(name)).await?;
        let Some(value) = cursor.value_of(name) else { return Ok(None) };
        Ok(Some(member(db.sql.quota.hold(Bytes::copy_from_slice(value), 1)?, 0.0)))
    }

    /// Converts the items with these ranks. `convert` also gets the bytes that contain the item.
    async fn read<T>(
        &self,
        db: &mut Keyspace,
        root: &Node,
        ranks: Range<i64>,
        convert: impl Fn(&Bytes, Item<'_>) -> T,
    ) -> Result<Vec<T>> {
        let (mut rank, end) = (ranks.start.clamp(0, self.count), ranks.end.clamp(0, self.count));
        let mut found = Vec::with_capacity((end - rank).clamp(0, 4 * PAGE_MEMBERS) as usize);
        while rank < end {
            let (run, count @ 1..) = self.seek(db, root, Target::Rank(rank)).await?.run((end - rank) as usize) else {
                return Err(damaged());
            };
            let run = db.sql.quota.hold(run, count)?;
            found.extend(node::items(&run, 0).map(|item| convert(&run, item)));
            rank += count as i64;
        }
        Ok(found)
    }

    /// Returns the elements of a list as a reply, without decoding them.
    pub(crate) async fn packed_values(&self, db: &mut Keyspace, ranks: Range<i64>) -> Result<Reply> {
        let (start, end) = (ranks.start.clamp(0, self.count), ranks.end.clamp(0, self.count));
        let (mut rank, mut runs) = (start, Vec::new());
        while rank < end {
            let cursor = self.seek(db, &self.packed.root, Target::Rank(rank)).await?;
            let (run, count @ 1..) = cursor.run((end - rank) as usize) else { return Err(damaged()) };
            runs.push(Reply::Run(db.sql.quota.hold(run, 1)?));
            rank += count as i64;
        }
        Ok(Reply::Packed { count: (rank - start) as usize, runs })
    }

    /// Returns the members with these ranks, in ascending order.
    pub(crate) async fn range(&self, db: &mut Keyspace, ranks: Range<i64>) -> Result<Vec<Member>> {
        let convert = |leaf: &Bytes, item: Item<'_>| match self.kind {
            Kind::SortedSet => {
                let (score, name) = split_scored(item.name, item.value);
                Member { name: leaf.slice_ref(name), value: Bytes::new(), score }
            }
            _ => Member { name: leaf.slice_ref(item.name), value: leaf.slice_ref(item.value), score: 0.0 },
        };
        self.read(db, &self.packed.root, ranks, convert).await
    }

    /// Like [`Self::range`], for the elements of a list without their positions.
    pub(crate) async fn values<T: From<Bytes>>(&self, db: &mut Keyspace, ranks: Range<i64>) -> Result<Vec<T>> {
        self.read(db, &self.packed.root, ranks, |leaf, item| leaf.slice_ref(item.value).into()).await
    }

    pub(crate) async fn all(&self, db: &mut Keyspace) -> Result<Vec<Member>> {
        let mut members = self.range(db, 0..self.count).await?;
        if self.kind == Kind::Set
            && self.count <= INTEGER_SET_MAX
            && members.iter().all(|member| integer(&member.name).is_ok())
        {
            members.sort_by_cached_key(|member| integer(&member.name).ok());
        }
        Ok(members)
    }

    /// Returns whether a scan must return all members at once, because they may not be ordered by name.
    pub(crate) fn is_small(&self) -> bool {
        self.packed.overflow.is_none() || self.count <= UNSORTED_FIELDS_MAX
    }

    /// Returns members in the order of their names, from `start` on. The key must not be [small](Self::is_small).
    pub(crate) async fn scan(&self, db: &mut Keyspace, start: &[u8], count: i64) -> Result<Vec<Member>> {
        if !self.has_tree_by_name() {
            let rank = self.rank_of_name(db, start).await?;
            return self.range(db, rank..rank + count).await;
        }
        let rank = self.seek(db, &self.packed.by_name, Target::Name(start)).await?.rank;
        let convert = |leaf: &Bytes, item: Item<'_>| Member::scored(&leaf.slice_ref(item.name), score_of(item.value));
        self.read(db, &self.packed.by_name, rank..rank + count, convert).await
    }

    async fn rank_of_name(&self, db: &mut Keyspace, name: &[u8]) -> Result<i64> {
        Ok(self.seek(db, &self.packed.root, Target::Name(name)).await?.rank)
    }

    /// Counts the members of a sorted set that come before this score and name.
    pub(crate) async fn rank(&self, db: &mut Keyspace, score: f64, name: &[u8]) -> Result<i64> {
        self.rank_of_name(db, &scored_name(score, name)).await
    }

    /// Counts the members of a sorted set that have a lower score.
    pub(crate) async fn rank_of_score(&self, db: &mut Keyspace, score: f64, or_equal: bool) -> Result<i64> {
        self.rank_of_name(db, &ordered(score).saturating_add(or_equal.into()).to_be_bytes()).await
    }

    /// Counts the entries of a stream that have a lower ID.
    pub(crate) async fn rank_of_id(&self, db: &mut Keyspace, id: u128, or_equal: bool) -> Result<i64> {
        match id.checked_add(or_equal.into()) {
            Some(0) => Ok(0),
            Some(id) => self.rank_of_name(db, &id.to_be_bytes()).await,
            None => Ok(self.count),
        }
    }

    /// Adds or replaces a member. Returns whether it is new.
    pub(crate) async fn put(&mut self, db: &mut Keyspace, member: &Member) -> Result<bool> {
        if db.has_member_tables().await? {
            member_tables::put(db, self, member);
        }
        Ok(!self.set(db, &member.name, Some(member)).await?)
    }

    /// Removes a member. Returns whether it existed.
    pub(crate) async fn remove(&mut self, db: &mut Keyspace, name: &[u8]) -> Result<bool> {
        if db.has_member_tables().await? {
            member_tables::remove(db, self, name);
        }
        self.set(db, name, None).await
    }

    pub(crate) async fn remove_range(&mut self, db: &mut Keyspace, ranks: Range<i64>) -> Result<()> {
        let (start, mut end) = (ranks.start.max(0), ranks.end.min(self.count));
        let needs_names = self.has_tree_by_name() || db.has_member_tables().await?;
        while start < end {
            let before = self.count;
            if needs_names {
                for member in self.range(db, start..end.min(start + PAGE_MEMBERS)).await? {
                    self.remove(db, &member.name).await?;
                }
            } else {
                let cursor = self.tree().seek(db, Target::Rank(start)).await?;
                self.count -= self.tree().replace(db, cursor, (end - start) as usize, None).await?;
            }
            if self.count == before {
                return Err(damaged());
            }
            end -= before - self.count;
        }
        Ok(())
    }

    /// Adds elements to one end of a list.
    pub(crate) async fn push(&mut self, db: &mut Keyspace, end: End, values: &[Bytes]) -> Result<()> {
        for value in values {
            let bound = end.choose(&mut self.packed.head, &mut self.packed.tail);
            *bound = bound.checked_add(end.choose(-STEP, STEP)).ok_or_else(damaged)?;
            let member = Member::element(*bound, value);
            if db.has_member_tables().await? {
                member_tables::put(db, self, &member);
            }
            let cursor = self.seek(db, &self.packed.root, Target::Rank(end.choose(0, self.count))).await?;
            self.tree().replace(db, cursor, 0, Some((&member.name[..], &value[..]))).await?;
            self.count += 1;
        }
        Ok(())
    }

    /// Sets or removes a member in the trees. Returns whether it existed.
    pub(super) async fn set(&mut self, db: &mut Keyspace, name: &[u8], new: Option<&Member>) -> Result<bool> {
        let existed = match self.kind {
            Kind::SortedSet => self.set_score(db, name, new.map(|member| member.score)).await?,
            _ => self.tree().set(db, name, new.map(|member| &member.value[..])).await?.is_some(),
        };
        self.count += i64::from(new.is_some()) - i64::from(existed);
        let root = &mut self.packed.root;
        if root.kind() == UNSORTED && (self.count > UNSORTED_FIELDS_MAX || root.size() > UNSORTED_BYTES_MAX) {
            let unsorted = std::mem::replace(root, Node::empty(LEAF));
            for item in unsorted.items() {
                self.tree().set(db, item.name, Some(item.value)).await?;
            }
        }
        Ok(existed)
    }

    async fn set_score(&mut self, db: &mut Keyspace, name: &[u8], new: Option<f64>) -> Result<bool> {
        let (had_tree_by_name, encoded) = (self.has_tree_by_name(), new.map(f64::to_be_bytes));
        let old = if had_tree_by_name {
            self.tree_by_name().set(db, name, encoded.as_ref().map(|score| &score[..])).await?
        } else {
            self.search_root(name)
        };
        if let Some(old) = old {
            self.tree().set(db, &scored_name(old, name), None).await?;
        }
        if let Some(new) = new {
            self.tree().set(db, &scored_name(new, name), Some(scored_value(new))).await?;
        }
        if self.has_tree_by_name() && !had_tree_by_name {
            let counted = Self { count: self.packed.root.count(), ..self.clone() };
            for member in Box::pin(counted.all(db)).await? {
                self.tree_by_name().set(db, &member.name, Some(&member.score.to_be_bytes()[..])).await?;
            }
        }
        Ok(old.is_some())
    }

    /// Moves the changes that SQL has recorded in `edits` into the trees. A reader does so only in its cache.
    pub(super) async fn apply_edits(&mut self, db: &mut Keyspace) -> Result<()> {
        let sql = "SELECT indexed, name, value, score FROM @.edits WHERE key = $1 AND indexed >= $2 ORDER BY indexed LIMIT $3";
        let mut start = Bytes::new();
        self.count = self.packed.root.count();
        loop {
            let rows = db.sql.query(sql, &[&*super::stored_key(&self.key), &start, &PAGE_MEMBERS]).await?;
            for row in &rows {
                let member = Member { name: row.bytes(1), value: row.bytes(2), score: row.float(3) };
                if self.kind == Kind::List {
                    self.packed.head = self.packed.head.min(member.position());
                    self.packed.tail = self.packed.tail.max(member.position());
                }
                self.set(db, &member.name, (!row.is_null(2)).then_some(&member)).await?;
            }
            let Some(last) = rows.get(PAGE_MEMBERS as usize - 1) else { return Ok(()) };
            if db.transaction.access != Access::Write {
                db.server.needs_packing.set(true);
            }
            start = [last.slice(0), &[0][..]].concat().into();
        }
    }
}
