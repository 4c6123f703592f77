//! Access to remote rows by key: locks, updates and deletes them on their replica sets.
//!
//! A table without a primary key has hidden row ids, which each replica set assigns independently and exposes as
//! `ctid`. On the coordinator, the high bits of a row id hold the replica set's position in the table's list.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use cairn_sql_binder::tree::{Expr, LockStrength, LockWait};
use cairn_sql_catalog::schema::Table;
use cairn_sql_commands::changes::{ctid_of, row_id_of};
use cairn_sql_commands::internal;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::lease::shards_count_updates;
use cairn_sql_exec::moved_rows::MovingRows;
use cairn_sql_router::moving::LockedCursors;
use cairn_sql_router::sharding::{
    distribution_columns, encode_as_key, parameter_rows, quoted_column_list, rows_per_statement, types_of,
};
use cairn_sql_short::eval_constant;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::functions::row_address::UPDATE_COUNT_NAME;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::dml::batches;
use crate::dml::partitioned::PartitionKeys;
use crate::query::{evaluate, partial, results};
use crate::state::RemoteStateExt;

/// Number of low bits that hold a replica set's own row id.
const ROW_ID_BITS: u32 = 47;

/// Returns the coordinator's row id for a `ctid` on the replica set at position `set`.
pub(crate) fn row_id(set: usize, address: &Datum) -> Result<i64, SqlError> {
    let Datum::Packed(_, address) = address else { return Err(SqlError::internal("remote row has no ctid")) };
    Ok((set as i64) << ROW_ID_BITS | row_id_of(address))
}

/// Returns the select list item for the update count of a shard's row. During a rolling upgrade, all counts are zero.
pub(crate) fn update_count_sql(core: &Core) -> String {
    if shards_count_updates(core) { quote_ident(UPDATE_COUNT_NAME) } else { "0::pg_catalog.int8".to_owned() }
}

/// Returns the position of the replica set that stores the rows with these values, if they include the distribution
/// key, and if that is not moving under an unlocked cursor.
pub(crate) fn set_with_values(
    cursors: &LockedCursors,
    table: &Table,
    columns: &[usize],
    values: &[Datum],
) -> Option<usize> {
    let value = |column: &usize| columns.iter().position(|own| own == column).map(|at| values[at].clone());
    let key = distribution_columns(table).iter().map(value).collect::<Option<Vec<_>>>()?;
    cursors.set_for_key(table, &encode_as_key(table, distribution_columns(table), &key).ok()?).ok()
}

/// The row identity of a table: its primary key, or else its row id. Rows passed to the methods begin with these
/// values. For a partitioned table, see [`super::partitioned`].
pub(crate) struct RowKey<'t>(pub(crate) &'t Table);

impl RowKey<'_> {
    /// Returns the number of key values.
    pub(crate) fn len(&self) -> usize {
        if self.0.is_partitioned() { 2 } else { self.0.primary_key().len().max(1) }
    }

    /// Encodes the key of a row. Two encodings are equal exactly if the keys are.
    pub(crate) fn bytes(&self, row: &[Datum]) -> Result<Vec<u8>, SqlError> {
        match (self.0.primary_key(), row) {
            (_, [Datum::Oid(partition), Datum::Bytea(key), ..]) if self.0.is_partitioned() => {
                Ok([&partition.to_be_bytes()[..], &key[..]].concat())
            }
            ([], [Datum::Int8(id), ..]) => Ok(id.to_be_bytes().to_vec()),
            (key, _) => encode_as_key(self.0, key, row),
        }
    }

    /// Returns the key of a row that has all columns of the table, followed by any row id.
    pub(crate) fn of_row(&self, row: &[Datum]) -> Vec<Datum> {
        match self.0.primary_key() {
            _ if self.0.is_partitioned() => row[self.0.columns.len()..].iter().take(2).rev().cloned().collect(),
            [] => row[self.0.columns.len()..].iter().take(1).cloned().collect(),
            key => key.iter().map(|column| row[*column].clone()).collect(),
        }
    }

    /// Sorts rows by key. Those with equal keys keep their order.
    pub(crate) fn sorted(&self, rows: Vec<Vec<Datum>>) -> Result<Vec<Vec<Datum>>, SqlError> {
        if rows.len() < 2 {
            return Ok(rows);
        }
        let mut keyed =
            rows.into_iter().map(|row| Ok((self.bytes(&row)?, row))).collect::<Result<Vec<_>, SqlError>>()?;
        keyed.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(keyed.into_iter().map(|(_, row)| row).collect())
    }

    /// Returns the key columns for remote SQL, in which the table has the alias `own`.
    fn names(&self) -> Vec<String> {
        match self.0.primary_key() {
            [] => vec!["own.ctid".to_owned()],
            key => key.iter().map(|column| format!("own.{}", quote_ident(&self.0.columns[*column].name))).collect(),
        }
    }

    pub(crate) fn types(&self) -> Vec<TypeId> {
        match self.0.primary_key() {
            [] => vec![TypeId::TID],
            key => types_of(self.0, key),
        }
    }

    /// Returns a select list of the key and these columns, and its types.
    pub(crate) fn select_list(&self, columns: &[usize]) -> (String, Vec<TypeId>) {
        let mut names = self.names();
        names.extend(columns.iter().map(|column| format!("own.{}", quoted_column_list(self.0, &[*column]))));
        (names.join(", "), [self.types(), types_of(self.0, columns)].concat())
    }

    /// Converts a key received from a replica set to the coordinator's form.
    pub(crate) fn globalize(&self, set: usize, row: &mut [Datum]) -> Result<(), SqlError> {
        if self.0.primary_key().is_empty() {
            row[0] = Datum::Int8(row_id(set, &row[0])?);
        }
        Ok(())
    }

    /// Builds the condition that matches the keys of `rows` parameter rows, each `width` parameters wide.
    pub(crate) fn key_condition(&self, rows: usize, width: usize) -> String {
        let key = |row: usize| parameter_rows(1, self.len(), row * width);
        let keys = (0..rows).map(key).collect::<Vec<_>>().join(", ");
        match self.0.primary_key() {
            [] => format!("own.ctid = ANY (ARRAY[{keys}])"),
            _ if rows == 1 => format!("({}) = {keys}", self.names().join(", ")),
            _ => format!("({}) IN ({keys})", self.names().join(", ")),
        }
    }

    /// Groups rows by the replica sets that may store them, and converts their keys to the remote form.
    fn group_by_set(
        &self,
        cursors: &LockedCursors,
        rows: impl Iterator<Item = Vec<Datum>>,
    ) -> BTreeMap<usize, Vec<Vec<Datum>>> {
        let (table, key) = (self.0, self.0.primary_key());
        let mut by_set: BTreeMap<usize, Vec<Vec<Datum>>> = BTreeMap::new();
        for mut row in rows {
            let sets = match (key, &row[0], set_with_values(cursors, table, key, &row)) {
                ([], Datum::Int8(id), _) => {
                    let (set, own) = ((id >> ROW_ID_BITS) as usize, id & ((1 << ROW_ID_BITS) - 1));
                    row[0] = ctid_of(own);
                    set..set + 1
                }
                (.., Some(set)) => set..set + 1,
                (.., None) => 0..table.clusters.len().max(1),
            };
            sets.for_each(|set| by_set.entry(set).or_default().push(row.clone()));
        }
        by_set
    }
}

/// The operation to apply to rows.
#[derive(Clone, Copy)]
pub(crate) enum RowOperation<'a> {
    /// Assigns these columns the values that follow the key.
    Update(&'a [usize]),
    Delete,
}

/// Returns the text of a locking clause.
pub(super) fn locking_clause(strength: LockStrength, wait: LockWait) -> String {
    let strength = match strength {
        LockStrength::KeyShare => "KEY SHARE",
        LockStrength::Share => "SHARE",
        LockStrength::NoKeyUpdate => "NO KEY UPDATE",
        LockStrength::Update => "UPDATE",
    };
    let wait = match wait {
        LockWait::Wait => "",
        LockWait::NoWait => " NOWAIT",
        LockWait::SkipLocked => " SKIP LOCKED",
    };
    format!("FOR {strength}{wait}")
}

/// Locks rows, and returns the keys of those that were locked.
pub(crate) async fn lock_by_key(
    backend: &mut Backend,
    table: &Table,
    rows: &[&[Datum]],
    (strength, wait): (LockStrength, LockWait),
    deadline: Option<Instant>,
) -> Result<BTreeSet<Vec<u8>>, Failure> {
    let (clause, catalog, mut locked) = (locking_clause(strength, wait), backend.catalog(), BTreeSet::new());
    for mut part in PartitionKeys::split(&catalog, table, rows)? {
        let ((names, types), name) = (RowKey(part.table).select_list(&[]), backend.qualified_table_name(part.table));
        let lock = |among: &str| format!("SELECT {names} FROM {name} AS own WHERE {among} {clause}");
        for found in run_for_keys(backend, part.table, std::mem::take(&mut part.keys), lock, &types, deadline).await? {
            locked.insert(part.bytes(&found)?);
        }
    }
    Ok(locked)
}

/// Runs a statement on every replica set that may store rows with these keys. `text` receives the key condition,
/// which uses the table alias `own`. Result rows have the types `returned` and begin with the key.
pub(crate) async fn run_for_keys(
    backend: &mut Backend,
    table: &Table,
    keys: Vec<Vec<Datum>>,
    text: impl Fn(&str) -> String,
    returned: &[TypeId],
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let (key, mut rows) = (RowKey(table), Vec::new());
    for (set, keys) in key.group_by_set(&backend.remote_state.get().cursors, keys.into_iter()) {
        for keys in keys.chunks(rows_per_statement(key.len())) {
            let (text, values) = (text(&key.key_condition(keys.len(), key.len())), keys.concat());
            for mut row in
                query_table_on_set(backend, (table, set), &text, (&key.types(), &values), returned, deadline).await?
            {
                key.globalize(set, &mut row)?;
                rows.push(row);
            }
        }
    }
    Ok(rows)
}

/// Runs a statement on one replica set of a table, or locally if the table is local, and returns its rows. `types`
/// repeats to cover all parameters.
pub(crate) async fn query_table_on_set(
    backend: &mut Backend,
    (table, set): (&Table, usize),
    text: &str,
    (types, values): (&[TypeId], &[Datum]),
    returned: &[TypeId],
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let types = types.iter().copied().cycle().take(values.len());
    let Some(replica_set) = table.clusters.get(set) else {
        return Box::pin(internal::run_unrestricted(backend, text, &types.collect::<Vec<_>>(), values, deadline)).await;
    };
    let values = results::encode_values(backend, types.zip(values))?;
    partial::collect_remote_rows(backend, replica_set, (text, &values), returned, usize::MAX, deadline).await
}

/// Fills a new column of a remote table with a default, which the coordinator evaluates for each row.
pub(crate) async fn fill_remote_column(
    backend: &mut Backend,
    table: &Table,
    (column, default): (usize, &Expr),
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let key = RowKey(table);
    let query = format!("SELECT {} FROM {} AS own", key.names().join(", "), backend.qualified_table_name(table));
    for (set, replica_set) in table.clusters.iter().enumerate() {
        let value = |context: &EvalContext<'_>| eval_constant(default, table.columns[column].ty, &[], context);
        let fill = async |backend: &mut Backend, mut rows: Vec<Vec<Datum>>| {
            for row in &mut rows {
                row.push(evaluate::evaluate_row(backend, &[], deadline, value).await?);
            }
            let _moving = MovingRows::begin(&backend.activity);
            // If the statement has changed the distribution key, the rows are not yet where their keys belong.
            change_on_set(backend, (table, set), RowOperation::Update(&[column]), &rows, deadline).await
        };
        batches::scan_remote_in_batches(backend, replica_set, &query, &key.types(), deadline, fill).await?;
    }
    // The rows were only rewritten, so they need no constraint checks.
    backend.remote_state.get_mut().discard_change_reports();
    Ok(())
}

/// Updates or deletes rows, whose keys must be distinct.
pub(crate) async fn change_by_key(
    backend: &mut Backend,
    table: &Table,
    change: RowOperation<'_>,
    rows: Vec<Vec<Datum>>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    for (set, rows) in RowKey(table).group_by_set(&backend.remote_state.get().cursors, rows.into_iter()) {
        change_on_set(backend, (table, set), change, &rows, deadline).await?;
    }
    Ok(())
}

/// Updates or deletes rows on one replica set. Their keys have the remote form.
async fn change_on_set(
    backend: &mut Backend,
    (table, set): (&Table, usize),
    change: RowOperation<'_>,
    rows: &[Vec<Datum>],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let key = RowKey(table);
    let assigned = if let RowOperation::Update(assigned) = change { assigned } else { &[] };
    let types = [key.types(), types_of(table, assigned)].concat();
    for rows in rows.chunks(rows_per_statement(types.len())) {
        let text = change.to_sql(&key, &backend.qualified_table_name(table), rows.len());
        query_table_on_set(backend, (table, set), &text, (&types, &rows.concat()), &[], deadline).await?;
    }
    Ok(())
}

impl RowOperation<'_> {
    /// Builds the remote statement for `rows` parameter rows, each with a key and new values.
    pub(crate) fn to_sql(self, key: &RowKey<'_>, name: &str, rows: usize) -> String {
        let quoted = |column: &usize| quote_ident(&key.0.columns[*column].name);
        let assigned = if let RowOperation::Update(assigned) = self { assigned } else { &[] };
        let width = key.len() + assigned.len();
        // One row needs no join.
        let value = |at: usize| if rows == 1 { format!("${}", at + 1) } else { format!("found.column{}", at + 1) };
        let mut filter = vec![key.key_condition(rows, width)];
        let mut found = String::new();
        if rows > 1 {
            filter.extend(key.names().iter().enumerate().map(|(at, name)| format!("{name} = {}", value(at))));
            let word = if assigned.is_empty() { "USING" } else { "FROM" };
            found = format!(" {word} (VALUES {}) AS found", parameter_rows(rows, width, 0));
        }
        let set = assigned.iter().zip(key.len()..).map(|(column, at)| format!("{} = {}", quoted(column), value(at)));
        let head = match self {
            RowOperation::Update(_) => format!("UPDATE {name} AS own SET {}", set.collect::<Vec<_>>().join(", ")),
            RowOperation::Delete => format!("DELETE FROM {name} AS own"),
        };
        format!("{head}{found} WHERE {}", filter.join(" AND "))
    }
}
