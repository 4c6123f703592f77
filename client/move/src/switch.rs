//! The switch, after which the target accepts writes and the source follows it.
//!
//! The tables are compared beforehand (`verify`). Writes pause only for draining the slot, copying sequences and
//! advancing the reverse slot. Both sides are equal at that point, so each takes a snapshot, and a second comparison after
//! the pause confirms that.

use std::time::{Duration, Instant};

use cairn_client::{Error, Result};

use crate::database::Database;
use crate::{
    Console, Endpoint, Kind, Link, apply_role, checksum, definitions, equality, fence, push, refused, sequences, trial,
    unvalidated,
};

/// The pause begins once catching up takes less than this, or after this many tries.
const CLOSE_ENOUGH: (Duration, usize) = (Duration::from_secs(1), 5);
/// A target that needs longer during the pause makes the switch fail, so that the source takes writes again.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(60);
const SLOT_TIME_MAX: &str = "5min";

impl Link {
    /// Makes the target the writable side. With `way_back`, the source then subscribes to it.
    pub fn switch(&mut self, way_back: bool) -> Result<()> {
        let slot = self.slot()?;
        if self.has_switched()? {
            fence::lift(&mut self.target)?;
            self.complete_switch(&slot)?;
            self.print(format!("Already switched: {} accepts writes. No checksums were compared.", self.target));
            return Ok(());
        }
        if way_back {
            self.check_way_back()?;
        }
        self.check_switch()?;
        let mut readers = [Database::open(&self.source.endpoint)?, Database::open(&self.target.endpoint)?];
        let (paused, tables) = match self.pause(way_back, &mut readers) {
            Ok(paused) => paused,
            Err(error) => {
                drop(readers);
                let outcome = match fence::lift(&mut self.source) {
                    Ok(()) => "nothing was switched, and the source accepts writes",
                    Err(_) => "nothing was switched, but the source may be read-only: repeat the command",
                };
                if let Err(error) = self.reversed(Self::remove) {
                    self.print(format!("warning: cannot remove the reverse subscription: {error}"));
                }
                return Err(error.with_context(outcome));
            }
        };
        let unfinished = |error: Error| error.with_hint("The switch is incomplete. Repeat the command.");
        self.drop_subscription().map_err(unfinished)?;
        fence::lift(&mut self.target).map_err(unfinished)?;
        let seconds = paused.elapsed().as_secs_f64();
        self.print(format!("Switched: {} accepts writes. Writes were paused for {seconds:.2} s.", self.target));
        std::thread::scope(|scope| {
            let (bar, tables) = ((self.console.progress_bar)("comparing"), &tables);
            let [mut old, mut new] = readers;
            let new = scope.spawn(move || {
                checksum::lock(&mut new, tables).and_then(|()| checksum::compute(&mut new, tables, &*bar))
            });
            // DROP PUBLICATION locks distributed tables, and could deadlock with a reader that has only some locks.
            let locked = checksum::lock(&mut old, tables);
            let old = scope.spawn(move || locked.and_then(|()| checksum::compute(&mut old, tables, &|_, _| {})));
            // Preparing PostgreSQL for a push needs exclusive locks, which the reader would hold up.
            let waits_for_readers = self.pushes_back && !self.source.is_cairn;
            if !waits_for_readers {
                self.complete_switch(&slot).map_err(unfinished)?;
            }
            let [old, new] = [old, new].map(|thread| {
                let sums = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                sums.map_err(|error| error.with_context("comparing checksums after the completed switch"))
            });
            if waits_for_readers {
                self.complete_switch(&slot).map_err(unfinished)?;
            }
            self.compare(tables, &old?, &new?)
        })
    }

    fn check_switch(&mut self) -> Result<()> {
        self.require_subscription()?;
        let enabled = "SELECT subname FROM pg_subscription s JOIN pg_database d ON d.oid = subdbid
            WHERE datname = current_database() AND subenabled AND subslotname IS NOT NULL AND subname <> $1";
        if let Some(name) = self.source.column(enabled, &[push::NAME])?.pop() {
            return Err(refused(
                format!("subscription \"{name}\" would go on writing to {}", self.source),
                "Disable it.",
            ));
        }
        self.check_replicable()?;
        self.check_same_schema(true)?;
        self.subscribe_new_tables()?;
        require_copied(&mut self.target, self.kind)?;
        self.verify_tables()?;
        self.add_delayed_constraints(unvalidated::OF_TABLES)?;
        // A copy replays each REFRESH.
        if self.kind == Kind::Move { self.refresh_views(true) } else { Ok(()) }
    }

    /// Stops the writes and makes both sides equal. Returns when the pause began, and the tables to compare.
    fn pause(&mut self, way_back: bool, readers: &mut [Database]) -> Result<(Instant, Vec<checksum::Table>)> {
        self.reversed(Self::remove)?;
        let reverse_slot = self.reversed(Self::slot)?;
        if way_back {
            let prepare = |back: &mut Self| {
                back.publish()?;
                back.subscribe(&reverse_slot, false)?;
                let definitions = back.source_definitions()?;
                back.record_baseline(definitions)
            };
            self.reversed(prepare)
                .map_err(|error| error.with_hint("--no-way-back switches without replicating in reverse."))?;
            self.create_reverse_slot(&reverse_slot)?;
        }
        self.catch_up()?;
        if way_back {
            // This leaves little to skip during the pause.
            self.target.advance_slot(&reverse_slot)?;
        }
        let prepared = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()";
        self.source.wait_until_none("prepared transactions", prepared, &[])?;
        let paused = Instant::now();
        fence::raise(&mut self.source)?;
        let needs_role = way_back && apply_role::is_needed_by(&self.source);
        if needs_role {
            fence::forbid_ddl(&mut self.source)?;
        }
        self.source.wait_until_none("prepared transactions", prepared, &[])?;
        if needs_role {
            // Until now, a role could still add code.
            self.check_way_back()?;
            apply_role::assign(&mut self.source)?;
        }
        self.check_all_subscribed()?;
        self.check_same_definitions(false)?;
        self.drain(DRAIN_TIME_MAX)?;
        self.target.execute(&sequences::positions(&mut self.source, false)?)?;
        self.add_delayed_constraints(unvalidated::ALL)?;
        if way_back {
            // The slot must not send back what the target has received.
            self.target.advance_slot(&reverse_slot)?;
        }
        readers.iter_mut().try_for_each(checksum::take_snapshot)?;
        Ok((paused, checksum::tables(&mut self.source)?))
    }

    /// Must precede the pause, because a new slot waits for the open transactions of all databases on its server.
    fn create_reverse_slot(&mut self, slot: &str) -> Result<()> {
        self.print(format!("Creating the slot for the way back, once the open transactions on {} end.", self.target));
        self.target.execute(&format!("SET statement_timeout = '{SLOT_TIME_MAX}'"))?;
        let hint = "A new replication slot waits for the open transactions of the target's server.";
        self.target.recreate_slot(slot).map_err(|error| error.with_hint(hint))?;
        self.target.execute("RESET statement_timeout")
    }

    /// Waits until the target is so close behind the source that draining takes little time.
    pub(crate) fn catch_up(&mut self) -> Result<()> {
        for _ in 0..CLOSE_ENOUGH.1 {
            let start = Instant::now();
            self.drain(Duration::MAX)?;
            if start.elapsed() < CLOSE_ENOUGH.0 {
                break;
            }
        }
        Ok(())
    }

    fn complete_switch(&mut self, slot: &str) -> Result<()> {
        self.unpublish(slot)?;
        let name = self.kind.name();
        if self.is_pushed() {
            self.validate_foreign_keys()?;
        }
        if self.pushes_back && !self.source.is_cairn {
            self.reversed(Self::start_pusher)?;
        } else if let Some(reverse) = self.source.subscription(name)? {
            if self.is_pushed() && !reverse.is_enabled {
                // The baseline was recorded while PostgreSQL's triggers and foreign keys were suspended.
                let definitions = definitions::read(&mut self.target)?;
                self.reversed(|back| back.record_definitions(&reverse.oid, &definitions))?;
            }
            equality::define(&mut self.source)?;
            self.source.execute(&format!("ALTER SUBSCRIPTION {name} ENABLE"))?;
        }
        Ok(())
    }

    pub(crate) fn print_difference(&self, [name, _]: &checksum::Table, old: &str, new: &str) {
        self.print(format!("table {name} differs: {old} on {}, but {new} on {}", self.source, self.target));
    }

    fn compare(&self, tables: &[checksum::Table], old: &[String], new: &[String]) -> Result<()> {
        for (table, (old, new)) in tables.iter().zip(old.iter().zip(new)).filter(|(_, (old, new))| old != new) {
            self.print_difference(table, old, new);
        }
        if old != new {
            let hint = "The switch is complete. Compare these tables, and switch back if necessary.";
            return Err(Error::new("XX001", "the checksums differ").with_hint(hint));
        }
        self.print(format!("The checksums of all {} tables are equal.", tables.len()));
        Ok(())
    }
}

/// Fails while tables wait for their first copy.
pub(crate) fn require_copied(target: &mut Database, kind: Kind) -> Result<()> {
    let query = "SELECT srrelid::regclass FROM pg_subscription_rel JOIN pg_subscription s ON s.oid = srsubid
        WHERE subname = $1 AND srsubstate <> 'r'";
    let hint = "Repeat the command when the copy is complete.";
    let incomplete = |table| Err(refused(format!("table {table} has not been copied yet"), hint));
    target.column(query, &[kind.name()])?.pop().map_or(Ok(()), incomplete)
}

/// Makes a live copy writable without contacting its source.
pub fn promote(copy: &Endpoint, console: Console) -> Result<()> {
    let (mut copy, name) = (Database::open(copy)?, Kind::Copy.name());
    if !copy.is_cairn {
        return Err(refused(format!("{copy} is not Cairn"), "Check --to."));
    }
    if let Some(subscription) = copy.subscription(name)? {
        require_copied(&mut copy, Kind::Copy)?;
        copy.execute(&format!("ALTER SUBSCRIPTION {name} DISABLE"))?;
        let query =
            "SELECT position, coalesce(last_message_at::text, 'unknown') FROM cairn_subscription WHERE name = $1";
        for [position, time] in copy.rows(query, &[name])? {
            (console.print)(&format!("The copy has all commits before position {position}. Last contact: {time}."));
        }
        if trial::is_running(&mut copy, &subscription)? {
            (console.print)("warning: the copy also keeps the changes of its trial");
        }
        copy.drop_subscription(name)?;
    }
    fence::lift(&mut copy)?;
    (console.print)(&format!("{copy} accepts writes. Keep clients away from the former source."));
    Ok(())
}
