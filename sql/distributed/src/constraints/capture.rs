//! Row-change capture. A participant reports the rows that each statement has changed to its coordinator, which
//! enforces cross-shard constraints. The setting `cairn.witness` names the tables and columns to capture.
//!
//! ```text
//!   statement -> its writes in the transaction -> ParameterStatus "cairn.witness": old and new row versions
//! ```

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::execute::bulk_load;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::moved_rows::{BULK_LOAD, MOVED_ROWS};
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_short::Stop;
use cairn_sql_short::foreign_key::is_identical;
use cairn_sql_short::long_values::fetched;
use cairn_sql_types::io::send;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{SpaceId, WriteMark};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::participant::pool::DistributedState;
use crate::state::RemoteStateExt;

/// The name of the setting, and of the ParameterStatus message that carries the reports.
pub(crate) const CAPTURE_SETTING: &str = "cairn.witness";

/// Separates the tables in the setting. `FIELD_SEPARATOR` separates the fields of one table: its number, schema,
/// name and columns.
pub(crate) const TABLE_SEPARATOR: char = '\u{1e}';

pub(crate) const FIELD_SEPARATOR: char = '\u{1f}';

/// Maximum number of writes examined between two yields.
const STEP_ROWS: usize = 512;

/// The row-change capture state of a session.
#[derive(Default)]
pub(crate) struct ChangeCapture {
    /// The position of the statement's first write in the transaction.
    pub(crate) mark: WriteMark,
    tables: Option<Rc<CapturedTables>>,
}

struct CapturedTables {
    text: Arc<str>,
    version: u64,
    tables: FxHashMap<SpaceId, CapturedTable>,
}

struct CapturedTable {
    number: u32,
    table: Arc<Table>,
    columns: Vec<usize>,
    /// All requested columns exist in the table.
    has_all_columns: bool,
}

/// The table, old version and new version of a changed row.
type CapturedChange<'a> = (&'a CapturedTable, Option<Vec<Datum>>, Option<Vec<Datum>>);

/// The primary keys that a statement has freed and used again, by table.
type ReusedKeys = FxHashMap<SpaceId, FxHashSet<Vec<u8>>>;

/// Starts capturing at the transaction's next write.
pub(crate) fn begin_change_capture(backend: &mut Backend) {
    if (backend.settings.decoded().captured_tables.is_some() || backend.core.has_remote_tiers())
        && let Some(active) = backend.state.active_ref()
    {
        backend.remote_state.get_mut().capture.mark = active.txn.write_mark();
    }
}

/// Sends the row changes of a finished statement to the client, if it has requested them.
pub(crate) async fn report_captured_changes(
    backend: &mut Backend,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    match backend.settings.decoded().captured_tables.clone() {
        Some(setting) if *setting == *BULK_LOAD && backend.state.active_ref().is_some() => {
            bulk_load::flush_bulk_load(backend, deadline).await?
        }
        Some(setting) if *setting == *MOVED_ROWS => {}
        Some(setting) => {
            collect_change_reports(backend, setting, deadline)
                .await?
                .iter()
                .for_each(|report| client.parameter_status(CAPTURE_SETTING, report));
        }
        None => {}
    }
    Ok(())
}

/// Returns the encoded reports of the statement's changes to the tables that `setting` names.
pub(crate) async fn collect_change_reports(
    backend: &mut Backend,
    setting: Arc<str>,
    deadline: Option<Instant>,
) -> Result<Vec<String>, Failure> {
    let tables = parse_capture_setting(backend, setting);
    let reused = reused_keys(backend.remote_state.get(), &backend.state, &tables);
    let (mut seen, mut report) = (0, Vec::new());
    loop {
        match next_captured_changes(backend, &tables, &reused, seen) {
            Ok((changes, examined)) => {
                if !changes.is_empty() {
                    report.push(encode_change_report(backend, &changes)?);
                }
                if examined < STEP_ROWS {
                    return Ok(report);
                }
                seen += examined;
                backend.yield_and_check(deadline).await?;
            }
            Err(stop) => backend.resolve_stop(stop, deadline).await?,
        }
    }
}

fn parse_capture_setting(backend: &mut Backend, text: Arc<str>) -> Rc<CapturedTables> {
    let version = backend.catalog_version();
    if let Some(cached) = backend
        .remote_state
        .get()
        .capture
        .tables
        .as_ref()
        .filter(|cached| cached.version == version && cached.text == text)
    {
        return cached.clone();
    }
    let catalog = backend.catalog();
    let captured_table = |setting: &str| {
        let mut setting = setting.split(FIELD_SEPARATOR);
        let number = setting.next()?.parse().ok()?;
        let schema = catalog.schema(setting.next()?)?;
        let Some(Relation::Table(table)) = catalog.relation(schema.oid, setting.next()?) else { return None };
        let column = |name: &str| table.live_columns().find(|(_, column)| *column.name == *name).map(|(at, _)| at);
        let columns: Vec<Option<usize>> = setting.map(column).collect();
        let is_known = columns.iter().all(Option::is_some);
        let columns = columns.into_iter().flatten().collect();
        Some((table.space, CapturedTable { number, table: table.clone(), columns, has_all_columns: is_known }))
    };
    let tables = text.split(TABLE_SEPARATOR).filter_map(captured_table).collect();
    let captured = Rc::new(CapturedTables { text, version, tables });
    backend.remote_state.get_mut().capture.tables = Some(captured.clone());
    captured
}

/// Returns the keys whose old and new versions belong to different rows, as after `SET id = id - 1`.
fn reused_keys(state: &DistributedState, transaction: &TransactionState, captured: &CapturedTables) -> ReusedKeys {
    let mut reused = ReusedKeys::default();
    let Some(active) = transaction.active_ref() else { return reused };
    for (space, key) in active.txn.reinserted_since(state.capture.mark) {
        if captured.tables.contains_key(&space) {
            reused.entry(space).or_default().insert(key.to_vec());
        }
    }
    reused
}

/// Returns the next batch of changes after the first `seen` writes, and the number of writes examined.
fn next_captured_changes<'a>(
    backend: &Backend,
    captured: &'a CapturedTables,
    reused: &ReusedKeys,
    seen: usize,
) -> Result<(Vec<CapturedChange<'a>>, usize), Stop> {
    let Some(active) = backend.state.active_ref() else { return Ok((Vec::new(), 0)) };
    let (mut changes, mut examined) = (Vec::new(), 0);
    backend.core.with_shard(|shard| {
        for write in active.txn.written_since(backend.remote_state.get().capture.mark).skip(seen).take(STEP_ROWS) {
            examined += 1;
            let Some(captured_table) = captured.tables.get(&write.space) else { continue };
            if !captured_table.has_all_columns {
                return Err(
                    SqlError::internal("a table has different columns on the replica set that stores it").into()
                );
            }
            let before = match write.before {
                Some(own) => own.map(<[u8]>::to_vec),
                None => {
                    let mut row = Vec::new();
                    shard.get_committed(&active.txn, write.space, write.key, &mut row)?.then_some(row)
                }
            };
            let values = |row: Option<&[u8]>| -> Result<_, Stop> {
                let (layout, is_captured) = (&captured_table.table.layout, |at| captured_table.columns.contains(&at));
                let row = row.map(|row| fetched((shard, &active.txn), layout, (write.key, row), &is_captured));
                Ok(captured_table.values(row.transpose()?.as_deref()))
            };
            let (before, after) = (values(before.as_deref())?, values(write.now)?);
            let is_reused = reused.get(&write.space).is_some_and(|keys| keys.contains(write.key));
            if is_reused && before.is_some() && after.is_some() {
                changes.extend([(captured_table, before, None), (captured_table, None, after)]);
            } else if !captured_table.is_same(before.as_ref(), after.as_ref()) {
                changes.push((captured_table, before, after));
            }
        }
        Ok((changes, examined))
    })
}

fn encode_change_report(backend: &Backend, changes: &[CapturedChange<'_>]) -> Result<String, SqlError> {
    let mut bytes = Vec::new();
    backend.with_eval_context(|context| {
        for (captured_table, before, after) in changes {
            bytes.extend_from_slice(&captured_table.number.to_be_bytes());
            for row in [before, after] {
                bytes.push(u8::from(row.is_some()));
                for (value, column) in row.iter().flatten().zip(&captured_table.columns) {
                    let start = bytes.len();
                    bytes.extend_from_slice(&(-1_i32).to_be_bytes());
                    if !value.is_null() {
                        send(context, captured_table.table.columns[*column].ty.id, value, &mut bytes);
                        let length = (bytes.len() - start - 4) as u32;
                        bytes[start..start + 4].copy_from_slice(&length.to_be_bytes());
                    }
                }
            }
        }
        Ok(())
    })?;
    let digit = |half: u8| char::from(b"0123456789abcdef"[usize::from(half)]);
    Ok(bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect())
}

impl CapturedTable {
    /// Decodes the captured columns of a row. A row that cannot be decoded was never visible, and counts as absent.
    fn values(&self, row: Option<&[u8]>) -> Option<Vec<Datum>> {
        let mut values = Vec::with_capacity(self.columns.len());
        self.table.layout.decode_columns(row?, &self.columns, &mut values).ok()?;
        Some(values)
    }

    fn is_same(&self, before: Option<&Vec<Datum>>, after: Option<&Vec<Datum>>) -> bool {
        let ty = |at: usize| self.table.columns[self.columns[at]].ty.id;
        match (before, after) {
            (None, None) => true,
            (Some(before), Some(after)) => {
                before.iter().zip(after).enumerate().all(|(at, (one, other))| is_identical(ty(at), one, other))
            }
            _ => false,
        }
    }
}
