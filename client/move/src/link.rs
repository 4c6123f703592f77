//! The publication, slot and subscription between two databases: creating them, waiting for them, removing them.

use std::time::{Duration, Instant};

use cairn_client::{Error, Result, format_conninfo, quote_identifier, quote_literal};
use cairn_subscriber::{Lsn, sql};

use crate::database::{Database, Endpoint, POLL_INTERVAL, Subscription, relations};
use crate::definitions::Definitions;
use crate::{Console, capacity, digest, fence, push, refused, sequences, unvalidated};

/// A subscription whose attempts keep failing this often will not recover by itself.
const FAILURES_MAX: u64 = 3;
/// The least time for which it must have been failing.
const FAILURE_TIME: Duration = Duration::from_secs(10);
const STATUS_INTERVAL: Duration = Duration::from_millis(200);

/// The command that a link belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `cairn move`
    Move,
    /// `cairn copy`
    Copy,
}

impl Kind {
    /// Returns the name of the subscription.
    pub(crate) fn name(self) -> &'static str {
        if self == Self::Move { "cairn_move" } else { "cairn_copy" }
    }
}

/// Two databases, and the direction in which changes flow between them.
pub struct Link {
    pub(crate) kind: Kind,
    pub(crate) source: Database,
    pub(crate) target: Database,
    pub(crate) console: Console,
    /// Whether Cairn writes its changes to PostgreSQL after a switch, because PostgreSQL cannot subscribe.
    pub(crate) pushes_back: bool,
}

/// Since when a subscription has been failing, and its count of errors then.
type Failing = Option<(Instant, u64)>;

impl Link {
    /// Connects to both databases.
    pub fn open(kind: Kind, from: &Endpoint, to: &Endpoint, console: Console) -> Result<Self> {
        let (mut source, mut target) = (Database::open(from)?, Database::open(to)?);
        match (kind, source.is_cairn, target.is_cairn) {
            (_, _, false) => {
                Err(refused(format!("{target} is not Cairn"), "To return to PostgreSQL, use --switch-back."))
            }
            (Kind::Move, true, _) => Err(refused(format!("{source} is not PostgreSQL"), "Use `cairn copy`.")),
            (Kind::Copy, false, _) => Err(refused(format!("{source} is not Cairn"), "Use `cairn move`.")),
            _ => {
                let pushes_back = kind == Kind::Move && push::is_needed(&mut source, &mut target)?;
                Ok(Self { kind, source, target, console, pushes_back })
            }
        }
    }

    /// Runs `work` on the link of the opposite direction.
    pub fn reversed<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        std::mem::swap(&mut self.source, &mut self.target);
        let done = work(self);
        std::mem::swap(&mut self.source, &mut self.target);
        done
    }

    /// Ends the replication before a switch. Both databases are then writable.
    pub fn abort(&mut self) -> Result<()> {
        match self.end_before_switch() {
            // The source must not go on retaining WAL only because the target can write nothing.
            Err(error) if error.code() == capacity::OUT_OF_MEMORY && !self.has_switched()? => {
                let slot = self.slot()?;
                self.unpublish(&slot)?;
                let hint =
                    "The source's slot is dropped. Delete rows in Cairn or raise its limit, and repeat the command.";
                Err(error.with_hint(hint))
            }
            done => done,
        }
    }

    fn end_before_switch(&mut self) -> Result<()> {
        if self.has_switched()? {
            let hint = match self.kind {
                Kind::Move => "Use --finish, or --switch-back first.",
                Kind::Copy => "Exchange --from and --to.",
            };
            return Err(refused(format!("{} has become the writable side", self.target), hint));
        }
        // An interrupted switch may have left these. An enabled subscription makes the source a copy of a third side.
        let upstream = [
            self.source.subscription(Kind::Move.name())?,
            self.source.subscription(Kind::Copy.name())?,
            self.target.subscription(push::NAME)?,
        ];
        if !upstream.iter().flatten().any(|subscription| subscription.is_enabled) {
            self.reversed(Self::remove)?;
            fence::lift(&mut self.source)?;
        }
        if self.kind == Kind::Move && self.subscription()?.is_some() {
            // Otherwise the target's sequences would return keys that it has received.
            self.target.execute(&format!("ALTER SUBSCRIPTION {} DISABLE", self.kind.name()))?;
            self.add_delayed_constraints(unvalidated::ALL)?;
            if let Err(error) = self.target.execute(&sequences::positions(&mut self.source, false)?) {
                self.print(format!("warning: cannot copy the sequences: {error}"));
            }
        }
        self.remove()?;
        fence::lift(&mut self.target)?;
        self.print(format!("Replication has ended. {} keeps the rows that it has received.", self.target));
        Ok(())
    }

    /// Ends the replication after a switch.
    pub fn finish(&mut self) -> Result<()> {
        if !self.has_switched()? {
            return Err(refused("the move has not switched", "Use --switch first, or --abort."));
        }
        self.reversed(Self::remove)?;
        self.remove()?;
        push::end(&mut self.source)?;
        self.reversed(Self::validate_foreign_keys)?;
        fence::lift(&mut self.target)?;
        self.print(format!("The move is finished. {} stays read-only and receives no more changes.", self.source));
        Ok(())
    }

    pub(crate) fn print(&self, line: impl AsRef<str>) {
        (self.console.print)(line.as_ref());
    }

    pub(crate) fn subscription(&mut self) -> Result<Option<Subscription>> {
        let (subscriber, name) = self.subscriber();
        subscriber.subscription(name)
    }

    /// Returns whether the source's worker writes to the target.
    pub(crate) fn is_pushed(&self) -> bool {
        self.pushes_back && !self.target.is_cairn
    }

    /// Returns the database that has the subscription, and the subscription's name.
    pub(crate) fn subscriber(&mut self) -> (&mut Database, &'static str) {
        if self.is_pushed() { (&mut self.source, push::NAME) } else { (&mut self.target, self.kind.name()) }
    }

    pub(crate) fn drop_subscription(&mut self) -> Result<()> {
        let (subscriber, name) = self.subscriber();
        subscriber.drop_subscription(name)
    }

    /// Returns the subscription, and fails unless its slot is on the source.
    pub(crate) fn require_subscription(&mut self) -> Result<Subscription> {
        let query = "SELECT 1 FROM pg_replication_slots JOIN pg_database d ON d.oid = datoid
            WHERE slot_name = $1 AND datname = current_database()";
        let hint = match self.subscription()? {
            Some(found) if self.source.value(query, &[&found.slot])? == "1" => return Ok(found),
            Some(_) => {
                "Check --from. If the replication slot was dropped, use --abort and start with an empty database."
            }
            None => "Run the command with only --from and --to first.",
        };
        Err(refused(format!("{} does not follow {}", self.target, self.source), hint))
    }

    pub(crate) fn has_switched(&mut self) -> Result<bool> {
        if self.subscription()?.is_some() || !fence::is_raised(&mut self.source)? {
            return Ok(false);
        }
        // The source may be read-only because it follows a third database.
        let Some(upstream) = self.source.subscription(self.kind.name())? else { return Ok(true) };
        Ok(self.target.value("SELECT 1 FROM pg_publication WHERE pubname = $1", &[&upstream.slot])? == "1")
    }

    /// Returns the name of both the slot and the publication. It differs between the targets of one source.
    pub(crate) fn slot(&mut self) -> Result<String> {
        let derived = format!("{}_{:.12}", self.kind.name(), digest(&format!("{} {}", self.source, self.target)));
        Ok(self.subscription()?.map(|found| found.slot).filter(|slot| !slot.is_empty()).unwrap_or(derived))
    }

    /// Creates the publication, or brings its tables up to date. A move lists them, so that a new table without a
    /// replica identity does not start to refuse updates.
    pub(crate) fn publish(&mut self) -> Result<()> {
        let (slot, source) = (self.slot()?, &mut self.source);
        let name = quote_identifier(&slot);
        if source.value("SELECT 1 FROM pg_publication WHERE pubname = $1", &[&slot])?.is_empty() {
            let scope = if self.kind == Kind::Copy { "FOR ALL TABLES WITH (ddl = true)" } else { "" };
            source.execute(&format!("CREATE PUBLICATION {name} {scope}"))?;
        }
        let tables = sql::list(source.tables()?.iter().map(|table| format!("ONLY {table}")));
        // Otherwise PostgreSQL 18 refuses to update a table whose replica identity has a generated column.
        if !source.is_cairn && sql::major_version(&source.connection) >= 18 {
            source.execute(&format!("ALTER PUBLICATION {name} SET (publish_generated_columns = stored)"))?;
        }
        if self.kind == Kind::Move && !tables.is_empty() {
            source.execute(&format!("ALTER PUBLICATION {name} SET TABLE {tables}"))?;
        }
        Ok(())
    }

    /// Creates the subscription. Without a first copy it starts disabled.
    pub(crate) fn subscribe(&mut self, slot: &str, copies: bool) -> Result<()> {
        if self.is_pushed() {
            return self.create_pusher(slot);
        }
        let (connection, slot) =
            (quote_literal(&format_conninfo(&self.source.endpoint.options)), quote_identifier(slot));
        let (name, options) = match self.kind {
            Kind::Copy => (self.kind.name(), ", ddl = true".to_owned()),
            Kind::Move if self.target.is_cairn => {
                (self.kind.name(), format!(", max_retained_wal = '{}'", capacity::RETAINED_WAL_MAX))
            }
            Kind::Move => (self.kind.name(), String::new()),
        };
        self.target.execute(&format!(
            "CREATE SUBSCRIPTION {name} CONNECTION {connection} PUBLICATION {slot}
            WITH (slot_name = {slot}, create_slot = false, copy_data = {copies}, enabled = {copies}{options})"
        ))
    }

    pub(crate) fn remove(&mut self) -> Result<()> {
        let slot = self.slot()?;
        self.drop_subscription()?;
        self.unpublish(&slot)
    }

    pub(crate) fn unpublish(&mut self, slot: &str) -> Result<()> {
        self.source.drop_slot(slot)?;
        self.source.execute(&format!("DROP PUBLICATION IF EXISTS {}", quote_identifier(slot)))
    }

    /// Publishes, runs `load`, which opens a transaction on the target, and subscribes in that transaction. A failure
    /// leaves no slot that would make the source keep its log.
    pub(crate) fn establish(
        &mut self,
        definitions: Option<Definitions>,
        load: impl FnOnce(&mut Self, &str) -> Result<()>,
    ) -> Result<()> {
        let slot = self.slot()?;
        let prepared = self.publish().and_then(|()| load(self, &slot)).and_then(|()| self.subscribe(&slot, true));
        let recorded = prepared.and_then(|()| self.record_baseline(definitions));
        if let Err(error) = recorded.and_then(|()| self.delay_constraints()) {
            self.target.connection.rollback();
            if let Err(error) = self.unpublish(&slot) {
                self.print(format!("warning: cannot drop replication slot {slot}, so run --abort: {error}"));
            }
            return Err(error);
        }
        self.target.execute("COMMIT")?;
        // The script has changed the session's settings.
        self.target = Database::open(&self.target.endpoint)?;
        fence::raise(&mut self.target)
    }

    /// Waits for the first copy and for the changes made since, and reports the state.
    pub(crate) fn follow(&mut self, is_new: bool) -> Result<()> {
        let subscription = self.require_subscription()?;
        if subscription.is_enabled && !fence::is_raised(&mut self.target)? {
            fence::raise(&mut self.target)?;
        }
        let estimate = format!(
            "SELECT sum(greatest(c.reltuples::bigint, s.n_live_tup)) FROM {}
            JOIN pg_stat_user_tables s ON s.relid = c.oid WHERE c.relkind = 'r'",
            relations()
        );
        let total: u64 = self.source.value(&estimate, &[])?.parse().unwrap_or(0);
        let (bar, mut failing) = ((self.console.progress_bar)("copying"), None);
        let query = "SELECT tables - tables_copied, rows_copied FROM cairn_subscription WHERE name = $1";
        while let Some([left, rows]) = self.target.rows(query, &[self.kind.name()])?.pop()
            && left != "0"
        {
            let rows: u64 = rows.parse().unwrap_or(0);
            bar(rows, total.max(rows + 1));
            self.check_health(&mut failing)?;
            std::thread::sleep(STATUS_INTERVAL);
        }
        drop(bar);
        self.add_delayed_constraints(unvalidated::OF_TABLES)?;
        self.refresh_views(is_new)?;
        self.drain(Duration::MAX)?;
        let end: Lsn = self.source.value("SELECT pg_current_wal_lsn()", &[])?.parse()?;
        let (lag, tables) = (end.0.saturating_sub(self.confirmed(&subscription.slot)?.0), self.target.tables()?.len());
        self.print(format!("{} follows {}: {tables} tables, {lag} bytes behind.", self.target, self.source));
        Ok(())
    }

    /// Makes a disabled subscription on Cairn discard the rows of these tables and copy them again. Commits the target's
    /// open transaction.
    pub(crate) fn copy_again<'a>(
        &mut self,
        subscription: &Subscription,
        tables: impl Iterator<Item = &'a str>,
    ) -> Result<()> {
        let discard = "INSERT INTO pg_subscriber.relation (id, relid, state) VALUES ($1, $2::text::regclass::oid, 'e')
            ON CONFLICT (id, relid) DO UPDATE SET state = 'e', copied = 0";
        for table in tables {
            self.print(format!("Table {table} is copied again."));
            self.target.column(discard, &[&subscription.oid, table])?;
        }
        self.delay_constraints()?;
        self.target.execute(&format!("ALTER SUBSCRIPTION {} ENABLE; COMMIT", self.kind.name()))
    }

    /// Computes the materialized views that are populated on the source: all of them, or those still empty here.
    pub(crate) fn refresh_views(&mut self, all: bool) -> Result<()> {
        let populated = self.source.relations_where("c.relkind = 'm' AND c.relispopulated")?;
        let views = self.target.relations_where(&format!("c.relkind = 'm' AND ({all} OR NOT c.relispopulated)"))?;
        for view in views.iter().filter(|view| populated.contains(view)) {
            if let Err(error) =
                self.target.execute(&format!("SET LOCAL search_path = public; REFRESH MATERIALIZED VIEW {view}"))
            {
                self.print(format!("warning: cannot refresh materialized view {view}: {error}"));
            }
        }
        Ok(())
    }

    /// Waits until the target has committed all that the source has committed by now.
    pub(crate) fn drain(&mut self, limit: Duration) -> Result<()> {
        // This commit flushes those that ran with synchronous_commit = off.
        self.source.execute("SELECT pg_logical_emit_message(true, 'cairn_move', '')")?;
        let (end, slot): (Lsn, _) = (self.source.value("SELECT pg_current_wal_lsn()", &[])?.parse()?, self.slot()?);
        let (first, bar) = (self.confirmed(&slot)?, (self.console.progress_bar)("catching up"));
        let (start, mut next_check, mut failing) = (Instant::now(), Duration::ZERO, None);
        loop {
            if start.elapsed() >= next_check {
                self.check_health(&mut failing)?;
                next_check = start.elapsed() + STATUS_INTERVAL;
            }
            let confirmed = self.confirmed(&slot)?;
            if confirmed >= end {
                return Ok(());
            } else if start.elapsed() > limit {
                return Err(Error::new("57014", format!("{} did not catch up within {limit:?}", self.target)));
            }
            bar(confirmed.0.saturating_sub(first.0), end.0.saturating_sub(first.0));
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn confirmed(&mut self, slot: &str) -> Result<Lsn> {
        let query = "SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = $1";
        Ok(self.source.value(query, &[slot])?.parse().unwrap_or_default())
    }

    /// Fails if the subscription is disabled or keeps failing.
    fn check_health(&mut self, failing: &mut Failing) -> Result<()> {
        let name = self.subscriber().1;
        let Some(subscription) = self.subscription()?.filter(|found| found.is_enabled) else {
            let hint = format!(
                "End a trial with --resume, repeat an interrupted switch, or run ALTER SUBSCRIPTION {name} ENABLE."
            );
            return Err(refused(format!("the subscription on {} is disabled", self.target), &hint));
        };
        let postgres =
            "SELECT apply_error_count, 'see the log of PostgreSQL' FROM pg_stat_subscription_stats WHERE subid = $1";
        let cairn = "SELECT errors, last_error FROM cairn_subscription WHERE name = $1 AND state = 'failing'";
        capacity::require_room(&mut self.target)?;
        let subscriber = self.subscriber().0;
        let (query, key) = if subscriber.is_cairn { (cairn, name) } else { (postgres, subscription.oid.as_str()) };
        let Some([errors, cause]) = subscriber.rows(query, &[key])?.pop() else {
            *failing = None;
            return Ok(());
        };
        let errors: u64 = errors.parse().unwrap_or(0);
        let (since, before) = *failing.get_or_insert((Instant::now(), errors));
        // Each attempt may copy for a long time before it fails again.
        if errors > before && cause.starts_with("out of memory") {
            return Err(capacity::out_of_memory(&self.target, cause.lines().next().unwrap_or_default()));
        }
        match errors >= before + FAILURES_MAX && since.elapsed() > FAILURE_TIME {
            true => Err(Error::new("55000", format!("the subscription on {} keeps failing: {cause}", self.target))),
            false => Ok(()),
        }
    }
}
