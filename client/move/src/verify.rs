//! The comparison before a switch, while the source still takes writes.
//!
//! Both sides are first read at about the same position, which settles every table that no session is changing. Each
//! other table is read again at exactly one position: a lock keeps its writers waiting until the target has caught up
//! and both sides have a snapshot. The checksums are computed after that lock is released.

use std::time::Duration;

use cairn_client::{Error, Result};

use crate::checksum::{self, Table};
use crate::database::Database;
use crate::{Link, refused};

/// How long the request for a table's lock may keep later writers waiting, and how often it is made.
const LOCK_TIMEOUT: &str = "500ms";
const LOCK_ATTEMPTS: usize = 40;
const LOCK_PAUSE: Duration = Duration::from_millis(500);
/// How long the target may take to catch up while a table is locked.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(20);

/// Sessions on the source and on the target.
type Readers = [Database; 2];

impl Link {
    /// Fails unless all tables are equal on both sides. If the target is Cairn, it first copies unequal ones again.
    pub(crate) fn verify_tables(&mut self) -> Result<()> {
        let mut readers = [Database::open(&self.source.endpoint)?, Database::open(&self.target.endpoint)?];
        let tables = checksum::tables(&mut self.source)?;
        self.catch_up()?;
        readers.iter_mut().try_for_each(checksum::take_snapshot)?;
        let suspects = self.unequal_in_snapshots(&mut readers, &tables)?.into_iter().map(|(table, _)| table).collect();
        let mut unequal = self.unequal_at_one_position(&mut readers, suspects)?;
        if !unequal.is_empty() && self.target.is_cairn {
            let subscription = self.require_subscription()?;
            self.target.execute(&format!("ALTER SUBSCRIPTION {} DISABLE", self.kind.name()))?;
            self.target.execute("BEGIN")?;
            self.copy_again(&subscription, unequal.iter().map(|[name, _]| name.as_str()))?;
            self.follow(false)?;
            unequal = self.unequal_at_one_position(&mut readers, unequal)?;
        }
        match unequal.first() {
            None => Ok(()),
            Some([name, _]) => Err(Error::new("XX001", format!("table {name} differs, so nothing was switched"))
                .with_hint("Make its rows equal, or use --abort and start again.")),
        }
    }

    fn unequal_at_one_position(&mut self, readers: &mut Readers, tables: Vec<Table>) -> Result<Vec<Table>> {
        let mut unequal = Vec::new();
        for table in tables {
            self.catch_up()?;
            let mut locker = Database::open(&self.source.endpoint)?;
            block_writers(&mut locker, &table[0])?;
            self.drain(DRAIN_TIME_MAX)?;
            readers.iter_mut().try_for_each(checksum::take_snapshot)?;
            locker.execute("ROLLBACK")?;
            for (table, [old, new]) in self.unequal_in_snapshots(readers, &[table])? {
                self.print_difference(&table, &old, &new);
                unequal.push(table);
            }
        }
        Ok(unequal)
    }

    /// Returns the tables that differ in the readers' open transactions, with their checksums, and ends those.
    fn unequal_in_snapshots(&self, readers: &mut Readers, tables: &[Table]) -> Result<Vec<(Table, [String; 2])>> {
        let ([old, new], bar) = (readers, (self.console.progress_bar)("comparing"));
        let sums = |side: &mut Database, progress: &dyn Fn(u64, u64)| {
            checksum::lock(side, tables).and_then(|()| checksum::compute(side, tables, progress))
        };
        let (old, new) = std::thread::scope(|scope| {
            let old = scope.spawn(|| sums(old, &|_, _| {}));
            let new = sums(new, &*bar);
            (old.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), new)
        });
        let pairs = tables.iter().zip(old?.into_iter().zip(new?)).filter(|(_, (old, new))| old != new);
        Ok(pairs.map(|(table, sums)| (table.clone(), sums.into())).collect())
    }
}

/// Begins a transaction that has waited for the table's writers, and keeps new ones waiting.
fn block_writers(source: &mut Database, table: &str) -> Result<()> {
    let lock = format!("BEGIN; SET LOCAL lock_timeout = '{LOCK_TIMEOUT}'; LOCK TABLE ONLY {table} IN SHARE MODE");
    for _ in 0..LOCK_ATTEMPTS {
        match source.execute(&lock) {
            Err(error) if matches!(error.code(), "55P03" | "40P01") => source.connection.rollback(),
            locked => return locked,
        }
        std::thread::sleep(LOCK_PAUSE);
    }
    let message = format!("cannot compare table {table}, because a long transaction on {source} has written it");
    Err(refused(message, "Repeat the command when that transaction has ended. Nothing was switched."))
}
