//! Cross-shard constraints: finds the tables that have them, and processes the row changes that replica sets report.
//!
//! ```text
//!   statement ---> replica set: runs it, and reports the changed rows (row-change capture)
//!                  coordinator: updates global unique indexes and checks foreign keys,
//!                               with further statements of the same transaction
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::TableUse;
use cairn_sql_binder::tree::Statement;
use cairn_sql_catalog::schema::{ForeignKey, Relation, Table};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_short::apart::UniqueKey;
use cairn_sql_types::io::receive;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{LockMode, Wait};

use super::keys::{LISTS, list_name, place_of};
use super::relocate::Strayed;
use super::spread::{columns, set_at};
use crate::failure::{Failure, txn_error};
use crate::prepared::Prepared;
use crate::session::Session;
use crate::witness::{TABLE, WORD};

/// The cross-shard constraints of one database.
#[derive(Default)]
pub(super) struct Concerns {
    /// The cache key: the catalog version, and the table whose distribution key the statement may change.
    version: (u64, Option<Oid>),
    pub(super) tables: BTreeMap<Oid, Rc<Concern>>,
    /// The constrained tables, and all tables whose changes can cascade to them through foreign keys.
    near: BTreeSet<Oid>,
}

/// The cross-shard constraints of one table.
pub(super) struct Concern {
    pub(super) table: Arc<Table>,
    /// The columns that row-change reports must contain.
    columns: Vec<usize>,
    /// Unique keys, each with the table that stores its global index.
    pub(super) keys: Vec<(UniqueKey, Oid)>,
    /// Foreign keys that reference rows on other replica sets.
    pub(super) parents: Vec<ForeignKey>,
    /// Foreign keys by which rows on other replica sets reference this table, each with its referencing table.
    pub(super) children: Vec<(Arc<Table>, ForeignKey)>,
}

/// The old and new version of a changed row. Each has one value per table column, and NULL in the columns that were not
/// captured.
pub(super) struct Change {
    pub(super) before: Option<Vec<Datum>>,
    pub(super) after: Option<Vec<Datum>>,
    /// If there is no new version: whether the row was deleted. Otherwise its primary key has changed to an unknown
    /// value.
    pub(super) deletes: bool,
}

/// A row-change report from one replica set.
pub(super) struct Heard {
    pub(super) cluster: Arc<str>,
    pub(super) told: String,
    /// The statement that caused the changes can delete rows.
    pub(super) deletes: bool,
}

/// Pairs the deletion and the insertion that represent a primary key change, if there is exactly one of each.
fn pair_up(changes: &mut Vec<Change>) {
    let goes = |change: &Change| change.after.is_none() && !change.deletes;
    let comes = |change: &Change| change.before.is_none();
    let (gone, came) =
        (changes.iter().filter(|one| goes(one)).count(), changes.iter().filter(|one| comes(one)).count());
    if (gone, came) == (1, 1)
        && let Some(came) = changes.iter().position(comes)
    {
        let after = changes.swap_remove(came).after;
        changes.iter_mut().filter(|one| goes(one)).for_each(|one| one.after.clone_from(&after));
    }
}

impl Concerns {
    fn of(catalog: &Catalog, version: (u64, Option<Oid>)) -> Self {
        let mut tables = BTreeMap::new();
        let is_apart = |(other, key): &(Oid, Oid)| {
            catalog.table(*other).is_some_and(|other| other.foreign_keys.iter().any(|own| own.oid == *key && own.apart))
        };
        let has_some = |table: &&Arc<Table>| {
            table.spread.is_some()
                || table.foreign_keys.iter().any(|key| key.apart)
                || table.referenced_by.iter().any(is_apart)
        };
        for table in catalog.tables().filter(has_some) {
            if let Some(concern) = Concern::of(table, catalog, version.1 == Some(table.oid)) {
                tables.insert(table.oid, Rc::new(concern));
            }
        }
        let mut near: BTreeSet<Oid> = tables.keys().copied().collect();
        let mut known = 0;
        while known < near.len() {
            known = near.len();
            let own = catalog.tables().filter(|table| near.contains(&table.oid));
            let targets: Vec<Oid> = own.flat_map(|table| &table.foreign_keys).map(|key| key.target).collect();
            near.extend(targets);
        }
        Self { version, tables, near }
    }

    /// Builds the `cairn.witness` value that names the tables and columns to capture on a replica set. An empty name
    /// means the coordinator.
    fn words(&self, cluster: &str, catalog: &Catalog) -> String {
        let is_there = |table: &Table| match cluster {
            "" => table.clusters.is_empty(),
            cluster => table.clusters.iter().any(|own| **own == *cluster),
        };
        let here = self.tables.values().filter(|concern| is_there(&concern.table));
        let words = here.map(|concern| {
            let table = &concern.table;
            let schema = catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name);
            let mut words = vec![table.oid.0.to_string(), schema.to_owned(), table.name.to_string()];
            words.extend(concern.columns.iter().map(|column| table.columns[*column].name.to_string()));
            words.join(&WORD.to_string())
        });
        words.collect::<Vec<_>>().join(&TABLE.to_string())
    }
}

impl Concern {
    fn of(table: &Arc<Table>, catalog: &Catalog, moves: bool) -> Option<Self> {
        let key = |key: UniqueKey| match catalog.relation(catalog.schema(LISTS)?.oid, &list_name(table, &key)) {
            Some(Relation::Table(list)) => Some((key, list.oid)),
            _ => None,
        };
        let keys: Vec<(UniqueKey, Oid)> = match &table.spread {
            Some(_) => UniqueKey::all(table, catalog).into_iter().filter_map(key).collect(),
            None => Vec::new(),
        };
        let is_watched = |table: &Table| !table.references_off;
        let parents = table.foreign_keys.iter().filter(|key| key.apart && is_watched(table)).cloned();
        let child = |(child, key): &(Oid, Oid)| {
            let child = catalog.table(*child)?;
            let key = child.foreign_keys.iter().find(|own| own.oid == *key && own.apart)?;
            Some((child.clone(), key.clone()))
        };
        let children = table.referenced_by.iter().filter_map(child).filter(|_| is_watched(table));
        let (parents, children): (Vec<ForeignKey>, Vec<_>) = (parents.collect(), children.collect());
        let matters = |column: &usize| {
            (table.spread.is_some() && columns(table).contains(column))
                || keys.iter().any(|(key, _)| key.depends_on(*column))
                || parents.iter().any(|key| key.columns.contains(column))
                || children.iter().any(|(_, key)| key.target_columns.contains(column))
        };
        let columns = table.live_columns().map(|(at, _)| at).filter(matters).collect();
        let has_some = moves || !(keys.is_empty() && parents.is_empty() && children.is_empty());
        has_some.then(|| Self { table: table.clone(), columns, keys, parents, children })
    }

    /// Decodes one row version of a report. It has the columns that [`Concerns::words`] requested.
    fn row(&self, from: &mut Told<'_>, session: &Session) -> Result<Option<Vec<Datum>>, SqlError> {
        if from.take::<1>()? == [0] {
            return Ok(None);
        }
        let mut row = vec![Datum::Null; self.table.columns.len()];
        for column in &self.columns {
            if let Ok(length) = usize::try_from(i32::from_be_bytes(from.take()?)) {
                let bytes = from.bytes(length)?;
                let ty = self.table.columns[*column].ty.id;
                row[*column] = session.with_eval(|context| receive(context, ty, bytes))?;
            }
        }
        Ok(Some(row))
    }
}

/// A reader over the bytes of a row-change report.
struct Told<'a>(&'a [u8]);

impl<'a> Told<'a> {
    fn bytes(&mut self, length: usize) -> Result<&'a [u8], SqlError> {
        let (bytes, rest) = self.0.split_at_checked(length).ok_or_else(nonsense)?;
        self.0 = rest;
        Ok(bytes)
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], SqlError> {
        self.bytes(N)?.try_into().map_err(|_| nonsense())
    }
}

fn nonsense() -> SqlError {
    SqlError::internal("malformed row-change report from a replica set")
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let half = |digit: &u8| char::from(*digit).to_digit(16).map(|half| half as u8);
    text.as_bytes().chunks(2).map(|pair| Some(half(pair.first()?)? << 4 | half(pair.get(1)?)?)).collect()
}

impl Session {
    pub(super) fn concerns(&mut self) -> Rc<Concerns> {
        let version = (self.catalog_version(), self.far.relocates);
        match &self.far.concerns {
            Some(known) if known.version == version => known.clone(),
            _ => {
                let concerns = Rc::new(Concerns::of(&self.catalog(), version));
                self.far.concerns = Some(concerns.clone());
                concerns
            }
        }
    }

    /// Returns the `cairn.witness` value for a replica set.
    pub(super) fn words_for(&mut self, cluster: &str) -> String {
        let concerns = self.concerns();
        if concerns.tables.is_empty() { String::new() } else { concerns.words(cluster, &self.catalog()) }
    }

    /// Returns whether a statement can change rows that are subject to cross-shard constraints.
    pub(super) fn concerns_others(&mut self, prepared: &Prepared) -> bool {
        let concerns = self.concerns();
        prepared.tables().iter().any(|used| used.write && concerns.near.contains(&used.table))
    }

    /// Returns whether the database has any cross-shard constraint.
    pub(crate) fn has_concerns(&mut self) -> bool {
        self.core.has_far_tiers() && !self.concerns().tables.is_empty()
    }

    /// Enables row-change capture on the coordinator if the statement writes local tables that cross-shard constraints
    /// depend on.
    pub(super) fn note_near(&mut self, prepared: &Prepared) {
        let concerns = self.concerns();
        let is_near = |used: &TableUse| {
            used.write
                && concerns.near.contains(&used.table)
                && self.catalog().table(used.table).is_none_or(|table| table.clusters.is_empty())
        };
        self.far.hears_itself = !concerns.tables.is_empty() && prepared.tables().iter().any(is_near);
        self.far.deletes = matches!(prepared.statement(), Some(Statement::Delete(_) | Statement::Merge(_)));
    }

    /// Enforces cross-shard constraints for the reported row changes of the running statement, including the changes
    /// that referential actions cause.
    pub(crate) async fn settle_heard(&mut self, deadline: Option<Instant>) -> Result<(), Failure> {
        loop {
            if self.far.hears_itself {
                let words = Arc::from(self.words_for(""));
                let deletes = self.far.deletes;
                for told in self.witnessed(words, deadline).await? {
                    self.far.heard.push(Heard { cluster: "".into(), told, deletes });
                }
                self.begin_witness();
            }
            if self.far.heard.is_empty() {
                break;
            }
            self.look_again()?;
            let concerns = self.concerns();
            let (changes, strayed) = self.read_heard(&concerns)?;
            if !strayed.is_empty() {
                self.relocate(strayed, deadline).await?;
            }
            for (table, changes) in changes {
                let concern = &concerns.tables[&table];
                self.settle_keys(concern, &changes, deadline).await?;
                self.settle_references(concern, &changes, deadline).await?;
            }
        }
        // Release the index entries that were reserved for rows that were not written.
        for (list, keys) in std::mem::take(&mut self.far.claimed) {
            self.unlist(list, keys.into_iter().collect(), deadline).await?;
        }
        self.far.hears_itself = false;
        Ok(())
    }

    /// Starts a new command in the transaction: earlier writes stay, and later reads are as recent as the isolation
    /// level allows.
    pub(super) fn look_again(&mut self) -> Result<(), SqlError> {
        let core = self.core.clone();
        match self.state.active() {
            Some(active) => core.with_shard(|shard| shard.begin_statement(&mut active.txn)).map_err(txn_error),
            None => Ok(()),
        }
    }

    /// Decodes the pending reports. Returns the changes by table, and the rows that must move to another replica set.
    fn read_heard(&mut self, concerns: &Concerns) -> Result<(BTreeMap<Oid, Vec<Change>>, Strayed), SqlError> {
        let (mut changes, mut strayed) = (BTreeMap::<Oid, Vec<Change>>::new(), Strayed::new());
        for Heard { cluster, told, deletes } in std::mem::take(&mut self.far.heard) {
            let bytes = from_hex(&told).ok_or_else(nonsense)?;
            let mut told = Told(&bytes);
            while !told.0.is_empty() {
                let number = Oid(u32::from_be_bytes(told.take()?));
                let concern = concerns.tables.get(&number).ok_or_else(nonsense)?;
                let table = &concern.table;
                let before = concern.row(&mut told, self)?;
                let after = concern.row(&mut told, self)?;
                if let Some(row) = after.as_ref().filter(|_| table.spread.is_some())
                    && table.clusters.get(set_at(table, &place_of(table, row)?)?) != Some(&cluster)
                {
                    let place = columns(table).iter().map(|column| row[*column].clone()).collect();
                    strayed.entry((number, cluster.clone())).or_default().push(place);
                }
                changes.entry(number).or_default().push(Change { before, after, deletes });
            }
        }
        changes.values_mut().for_each(pair_up);
        Ok((changes, strayed))
    }

    /// Takes the shared lock on a table that the statement does not name, so that its rows cannot move. Returns the
    /// table's definition as of the lock.
    pub(super) async fn share_table(&mut self, table: Oid, deadline: Option<Instant>) -> Result<Arc<Table>, Failure> {
        // Restarting is safe, because the current command has written nothing yet.
        let begin_again = |session: &mut Self| match session.state.active() {
            Some(active) => {
                session.core.with_shard(|shard| shard.restart_statement(&mut active.txn)).map_err(txn_error)
            }
            None => Ok(()),
        };
        self.lock_table_as(table, LockMode::KeyShare, Wait::Wait, deadline, begin_again).await?;
        let known = self.catalog().table(table).cloned();
        Ok(known.ok_or_else(|| SqlError::internal("a table required by a cross-shard constraint no longer exists"))?)
    }
}
