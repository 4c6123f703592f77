//! CHECK TABLE: verifies that each row is on the replica set that owns it, and that indexes agree with their table.
//!
//! Each replica set verifies its own indexes. The coordinator verifies placement and global unique indexes at one
//! distributed snapshot, a batch of rows at a time. A check holds only shared table locks, so writers continue.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::auth::role_switch::RoleSwitch;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_router::sharding::{distribution_columns, expand_row, quoted_column_list};
use cairn_sql_short::ddl::Step;
use cairn_sql_short::ddl::verify::{EntryCounts, IndexVerification};
use cairn_sql_short::ddl::verify_values::ValueCounts;
use cairn_sql_short::distributed::UniqueKey;
use cairn_sql_types::io::output_string;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};
use futures::future::LocalBoxFuture;

use crate::constraints::{cross_shard, unique_keys};
use crate::dml::batches;
use crate::dml::keyed::RowKey;
use crate::platform::needs_shards;
use crate::schema::misplaced::{self, MisplacedRow};
use crate::schema::rebalancer::{open_internal_session, sum_over_sets};
use crate::transaction::move_cursors;
use crate::transaction::{recovery, snapshot};

const APPLICATION_NAME: &str = "cairn check";

/// Maximum number of duplicates that are listed for one replica set. Further ones are counted.
const DUPLICATES_MAX: u64 = 1_000;

/// Checks a table or its partitions for the session `client`, and returns the rows of CHECK TABLE.
pub fn check_table<'a>(
    client: &'a Backend,
    table: Oid,
    repair: bool,
    rows_checked: &'a Cell<u64>,
    deadline: Option<Instant>,
) -> LocalBoxFuture<'a, Result<Vec<Vec<Datum>>, Failure>> {
    Box::pin(async move {
        let mut check = Check { client, rows_checked, deadline, findings: Vec::new() };
        let catalog = client.catalog();
        let dropped = || SqlError::new(cairn_sql_types::SqlState::UNDEFINED_TABLE, "the table has been dropped");
        let root = catalog.table(table).ok_or_else(dropped)?;
        for table in std::iter::once(root).chain(catalog.descendants(root)).filter(|own| !own.is_partitioned()) {
            if repair && table.spread.is_some() {
                check.repair(table).await?;
            }
            if check.verify_local(table.oid).await? {
                needs_shards(check.verify_remote(table.oid)).await?;
            }
        }
        Ok(check.findings)
    })
}

/// A global unique index, with the table that stores it.
struct GlobalIndex<'a> {
    key: &'a UniqueKey,
    storage: Arc<Table>,
    counts: EntryCounts,
}

/// One running CHECK TABLE.
struct Check<'a> {
    client: &'a Backend,
    rows_checked: &'a Cell<u64>,
    deadline: Option<Instant>,
    findings: Vec<Vec<Datum>>,
}

impl Check<'_> {
    fn report(&mut self, finding: &str, set: Option<&str>, count: u64, detail: &str) {
        if count > 0 {
            let set = set.map_or(Datum::Null, Datum::text);
            self.findings.push(vec![Datum::text(finding), set, Datum::Int8(count as i64), Datum::text(detail)]);
        }
    }

    fn report_index(&mut self, index: &str, EntryCounts { expected, found, stored }: EntryCounts) {
        self.report("missing_entries", None, expected - found, &format!("rows are missing from {index}"));
        self.report("extra_entries", None, stored.saturating_sub(found), &format!("entries of {index} match no row"));
    }

    /// Makes an internal session follow the client's cancel requests and `lock_timeout`.
    fn adopt(&self, mut session: Backend) -> Result<Backend, SqlError> {
        session.cancel = self.client.cancel.clone();
        session.settings.set("lock_timeout", Some(self.client.settings.get("lock_timeout")?.as_str()), false)?;
        Ok(session)
    }

    fn open_coordinator(&self) -> Result<Backend, SqlError> {
        self.adopt(open_internal_session(&self.client.core, APPLICATION_NAME, &self.client.activity.database_name)?)
    }

    /// Starts a transaction that ends with its session, and locks a table.
    async fn begin(&self, session: &mut Backend, table: Oid) -> Result<Arc<Table>, Failure> {
        session.record_statement_time();
        session.ensure_transaction(None)?;
        session.begin_statement()?;
        misplaced::lock_for_scan(session, table, self.deadline).await
    }

    async fn repair(&mut self, table: &Table) -> Result<(), Failure> {
        let session = &mut self.open_coordinator()?;
        for set in &table.clusters {
            let repair = needs_shards(misplaced::repair(session, table.oid, set, self.deadline)).await?;
            self.report("moved", Some(&**set), repair.moved, "rows were moved to the replica sets that own them");
            for conflict in &repair.conflicts {
                let fields = conflict.fields();
                let detail = format!("{}: {}", fields.message, fields.detail.as_deref().unwrap_or_default());
                self.report("duplicate", Some(&**set), 1, &detail);
            }
        }
        Ok(())
    }

    /// Verifies the indexes on this replica set. Returns whether others store the table.
    async fn verify_local(&mut self, table: Oid) -> Result<bool, Failure> {
        // The table's owner chose the index expressions, so they must not run with the client's privileges.
        let owner = self.client.catalog().owner(class::RELATION, table);
        let settings = [
            ("application_name", APPLICATION_NAME),
            ("default_transaction_isolation", "read committed"),
            ("transaction_timeout", "0"),
        ];
        let session = Backend::open_internal(&self.client.core, self.client.database.oid, owner, &settings)?;
        let session = &mut self.adopt(session)?;
        let table = self.begin(session, table).await?;
        if !table.clusters.is_empty() {
            return Ok(true);
        }
        // The session ends with this function, so its settings need no restoring.
        let _restricted = RoleSwitch::restricted(session, owner);
        let (catalog, rows_before) = (session.catalog(), self.rows_checked.get());
        let mut verification = IndexVerification::new(&table, &catalog);
        loop {
            match session.run_ddl_step(&catalog, |data| verification.step(&data)) {
                Ok(Step::Done) => break,
                Ok(Step::More) => session.yield_and_check(self.deadline).await?,
                Err(stop) => session.resolve_stop(stop, self.deadline).await?,
            }
            self.rows_checked.set(rows_before + verification.rows());
        }
        let detail = format!("rows of \"{}\" are not stored under their primary key", table.name);
        self.report("wrong_key", None, verification.wrong_keys(), &detail);
        let ValueCounts { entries: EntryCounts { expected, found, stored }, damaged } = verification.values();
        for (finding, count, state) in [
            ("missing_value", expected - found, "are missing"),
            ("damaged_value", damaged, "differ from the digests in their rows"),
            ("orphaned_value", stored - found, "belong to no row"),
        ] {
            self.report(finding, None, count, &format!("long values of \"{}\" {state}", table.name));
        }
        for (index, counts) in verification.indexes() {
            self.report_index(&format!("index \"{}\"", index.name), *counts);
        }
        Ok(!table.copies.is_empty())
    }

    async fn verify_remote(&mut self, table: Oid) -> Result<(), Failure> {
        let session = &mut self.open_coordinator()?;
        let table = self.begin(session, table).await?;
        let constraints = cross_shard::cross_shard_constraints(session).tables.get(&table.oid).cloned();
        let mut sets: Vec<Arc<str>> = table.clusters.iter().chain(&table.copies).cloned().collect();
        let mut indexes = Vec::new();
        for (key, storage) in constraints.iter().flat_map(|own| &own.global_indexes) {
            let storage = misplaced::lock_for_scan(session, *storage, self.deadline).await?;
            sets.extend(storage.clusters.iter().cloned());
            indexes.push(GlobalIndex { key, storage, counts: EntryCounts::default() });
        }
        sets.sort();
        sets.dedup();
        for table in indexes.iter().map(|index| &index.storage).chain([&table]) {
            move_cursors::lock_all(session, table, self.deadline).await?;
        }
        snapshot::hold_statement_snapshot(session, &sets, self.deadline).await?;
        for (at, set) in table.clusters.iter().chain(&table.copies).enumerate() {
            self.verify_indexes_on(set, &session.qualified_table_name(&table)).await?;
            if table.spread.is_some() {
                self.verify_shard(session, &table, at, &mut indexes).await?;
            }
        }
        for GlobalIndex { key, storage, counts } in indexes {
            let count = format!("SELECT count(*) FROM {}", session.qualified_table_name(&storage));
            let stored = sum_over_sets(session, &storage, (&count, &[])).await?;
            let name = table.index(key.oid()).map_or("the primary key".to_owned(), |own| format!("\"{}\"", own.name));
            self.report_index(&format!("the global index of {name}"), EntryCounts { stored, ..counts });
        }
        Ok(())
    }

    /// Lets another replica set verify its indexes of a table.
    async fn verify_indexes_on(&mut self, set: &str, table: &str) -> Result<(), SqlError> {
        let client = self.client;
        let (database, command) =
            (client.core.remote_database_name(client.database.oid), format!("CHECK TABLE {table}"));
        let ask = async { recovery::open_admin_session(&client.core, set, &database).await?.command(&command).await };
        let explain = |error: SqlError| match error.state() == SqlState::SYNTAX_ERROR {
            true => SqlError::unsupported(format!("CHECK TABLE on the earlier release of replica set \"{set}\""))
                .hint("Upgrade all instances first."),
            false => error,
        };
        for row in client.interruptible(self.deadline, ask).await?.map_err(explain)? {
            let malformed = || SqlError::internal(format!("malformed CHECK TABLE result from replica set \"{set}\""));
            let [Some(finding), _, Some(count), Some(detail)] = row.as_slice() else { return Err(malformed()) };
            self.report(finding, Some(set), count.parse().map_err(|_| malformed())?, detail);
        }
        Ok(())
    }

    /// Verifies the placement and the global index entries of the rows on the replica set at position `at`.
    async fn verify_shard(
        &mut self,
        session: &mut Backend,
        table: &Table,
        at: usize,
        indexes: &mut [GlobalIndex<'_>],
    ) -> Result<(), Failure> {
        let (set, deadline) = (&table.clusters[at], self.deadline);
        let mut columns = distribution_columns(table).to_vec();
        let live = table.live_columns().map(|(column, _)| column);
        columns.extend(live.filter(|column| indexes.iter().any(|index| index.key.depends_on(*column))));
        let (list, types) = RowKey(table).select_list(&columns);
        let query = format!("SELECT {list} FROM {} AS own", session.qualified_table_name(table));
        let (mut movable, mut duplicates) = (0_u64, 0_u64);
        let verify = async |session: &mut Backend, rows: Vec<Vec<Datum>>| {
            for row in misplaced::find_misplaced(session, (table, at), &rows, deadline).await? {
                movable += u64::from(!row.is_duplicate);
                duplicates += u64::from(row.is_duplicate);
                if row.is_duplicate && duplicates <= DUPLICATES_MAX {
                    self.report("duplicate", Some(&**set), 1, &describe_duplicate(session, table, &row)?);
                }
            }
            self.rows_checked.set(self.rows_checked.get() + rows.len() as u64);
            for index in indexes.iter_mut() {
                index.look_up(session, table, &columns, &rows, deadline).await?;
            }
            Ok::<(), Failure>(())
        };
        batches::scan_remote_in_batches(session, set, &query, &types, deadline, verify).await?;
        let unlisted = duplicates.saturating_sub(DUPLICATES_MAX);
        self.report("duplicate", Some(&**set), unlisted, "further keys also exist on the replica sets that own them");
        self.report("misplaced", Some(&**set), movable, "rows belong on other replica sets");
        Ok(())
    }
}

impl GlobalIndex<'_> {
    /// Looks up the entries of rows that consist of their [`RowKey`] and `columns`.
    async fn look_up(
        &mut self,
        session: &mut Backend,
        table: &Table,
        columns: &[usize],
        rows: &[Vec<Datum>],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let mut expected = Vec::new();
        for row in rows {
            let row = expand_row(table, columns, row[RowKey(table).len()..].iter().cloned());
            if let Some(key) = session.with_eval_context(|context| self.key.of_row(&row, context))? {
                expected.push((key, unique_keys::distribution_key_of(table, &row)?));
            }
        }
        let keys = expected.iter().map(|(key, _)| vec![key.clone()]).collect();
        let text = |name: &str, keys: String| format!("SELECT key, place FROM {name} WHERE key IN ({keys})");
        let types = [TypeId::BYTEA; 2];
        let mut stored = std::collections::BTreeSet::new();
        for entry in unique_keys::query_global_index(session, self.storage.oid, keys, text, &types, deadline).await? {
            if let [Datum::Bytea(key), Datum::Bytea(place)] = entry.as_slice() {
                stored.insert((key.to_vec(), place.to_vec()));
            }
        }
        self.counts.expected += expected.len() as u64;
        self.counts.found += expected.iter().filter(|entry| stored.contains(*entry)).count() as u64;
        Ok(())
    }
}

fn describe_duplicate(session: &Backend, table: &Table, row: &MisplacedRow) -> Result<String, SqlError> {
    let values: Vec<String> = session.with_eval_context(|context| {
        Ok(row.key.iter().zip(RowKey(table).types()).map(|(value, ty)| output_string(context, ty, value)).collect())
    })?;
    let (columns, owner) = (quoted_column_list(table, table.primary_key()), &table.clusters[row.owner]);
    Ok(format!("key ({columns})=({}) also exists on {owner}", values.join(", ")))
}
