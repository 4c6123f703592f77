//! The statements that store rows and rejected messages. Values are always data or parameters, never SQL.

use bytes::BytesMut;
use cairn_client::types::{Format, IsNull, to_sql_checked};
use cairn_client::{Connection, Error, Result, ToSql, Type, quote_identifier};

use super::bytea_text;
use super::decoder::headers_text;
use super::row::{Action, Row, append_copy_line};
use super::table::{Column, Table};
use crate::client::Message;

/// An error can quote a whole value, which the dead-letter table has anyway.
const ERROR_CHARACTERS_MAX: usize = 2000;
const DEAD_LETTER_COLUMNS: &str =
    "subscription, topic, kafka_partition, kafka_offset, key, value, headers, sqlstate, error";

/// Writes rows in order. Neighbours with the same columns share a statement.
pub(super) fn write_rows(connection: &mut Connection, table: &Table, rows: &[&Row]) -> Result<()> {
    for run in rows.chunk_by(|a, b| a.shares_statement(b)) {
        let columns = run[0].columns(&table.columns);
        match run[0].action {
            Action::Insert => {
                let mut data = Vec::with_capacity(run.iter().map(|row| row.line.len()).sum());
                run.iter().for_each(|row| data.extend_from_slice(&row.line));
                connection.copy_in(&format!("COPY {} ({}) FROM STDIN", table.name, names(&columns)), &data[..])?
            }
            Action::Upsert => execute_for_each(connection, &upsert_sql(table, &columns), run)?,
            Action::Delete => execute_for_each(connection, &delete_sql(table, &columns), run)?,
        };
    }
    Ok(())
}

fn execute_for_each(connection: &mut Connection, sql: &str, rows: &[&Row]) -> Result<u64> {
    let values: Vec<Text<'_>> = rows.iter().flat_map(|row| &row.parameters).map(|text| Text(text.as_deref())).collect();
    let params: Vec<&(dyn ToSql + Sync)> = values.iter().map(|value| value as &(dyn ToSql + Sync)).collect();
    connection.execute_many(sql, params.chunks(rows[0].parameters.len()))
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
    /// Returns whether the table exists. Fails if it cannot take messages.
    pub(super) fn check(connection: &mut Connection, table: &str) -> Result<bool> {
        let columns = match Table::describe(connection, table) {
            Err(error) if error.code() == "42P01" => return Ok(false),
            described => described?.columns,
        };
        match DEAD_LETTER_COLUMNS.split(", ").find(|name| columns.iter().all(|column| column.name != *name)) {
            Some(name) => Err(Error::new("42703", format!("dead-letter table {table} has no column \"{name}\""))
                .with_hint("Name a table that does not exist, so that the subscription creates it.")),
            None => Ok(true),
        }
    }

    /// Creates the table if it is missing.
    pub(super) fn open(connection: &mut Connection, table: &'a str, subscription: &'a str) -> Result<Self> {
        if Self::check(connection, table)? {
            return Ok(Self { table, subscription });
        }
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
        connection.copy_in(&format!("COPY {} ({DEAD_LETTER_COLUMNS}) FROM STDIN", self.table), &data[..]).map(drop)
    }
}
