//! The output plugin `test_decoding`: one line of text for each change of any table.

use cairn_sql_catalog::change_log::{Bytes, CASCADE, Message, RESERVED_PREFIX, RESTART_IDENTITY, RowChange};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::io::output_string;
use cairn_sql_types::type_name::format_type;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::output::{DecodedTable, Options, OutputPlugin, Place, Style, boolean, invalid_option};

pub(crate) struct TestDecoding {
    style: Style,
    shows_xids: bool,
    shows_time: bool,
    only_local: bool,
    pub(crate) is_binary: bool,
    has_begun: bool,
}

impl TestDecoding {
    pub(crate) fn new(options: &Options, style: Style) -> Result<Self, SqlError> {
        let mut plugin =
            Self { style, shows_xids: true, shows_time: false, only_local: false, is_binary: false, has_begun: false };
        for (name, value) in options {
            let is_on = boolean(name, value.as_deref());
            match name.as_str() {
                "include-xids" => plugin.shows_xids = is_on?,
                "include-timestamp" => plugin.shows_time = is_on?,
                "only-local" => plugin.only_local = is_on?,
                "force-binary" => plugin.is_binary = is_on?,
                "include-rewrites" if is_on.clone()? => {
                    return Err(SqlError::unsupported("the option include-rewrites"));
                }
                // The log has neither empty nor uncommitted transactions.
                "include-rewrites" | "skip-empty-xacts" | "stream-changes" => is_on.map(drop)?,
                _ => {
                    let value = value.as_deref().unwrap_or("(null)");
                    return Err(invalid_option(format!("option \"{name}\" = \"{value}\" is unknown")));
                }
            }
        }
        Ok(plugin)
    }

    fn with_xid(&self, word: &str, at: &Place<'_>) -> String {
        if self.shows_xids { format!("{word} {}", at.txn.xid()) } else { word.to_owned() }
    }

    fn begin(&mut self, at: &mut Place<'_>) {
        if !std::mem::replace(&mut self.has_begun, true) {
            let line = self.with_xid("BEGIN", at);
            at.out.bytes.extend(line.as_bytes());
            at.finish_at(at.txn.begin_lsn(), false);
        }
    }

    fn tuple(
        &self,
        table: &DecodedTable,
        row: Bytes<'_>,
        shows_nulls: bool,
        line: &mut String,
    ) -> Result<(), SqlError> {
        table.for_each_value(row, &table.description.relation.columns, |column, stored, value| {
            let (declared, text) = (TypeId(column.ty), || output_string(&self.style.context(), stored, value));
            let literal = match (value, declared) {
                (Datum::Null, _) if !shows_nulls => return Ok(()),
                (Datum::Null, _) => "null".to_owned(),
                (Datum::Bool(value), TypeId::BOOL) => value.to_string(),
                (
                    _,
                    TypeId::INT2
                    | TypeId::INT4
                    | TypeId::INT8
                    | TypeId::OID
                    | TypeId::FLOAT4
                    | TypeId::FLOAT8
                    | TypeId::NUMERIC,
                ) => text(),
                (_, TypeId::BIT | TypeId::VARBIT) => format!("B'{}'", text()),
                _ => format!("'{}'", text().replace('\'', "''")),
            };
            let ty =
                column.type_names.as_ref().map_or_else(|| format_type(declared, None), |names| names.declared.clone());
            line.push_str(&format!(" {}[{ty}]:{literal}", quote_ident(&column.name)));
            Ok(())
        })
    }
}

fn name_of(table: &DecodedTable) -> String {
    let relation = &table.description.relation;
    format!("{}.{}", quote_ident(&relation.schema), quote_ident(&relation.name))
}

fn send(at: &mut Place<'_>, line: &[u8]) {
    at.out.bytes.extend(line);
    at.finish();
}

impl OutputPlugin for TestDecoding {
    fn accepts(&self, origin: &str) -> bool {
        !self.only_local || origin.is_empty()
    }

    fn row(&mut self, at: &mut Place<'_>, table: &DecodedTable, change: RowChange<'_>) -> Result<(), SqlError> {
        let mut line = format!("table {}: {}:", name_of(table), change.action.keyword());
        match (change.old, change.new) {
            (None, None) => line.push_str(" (no-tuple-data)"),
            (Some(old), None) => self.tuple(table, old, false, &mut line)?,
            (None, Some(new)) => self.tuple(table, new, true, &mut line)?,
            (Some(old), Some(new)) => {
                line.push_str(" old-key:");
                self.tuple(table, old, false, &mut line)?;
                line.push_str(" new-tuple:");
                self.tuple(table, new, true, &mut line)?;
            }
        }
        self.begin(at);
        send(at, line.as_bytes());
        Ok(())
    }

    fn truncate(&mut self, at: &mut Place<'_>, tables: &[&DecodedTable], options: u8) -> Result<(), SqlError> {
        let flags = match options {
            0 => "(no-flags)",
            CASCADE => "cascade",
            RESTART_IDENTITY => "restart_seqs",
            _ => "restart_seqs cascade",
        };
        let names: Vec<String> = tables.iter().copied().map(name_of).collect();
        self.begin(at);
        send(at, format!("table {}: TRUNCATE: {flags}", names.join(", ")).as_bytes());
        Ok(())
    }

    fn message(&mut self, at: &mut Place<'_>, message: Message<'_>) -> Result<(), SqlError> {
        let Message { is_transactional, prefix, content: Bytes(content) } = message;
        if prefix.starts_with(RESERVED_PREFIX) {
            return Ok(());
        } else if is_transactional {
            self.begin(at);
        }
        let (flag, size) = (u8::from(is_transactional), content.len());
        at.out.bytes.extend(format!("message: transactional: {flag} prefix: {prefix}, sz: {size} content:").as_bytes());
        send(at, content);
        Ok(())
    }

    fn commit(&mut self, at: &mut Place<'_>) {
        if std::mem::take(&mut self.has_begun) {
            let mut line = self.with_xid("COMMIT", at);
            if self.shows_time {
                let time =
                    output_string(&self.style.context(), TypeId::TIMESTAMPTZ, &Datum::Timestamptz(at.txn.time()));
                line += &format!(" (at {time})");
            }
            send(at, line.as_bytes());
        }
    }
}
