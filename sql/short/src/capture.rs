//! Change capture for logical replication: appends each written row to the transaction's part of the change log.
//!
//! Whether a table is captured is decided for each row, from the newest catalog and the shard's current slots. No plan
//! depends on it, so a new slot has to wait only for the transactions that have already written.

use std::sync::Arc;

use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_catalog::capture_rules::{self, CaptureRules};
use cairn_sql_catalog::change_log::{
    self, Begin, Bytes, ColumnDescription, Entry, FILTER_FAILED, NEW_MATCHES, OLD_MATCHES, RowChange,
};
use cairn_sql_catalog::publication::Action;
use cairn_sql_catalog::schema::{Check, Table};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::kernel::{EvalContext, EvalSettings};
use cairn_sql_types::row::RowLayout;
use cairn_sql_types::{Datum, SqlError, Type, TypeId, guard, io, large};
use cairn_txn::change_log::{CaptureScope, ChangeCapture};
use cairn_txn::{Shard, Txn};
use rustc_hash::FxHashMap;

use crate::api::Stop;
use crate::catalog_context;
use crate::ddl::DataContext;
use crate::eval::{Code, Frame, Source, compile};
use crate::long_values;

/// The largest entry buffer that a session retains.
const KEEP_BYTES: usize = 64 << 10;

/// A session's descriptions of the tables that it has written, for one catalog version.
#[derive(Default)]
pub(crate) struct CaptureCache {
    version: u64,
    /// `None` for a table that cannot be published.
    tables: FxHashMap<Oid, Option<CapturedTable>>,
    buffer: Vec<u8>,
}

impl std::fmt::Debug for CaptureCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CaptureCache").field("version", &self.version).finish_non_exhaustive()
    }
}

/// What capturing the rows of one table needs.
struct CapturedTable {
    table: Arc<Table>,
    /// The encoded [`Entry::Table`].
    description: Vec<u8>,
    rules: CaptureRules,
    /// Whether a coordinator has sent the rules.
    is_on_shard: bool,
    /// The table's position of each column of the description.
    positions: Vec<usize>,
    /// The layout of the rows in the change log.
    layout: RowLayout,
    /// Whether the table's own rows can be read with that layout.
    has_plain_rows: bool,
    /// The columns of the replica identity.
    key: Vec<usize>,
    has_full_identity: bool,
    filters: Vec<Code>,
}

impl CapturedTable {
    fn new(catalog: &Catalog, table: &Arc<Table>) -> Result<Option<Self>, SqlError> {
        let Some(rules) = CaptureRules::of(catalog, table)? else { return Ok(None) };
        let (description, columns) = (&rules.description, &rules.description.relation.columns);
        let types: Vec<Type> = description.stored_types.iter().map(|ty| Type::plain(TypeId(*ty))).collect();
        let positions: Option<Vec<usize>> = columns.iter().map(|own| Some(table.column(&own.name)?.0)).collect();
        let positions = positions.ok_or_else(|| SqlError::internal("a shard's table lacks a published column"))?;
        let is_plain =
            |(own, at): (&ColumnDescription, &usize)| own.position == *at && table.columns[*at].missing.is_none();
        Ok(Some(Self {
            table: table.clone(),
            description: description.to_entry(),
            is_on_shard: capture_rules::received(table).is_some(),
            layout: RowLayout::new(&types),
            has_plain_rows: table.columns.iter().map(|own| own.ty.id).eq(types.iter().map(|ty| ty.id))
                && columns.iter().zip(&positions).all(is_plain),
            key: columns.iter().zip(&positions).filter(|(own, _)| own.is_key).map(|(_, at)| *at).collect(),
            has_full_identity: description.relation.identity == b'f',
            filters: rules.filters.iter().map(|text| compile_filter(catalog, table, text)).collect::<Result<_, _>>()?,
            positions,
            rules,
        }))
    }

    fn is_in(&self, scope: Option<CaptureScope>) -> bool {
        self.is_on_shard
            || scope.is_some_and(|scope| !self.rules.description.publications.is_empty() || scope == CaptureScope::All)
    }

    /// Converts a row to the layout of the change log. Returns `None` if it can be stored unchanged.
    #[inline]
    fn convert(
        &self,
        row: Option<&[u8]>,
        only_key: bool,
        context: &EvalContext<'_>,
    ) -> Result<Option<Vec<u8>>, SqlError> {
        row.filter(|_| only_key || !self.has_plain_rows).map(|row| self.rebuild(row, only_key, context)).transpose()
    }

    #[inline(never)]
    fn rebuild(&self, row: &[u8], only_key: bool, context: &EvalContext<'_>) -> Result<Vec<u8>, SqlError> {
        let description = &self.rules.description;
        let (mut values, mut bytes) = (vec![Datum::Null; description.stored_types.len()], Vec::new());
        let parts = self.table.layout.parts(row)?;
        for (column, own) in
            description.relation.columns.iter().zip(&self.positions).filter(|(column, _)| !only_key || column.is_key)
        {
            let (at, ty) = (column.position, self.table.columns[*own].ty.id);
            values[at] = self.table.layout.value(&parts, *own)?;
            if column.is_text && !values[at].is_null() {
                // The writer's date style must not reach the consumer.
                let context = EvalContext { settings: &EvalSettings::default(), host: context.host };
                let (mut text, value) = (Vec::new(), &values[at]);
                guard::write_value(context.host, value, &mut text, |out| io::output(&context, ty, value, out))?;
                values[at] = Datum::text(String::from_utf8_lossy(&text));
            }
        }
        self.layout.encode(&values, &mut bytes)?;
        Ok(bytes)
    }

    /// Returns whether consumers need the old row to find the one to change.
    fn needs_old_row(&self, old: &[u8], new: Option<&[u8]>) -> bool {
        let layout = &self.table.layout;
        let differs = |at: &usize| {
            new.is_none_or(|new| match layout.reference(old, *at) {
                Some(_) => layout.document(old, *at).map(|own| own.0) != layout.document(new, *at).map(|own| own.0),
                None => !matches!(layout.same_bytes(old, new, *at), Ok(true)),
            })
        };
        self.has_full_identity || self.key.iter().any(differs)
    }

    /// Evaluates a row filter. As in PostgreSQL, its errors stop the consumer and not the writer.
    fn verdict(&self, filter: &Code, rows: [Option<&[u8]>; 2], context: &EvalContext<'_>) -> Result<u8, SqlError> {
        let mut verdict = 0;
        for (row, matches) in rows.into_iter().zip([OLD_MATCHES, NEW_MATCHES]) {
            let Some(row) = row else { continue };
            let sources = [Source::Row { layout: &self.table.layout, key: &[], row }];
            verdict |= match filter.eval(&Frame::new(context, &[], None).with_sources(&sources)) {
                Ok(Datum::Bool(true)) => matches,
                Ok(_) => 0,
                // Only data exceptions are a property of the row. Other errors, such as a quota, are the writer's.
                Err(error) if large::is_offloaded(&error) || !error.state().as_str().starts_with("22") => {
                    return Err(error);
                }
                Err(_) => FILTER_FAILED,
            };
        }
        Ok(verdict)
    }
}

fn compile_filter(catalog: &Catalog, table: &Arc<Table>, text: &str) -> Result<Code, SqlError> {
    let (settings, check) = (BindSettings::default(), Check { expression: text.into(), ..Check::default() });
    let (rel, bound) = catalog_context::with(catalog, |context| {
        Binder::new(catalog, &settings, context, Vec::new()).table_check(table, &check)
    })?;
    compile(&bound.expr, Some(rel)).map_err(|reason| SqlError::unsupported(reason.0))
}

/// A row's key and the row.
type KeyAndRow<'a> = (&'a [u8], &'a [u8]);

/// The transaction whose changes are captured.
pub struct Capture<'a> {
    /// The shard that runs it.
    pub shard: &'a Shard,
    /// The transaction.
    pub txn: &'a mut Txn,
    /// The newest catalog, with the transaction's own changes.
    pub catalog: &'a Catalog,
    /// The session's evaluation context.
    pub context: &'a EvalContext<'a>,
}

impl Capture<'_> {
    #[inline]
    fn scope(&mut self) -> Option<CaptureScope> {
        ChangeCapture::of(self.shard).scope_for_write(self.txn, self.catalog.home.database.0)
    }

    /// Captures the change of one row. Fails if the table's publications do not allow it.
    #[inline]
    pub(crate) fn row(
        mut self,
        cache: &mut CaptureCache,
        table: &Arc<Table>,
        old: Option<KeyAndRow<'_>>,
        new: Option<KeyAndRow<'_>>,
    ) -> Result<(), Stop> {
        match self.scope() {
            None if self.catalog.publications().is_empty() && !ChangeCapture::of(self.shard).is_distributed.get() => {
                Ok(())
            }
            _ if self.context.host.is_moving_rows() => Ok(()),
            scope => self.append_row(cache, scope, table, [old, new]),
        }
    }

    #[inline(never)]
    fn append_row(
        mut self,
        cache: &mut CaptureCache,
        scope: Option<CaptureScope>,
        table: &Arc<Table>,
        [old, new]: [Option<KeyAndRow<'_>>; 2],
    ) -> Result<(), Stop> {
        use std::collections::hash_map::Entry::{Occupied, Vacant};
        if std::mem::replace(&mut cache.version, self.catalog.version) != self.catalog.version {
            cache.tables.clear();
        }
        let captured = match cache.tables.entry(table.oid) {
            Occupied(known) => known.into_mut(),
            Vacant(free) => free.insert(CapturedTable::new(self.catalog, table)?),
        };
        let Some(captured) = captured.as_ref() else { return Ok(()) };
        let action = match (old, new) {
            (None, _) => Action::Insert,
            (Some(_), Some(_)) => Action::Update,
            (Some(_), None) => Action::Delete,
        };
        captured.rules.check(action)?;
        if !captured.is_in(scope) {
            return Ok(());
        }
        // The change log has whole values. Of the old row, it may need only the replica identity.
        let (reader, is_whole) = ((self.shard, &*self.txn), captured.has_full_identity);
        let is_read = |at| captured.key.contains(&at) || captured.filters.iter().any(|own| long_values::reads(own, at));
        let new = new.map(|new| long_values::whole(reader, table, new)).transpose()?;
        let old = match old {
            Some(old) if is_whole => Some(long_values::whole(reader, table, old)?),
            Some(old) => Some(long_values::fetched(reader, &table.layout, old, &is_read)?),
            None => None,
        };
        let (old, new) = (old.as_deref(), new.as_deref());
        let mut verdicts = Vec::new();
        for filter in &captured.filters {
            verdicts.push(captured.verdict(filter, [old, new], self.context)?);
        }
        let old = old.filter(|old| captured.needs_old_row(old, new));
        let converted_old = captured.convert(old, !captured.has_full_identity, self.context)?;
        let converted_new = captured.convert(new, false, self.context)?;
        let (old, new) = (converted_old.as_deref().or(old).map(Bytes), converted_new.as_deref().or(new).map(Bytes));
        let change =
            RowChange { table: captured.rules.description.relation.oid, action, verdicts: Bytes(&verdicts), old, new };
        let mut entry = std::mem::take(&mut cache.buffer);
        change.encode_entry(&mut entry);
        self.describe(captured)?;
        ChangeCapture::append(self.shard, self.txn, &entry)?;
        if entry.capacity() <= KEEP_BYTES {
            cache.buffer = entry;
        }
        Ok(())
    }

    fn describe(&mut self, captured: &CapturedTable) -> Result<(), Stop> {
        let (database, host) = (captured.rules.database, self.context.host);
        change_log::begin_change(self.shard, self.txn, || Begin {
            database,
            origin: host.replication_origin(),
            is_transactional: true,
        })?;
        let (table, version) = (captured.table.oid.0, self.catalog.version);
        Ok(ChangeCapture::describe(self.shard, self.txn, table, version, &captured.description)?)
    }

    /// Captures a TRUNCATE of these tables, with the options of [`Entry::Truncate`]. Their shards capture none.
    pub fn truncate(mut self, truncated: &[Oid], options: u8) -> Result<(), Stop> {
        let (scope, catalog, mut tables) = (self.scope(), self.catalog, Vec::new());
        if scope.is_none() || self.context.host.is_moving_rows() {
            return Ok(());
        }
        for table in truncated.iter().filter_map(|oid| catalog.table(*oid)) {
            if let Some(captured) = CapturedTable::new(catalog, table)?.filter(|captured| captured.is_in(scope)) {
                self.describe(&captured)?;
                tables.push(table.oid.0);
            }
        }
        if !tables.is_empty() {
            ChangeCapture::append(self.shard, self.txn, &Entry::Truncate { tables, options }.encode(Vec::new()))?;
        }
        Ok(())
    }
}

/// Captures a row that DDL has inserted.
pub fn capture_insert(data: &mut DataContext<'_>, table: &Arc<Table>, row: KeyAndRow<'_>) -> Result<(), Stop> {
    let capture = Capture { shard: data.shard, txn: data.txn, catalog: data.catalog, context: data.eval };
    capture.row(&mut data.scratch.write.capture, table, None, Some(row))
}
