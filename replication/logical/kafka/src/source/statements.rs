//! The statements that store rows and rejected messages. Values are always data or parameters, never SQL.

use bytes::BytesMut;
use cairn_client::types::{Format, IsNull, to_sql_checked};
use cairn_client::{Connection, Error, Result, ToSql, Type, quote_identifier};

use super::bytea_text;
use super::decoder::{Cell, Row, headers_text};
use super::table::{Column, Table};
use crate::client::Message;

/// An error can quote a whole value, which the dead-letter table has anyway.
const ERROR_CHARACTERS_MAX: usize = 2000;

/// Writes rows in order. Neighbours with the same columns share a statement.
pub(super) fn write_rows(connection: &mut Connection, table: &Table, upserts: bool, rows: &[&Row]) -> Result<()> {
    let is_given = |cell: &Cell| cell.given().is_some();
    let is_alike =
        |a: &&Row, b: &&Row| a.deletes == b.deletes && a.cells.iter().map(is_given).eq(b.cells.iter().map(is_given));
    for run in rows.chunk_by(is_alike) {
        let columns = table.columns.iter().zip(&run[0].cells).filter(|(_, cell)| is_given(cell));
        let columns: Vec<&Column> = columns.map(|(column, _)| column).collect();
        let values = run.iter().map(|row| row.cells.iter().filter_map(Cell::given));
        if upserts {
            let sql = if run[0].deletes { delete_sql(table, &columns) } else { upsert_sql(table, &columns) };
            let values: Vec<Text<'_>> = values.flatten().map(Text).collect();
            let params: Vec<&(dyn ToSql + Sync)> = values.iter().map(|value| value as &(dyn ToSql + Sync)).collect();
            connection.execute_many(&sql, params.chunks(columns.len()))?;
        } else {
            let mut data = Vec::new();
            values.for_each(|line| append_copy_line(&mut data, line));
            connection.copy_in(&format!("COPY {} ({}) FROM STDIN", table.name, names(&columns)), &data[..])?;
        }
    }
    Ok(())
}

fn list(columns: &[&Column], separator: &str, item: impl Fn(String, usize) -> String) -> String {
    let items = columns.iter().zip(1..).map(|(column, number)| item(quote_identifier(&column.name), number));
    items.collect::<Vec<_>>().join(separator)
}

fn names(columns: &[&Column]) -> String {
    list(columns, ", ", |name, _| name)
}

fn delete_sql(table: &Table, key: &[&Column]) -> String {
    format!("DELETE FROM {} WHERE {}", table.name, list(key, " AND ", |name, number| format!("{name} = ${number}")))
}

fn upsert_sql(table: &Table, columns: &[&Column]) -> String {
    let (key, others): (Vec<&Column>, Vec<&Column>) = columns.iter().copied().partition(|column| column.is_key);
    let action = match others.is_empty() {
        true => "NOTHING".to_owned(),
        false => format!("UPDATE SET {}", list(&others, ", ", |name, _| format!("{name} = excluded.{name}"))),
    };
    let (all, values, key) = (names(columns), list(columns, ", ", |_, number| format!("${number}")), names(&key));
    format!(
        "INSERT INTO {} ({all}) OVERRIDING SYSTEM VALUE VALUES ({values}) ON CONFLICT ({key}) DO {action}",
        table.name
    )
}

fn append_copy_line<'a>(data: &mut Vec<u8>, values: impl IntoIterator<Item = Option<&'a str>>) {
    for (position, value) in values.into_iter().enumerate() {
        if position > 0 {
            data.push(b'\t');
        }
        let Some(text) = value else {
            data.extend_from_slice(b"\\N");
            continue;
        };
        // Without an early exit, this loop is vectorized.
        if !text.bytes().fold(false, |is_special, byte| is_special | (byte == b'\\') | (byte < b' ')) {
            data.extend_from_slice(text.as_bytes());
            continue;
        }
        for byte in text.bytes() {
            match byte {
                b'\\' => data.extend_from_slice(b"\\\\"),
                b'\t' => data.extend_from_slice(b"\\t"),
                b'\n' => data.extend_from_slice(b"\\n"),
                b'\r' => data.extend_from_slice(b"\\r"),
                _ => data.push(byte),
            }
        }
    }
    data.push(b'\n');
}

/// A parameter of any type, as input text.
#[derive(Debug)]
struct Text<'a>(Option<&'a str>);

impl ToSql for Text<'_> {
    fn to_sql(&self, _: &Type, output: &mut BytesMut) -> Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        self.0.to_sql(&Type::TEXT, output)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}

/// The table that receives the rejected messages of a subscription.
pub(super) struct DeadLetters<'a> {
    table: &'a str,
    subscription: &'a str,
}

impl<'a> DeadLetters<'a> {
    /// Creates the table if it is missing.
    pub(super) fn open(connection: &mut Connection, table: &'a str, subscription: &'a str) -> Result<Self> {
        connection.execute(&format!(
            "CREATE TABLE IF NOT EXISTS {table} (rejected_at timestamptz DEFAULT now(), subscription text, topic text, \
             kafka_partition int, kafka_offset bigint, key bytea, value bytea, headers jsonb, sqlstate text, \
             error text)"
        ))?;
        Ok(Self { table, subscription })
    }

    /// Stores messages, each with its partition and the reason.
    pub(super) fn write(
        &self,
        connection: &mut Connection,
        topic: &str,
        rejected: &[(i32, &Message, &Error)],
    ) -> Result<()> {
        let mut data = Vec::new();
        for (partition, message, error) in rejected {
            let reason = error.message().chars().filter(|character| *character != '\0').take(ERROR_CHARACTERS_MAX);
            let values: [Option<String>; 9] = [
                Some(self.subscription.to_owned()),
                Some(topic.to_owned()),
                Some(partition.to_string()),
                Some(message.offset.to_string()),
                message.key.as_deref().map(bytea_text),
                message.value.as_deref().map(bytea_text),
                Some(headers_text(message)),
                Some(error.code().to_owned()),
                Some(reason.collect()),
            ];
            append_copy_line(&mut data, values.iter().map(Option::as_deref));
        }
        let columns = "subscription, topic, kafka_partition, kafka_offset, key, value, headers, sqlstate, error";
        connection.copy_in(&format!("COPY {} ({columns}) FROM STDIN", self.table), &data[..]).map(drop)
    }
}
