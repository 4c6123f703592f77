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
use cairn_sql_short::Stop;
use cairn_sql_types::io::send;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{SpaceId, WriteMark};
use rustc_hash::FxHashMap;

use crate::client::Client;
use crate::failure::Failure;
use crate::session::Session;

/// The name of the setting, and of the ParameterStatus message that carries the reports.
pub(crate) const NAME: &str = "cairn.witness";
/// The value of the setting that disables capture and allows a bulk load into a table that the transaction has created.
pub(crate) const FILLS: &str = "fills";
/// Separates the tables in the setting. [`WORD`] separates the fields of one table: its number, schema, name and
/// columns.
pub(crate) const TABLE: char = '\u{1e}';
pub(crate) const WORD: char = '\u{1f}';
/// Maximum number of writes examined between two yields.
const STEP_ROWS: usize = 512;

/// The row-change capture state of a session.
#[derive(Default)]
pub(crate) struct Witness {
    /// The position of the statement's first write in the transaction.
    pub(crate) mark: WriteMark,
    heard: Option<Rc<Watched>>,
}

struct Watched {
    text: Arc<str>,
    version: u64,
    tables: FxHashMap<SpaceId, Subject>,
}

struct Subject {
    number: u32,
    table: Arc<Table>,
    columns: Vec<usize>,
    /// All requested columns exist in the table.
    is_known: bool,
}

/// The table, old version and new version of a changed row.
type Change<'a> = (&'a Subject, Option<Vec<Datum>>, Option<Vec<Datum>>);

impl Session {
    /// Starts capturing at the transaction's next write.
    pub(crate) fn begin_witness(&mut self) {
        if (self.settings.decoded().witness.is_some() || self.core.has_far_tiers())
            && let Some(active) = self.state.active_ref()
        {
            self.witness.mark = active.txn.write_mark();
        }
    }

    /// Sends the row changes of a finished statement to the client, if it has requested them.
    pub(crate) async fn bear_witness(
        &mut self,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        match self.settings.decoded().witness.clone() {
            Some(words) if *words == *FILLS && self.state.active_ref().is_some() => {
                self.send_rows_ahead(deadline).await?
            }
            Some(words) => {
                self.witnessed(words, deadline).await?.iter().for_each(|told| client.parameter_status(NAME, told));
            }
            None => {}
        }
        Ok(())
    }

    /// Returns the encoded reports of the statement's changes to the tables that `words` names.
    pub(crate) async fn witnessed(
        &mut self,
        words: Arc<str>,
        deadline: Option<Instant>,
    ) -> Result<Vec<String>, Failure> {
        let tables = self.watched(words);
        let (mut seen, mut told) = (0, Vec::new());
        loop {
            match self.changes_behind(&tables, seen) {
                Ok((changes, looked_at)) => {
                    if !changes.is_empty() {
                        told.push(self.told(&changes)?);
                    }
                    if looked_at < STEP_ROWS {
                        return Ok(told);
                    }
                    seen += looked_at;
                    self.breathe(deadline).await?;
                }
                Err(stop) => self.wait_out(stop, deadline).await?,
            }
        }
    }

    fn watched(&mut self, text: Arc<str>) -> Rc<Watched> {
        let version = self.catalog_version();
        if let Some(heard) = self.witness.heard.as_ref().filter(|heard| heard.version == version && heard.text == text)
        {
            return heard.clone();
        }
        let catalog = self.catalog();
        let subject = |words: &str| {
            let mut words = words.split(WORD);
            let number = words.next()?.parse().ok()?;
            let schema = catalog.schema(words.next()?)?;
            let Some(Relation::Table(table)) = catalog.relation(schema.oid, words.next()?) else { return None };
            let column = |name: &str| table.live_columns().find(|(_, column)| *column.name == *name).map(|(at, _)| at);
            let columns: Vec<Option<usize>> = words.map(column).collect();
            let is_known = columns.iter().all(Option::is_some);
            let columns = columns.into_iter().flatten().collect();
            Some((table.space, Subject { number, table: table.clone(), columns, is_known }))
        };
        let tables = text.split(TABLE).filter_map(subject).collect();
        let watched = Rc::new(Watched { text, version, tables });
        self.witness.heard = Some(watched.clone());
        watched
    }

    /// Returns the next batch of changes after the first `seen` writes, and the number of writes examined.
    fn changes_behind<'a>(&self, watched: &'a Watched, seen: usize) -> Result<(Vec<Change<'a>>, usize), Stop> {
        let Some(active) = self.state.active_ref() else { return Ok((Vec::new(), 0)) };
        let (mut changes, mut looked_at) = (Vec::new(), 0);
        self.core.with_shard(|shard| {
            for write in active.txn.written_since(self.witness.mark).skip(seen).take(STEP_ROWS) {
                looked_at += 1;
                let Some(subject) = watched.tables.get(&write.space) else { continue };
                if !subject.is_known {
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
                let (before, after) = (subject.values(before.as_deref()), subject.values(write.now));
                if !subject.is_same(before.as_ref(), after.as_ref()) {
                    changes.push((subject, before, after));
                }
            }
            Ok((changes, looked_at))
        })
    }

    fn told(&self, changes: &[Change<'_>]) -> Result<String, SqlError> {
        let mut bytes = Vec::new();
        self.with_eval(|context| {
            for (subject, before, after) in changes {
                bytes.extend_from_slice(&subject.number.to_be_bytes());
                for row in [before, after] {
                    bytes.push(u8::from(row.is_some()));
                    for (value, column) in row.iter().flatten().zip(&subject.columns) {
                        let start = bytes.len();
                        bytes.extend_from_slice(&(-1_i32).to_be_bytes());
                        if !value.is_null() {
                            send(context, subject.table.columns[*column].ty.id, value, &mut bytes);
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
}

impl Subject {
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
                before.iter().zip(after).enumerate().all(|(at, (one, other))| one.same(ty(at), other))
            }
            _ => false,
        }
    }
}
